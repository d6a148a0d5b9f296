//! Simulates handshakes in virtual time. Input arrives in random pieces, the control thread answers late, and a
//! connection may end or time out at any point.

use super::*;
use crate::dispatch::{Profile, Report};
use crate::engine::Settings;
use crate::ids::ShardId;
use crate::payload::Range;
use crate::policy::Policy;
use crate::routing::RouterSettings;
use crate::security::Reply;
use crate::wire::performative::{Open, Performative};
use crate::wire::{frame, sasl, PROTOCOL_HEADER_AMQP, PROTOCOL_HEADER_SASL};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeSet, VecDeque};

const CLIENTS: usize = 4;

fn pipelined_login(password: u8) -> VecDeque<u8> {
    let mut bytes = PROTOCOL_HEADER_SASL.to_vec();
    let start = frame::begin(&mut bytes, frame::TYPE_SASL, 0);
    sasl::Init { mechanism: "PLAIN", initial_response: Some(&[password]), hostname: None }.encode(&mut bytes);
    frame::finish(&mut bytes, start);
    bytes.extend(PROTOCOL_HEADER_AMQP);
    let start = frame::begin(&mut bytes, frame::TYPE_AMQP, 0);
    Performative::Open(Open { container_id: "client", ..Open::default() }).encode(&mut bytes);
    frame::finish(&mut bytes, start);
    bytes.into()
}

struct World {
    dispatch: Dispatch,
    policy: Policy,
    conversations: BTreeSet<u64>,
}

impl World {
    /// Plays the control thread for up to `count` events. Only password 0 is right.
    fn answer(&mut self, count: usize) {
        self.dispatch.run(Time::ZERO, &mut Vec::new());
        for _ in 0..count {
            let Some(Notification::Access { id, number, event }) = self.dispatch.notifications.pop_front() else {
                break;
            };
            match event {
                AccessEvent::Begin(_) => assert!(self.conversations.insert(number)),
                AccessEvent::Abandon => assert!(self.conversations.remove(&number)),
                AccessEvent::Sasl(message) => self.dispatch.login_reply(
                    id,
                    match message.data.unwrap()[0] {
                        0 => Reply::Accepted { user: "ann".to_owned(), data: None },
                        1 => Reply::Refused(String::new()),
                        _ => Reply::Unavailable(String::new()),
                    },
                ),
                AccessEvent::Admit(applicant) => {
                    self.dispatch.admission_decided(id, self.policy.admit(*applicant), Time::ZERO)
                }
                AccessEvent::Log(..) => {}
            }
            self.dispatch.run(Time::ZERO, &mut Vec::new());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(30), ..ProptestConfig::default() })]

    #[test]
    fn only_valid_logins_open_and_nothing_leaks(
        passwords in [0..1u8, 0..2u8, 0..2u8, 0..3u8],
        steps in prop::collection::vec((0..CLIENTS, 0..24, 1..80usize), 0..40),
    ) {
        let now = Time::ZERO;
        let policy = crate::policy::tests::policy([CLIENTS; 3], serde_json::json!({"remoteHosts": "*"}));
        let access = AccessRules {
            authenticator: Some(Authenticator::Local(vec!["PLAIN".to_owned()])),
            totals: Some(policy.totals().clone()),
            needs_admission: true,
            ..AccessRules::default()
        };
        let profile = Arc::new(Profile { access, ..Profile::default() });
        let settings = Arc::new(Settings { sasl_required: true, ..Settings::default() });
        let dispatch = Dispatch::new(RouterSettings::default(), ShardId(0), 1, false, now);
        let mut world = World { dispatch, policy, conversations: BTreeSet::new() };
        let ids = [0, 1, 2, 3].map(|index| ConnectionId { index, generation: 0 });
        let numbers = ids.map(|id| world.dispatch.accepted(id, &settings, 250, now));
        ids.iter().for_each(|id| world.dispatch.set_profile(*id, profile.clone()));

        let (mut input, mut has_ended) = (passwords.map(pipelined_login), [false; CLIENTS]);
        let send_the_rest = (0..CLIENTS).map(|client| (client, 23, usize::MAX));
        for (client, action, amount) in steps.into_iter().chain(send_the_rest) {
            let (id, input) = (ids[client], &mut input[client]);
            has_ended[client] |= action < 3;
            match action {
                0 => world.dispatch.closed(id, now),
                1 => world.dispatch.end_of_stream(id, now),
                2 => world.dispatch.handle_timeout(id, now + settings.handshake_timeout),
                3..12 => world.answer(amount % 3),
                _ if has_ended[client] || input.is_empty() => {}
                _ => {
                    let bytes: Vec<u8> = input.drain(..amount.min(input.len())).collect();
                    world.dispatch.received(id, Range::copied(&bytes), now);
                }
            }
        }
        world.answer(usize::MAX);
        for client in 0..CLIENTS {
            prop_assert_eq!(world.dispatch.is_finished(ids[client]), has_ended[client] || passwords[client] != 0);
            world.dispatch.closed(ids[client], now);
            let (mut opens, mut closes) = (0, 0);
            for report in &world.dispatch.reports {
                match report {
                    Report::ConnectionOpened { connection, .. } if *connection == numbers[client] => opens += 1,
                    Report::ConnectionClosed { connection, .. } if *connection == numbers[client] => closes += 1,
                    _ => {}
                }
            }
            prop_assert!(opens == i32::from(passwords[client] == 0) || opens == 0 && has_ended[client]);
            prop_assert_eq!(closes, 1);
        }
        world.answer(usize::MAX);
        prop_assert!(world.conversations.is_empty());
        prop_assert_eq!(&world.policy.totals().statistics()["connectionsCurrent"], 0);
        prop_assert_eq!(&world.policy.vhost_statistics().next().unwrap()["connectionsCurrent"], 0);
    }
}
