//! Settlement in every order, and what an attach reply confirms.

use crate::support::amqp::{self, attach, described, receiver_attach, symbol, Value};
use crate::support::client::{first, target, wide_open};
use crate::support::mesh::{message_to, owned_by, Mesh};
use crate::support::raw::Raw;
use crate::support::router::{Router, PLAIN};
use ringway::wire::performative::{Attach, Disposition, Flow, Performative, ReceiverSettleMode, Role, Transfer};
use ringway::wire::state::{ACCEPTED, RELEASED};

const SENDER: usize = 0;
const CONSUMER: usize = 1;

/// A delivery-id, its state and whether it is settled.
type Heard = (u32, Vec<u8>, bool);

struct Route {
    mesh: Mesh,
    address: String,
}

/// A sender and a consumer on one to three shards, with a targeted and with an anonymous link.
fn routes(prefix: &str, mode: ReceiverSettleMode) -> impl Iterator<Item = Route> + '_ {
    [1, 2, 3]
        .into_iter()
        .flat_map(move |shards| [false, true].map(|anonymous| Route::new(shards, prefix, anonymous, mode)))
}

impl Route {
    fn new(shards: u16, prefix: &str, anonymous: bool, rcv_settle_mode: ReceiverSettleMode) -> Route {
        println!("{shards} shards, {prefix}, anonymous: {anonymous}");
        let mut mesh = Mesh::new(shards).stay();
        let address = owned_by(usize::from(shards / 2), shards, prefix);
        mesh.connect(0);
        mesh.connect(usize::from(shards - 1));
        mesh.client(CONSUMER).attach_receiver(0, 0, "r", &address);
        mesh.client(CONSUMER).credit(0, 0, 0, 1000);
        mesh.pump();
        let target = target((!anonymous).then_some(&address));
        let attach =
            Attach { name: "s", role: Role::Sender, rcv_settle_mode, target: Some(&target), ..Attach::default() };
        mesh.client(SENDER).attach(0, attach);
        mesh.pump();
        Route { mesh, address }
    }

    fn send(&mut self, ids: std::ops::Range<u32>) {
        for id in ids {
            self.mesh.client(SENDER).send(0, 0, id, &message_to(&self.address, id.into()));
            self.mesh.pump();
        }
    }

    fn dispose(&mut self, client: usize, id: u32, state: Option<&[u8]>, settled: bool) {
        let role = if client == SENDER { Role::Sender } else { Role::Receiver };
        self.mesh
            .client(client)
            .disposition(0, Disposition { role, first: id, settled, state, ..Disposition::default() });
        self.mesh.pump();
    }

    /// Dispositions, and transfers that arrive settled.
    fn heard(&mut self, client: usize) -> Vec<Heard> {
        let mut heard = Vec::new();
        for frame in self.mesh.client(client).frames() {
            match frame.performative() {
                Performative::Disposition(Disposition { first, last, state, settled, .. }) => {
                    heard.extend(
                        (first..=last.unwrap_or(first)).map(|id| (id, state.unwrap_or_default().to_vec(), settled)),
                    );
                }
                Performative::Transfer(Transfer { delivery_id: Some(id), settled: Some(true), .. }) => {
                    heard.push((id, vec![], true))
                }
                _ => {}
            }
        }
        heard
    }

    fn deliveries(&self) -> usize {
        self.mesh.shards.iter().map(|shard| shard.router().deliveries_len()).sum()
    }

    fn end(self) {
        assert_eq!(self.deliveries(), 0);
        self.mesh.end();
    }
}

#[test]
fn a_sender_that_settles_first_is_heard_by_a_silent_consumer() {
    for mut route in ["queue", "multicast"].into_iter().flat_map(|prefix| routes(prefix, ReceiverSettleMode::First)) {
        for base in [0, 4] {
            route.send(base..base + 4);
            for (id, state) in [(2, None), (0, Some(&RELEASED[..])), (3, None), (1, None)] {
                route.dispose(SENDER, base + id, state, true);
                assert_eq!(route.heard(CONSUMER), [(base + id, state.unwrap_or_default().to_vec(), true)]);
            }
        }
        route.dispose(CONSUMER, 0, Some(&ACCEPTED), true);
        assert_eq!(route.heard(SENDER), []);
        route.end();
    }
}

#[test]
fn a_settlement_follows_a_delivery_that_waits_for_the_consumers_window() {
    for mut route in ["queue", "multicast"].into_iter().flat_map(|prefix| routes(prefix, ReceiverSettleMode::First)) {
        route.mesh.client(CONSUMER).flow(0, Flow { incoming_window: 0, ..wide_open(0, 0) });
        route.mesh.pump();
        route.send(0..3);
        (0..3).for_each(|id| route.dispose(SENDER, id, None, true));
        assert_eq!(route.heard(CONSUMER), []);
        route.mesh.client(CONSUMER).credit(0, 0, 0, 1000);
        route.mesh.pump();
        let mut heard = route.heard(CONSUMER);
        heard.sort();
        assert_eq!(heard, [0, 1, 2].map(|id| (id, vec![], true)));
        route.end();
    }
}

#[test]
fn a_stream_may_be_settled_by_its_last_frame() {
    for mut route in routes("queue", ReceiverSettleMode::First) {
        let more = Transfer { more: true, ..first(0, 0, b"t") };
        route.mesh.client(SENDER).transfer(0, more, &message_to(&route.address, 0));
        (0..10).for_each(|_| route.mesh.client(SENDER).transfer(0, more, &[0; 10_000]));
        route.mesh.pump();
        route.mesh.client(SENDER).transfer(0, Transfer { settled: Some(true), more: false, ..more }, b"end");
        route.mesh.pump();
        assert_eq!(route.heard(CONSUMER), [(0, vec![], true)]);
        route.end();
    }
}

#[test]
fn an_unsettled_outcome_stays_unsettled_until_either_side_settles() {
    for mut route in routes("queue", ReceiverSettleMode::First) {
        route.send(0..3);
        for (id, state) in [(0, ACCEPTED), (1, RELEASED), (2, ACCEPTED)] {
            route.dispose(CONSUMER, id, Some(&state), false);
            assert_eq!(route.heard(SENDER), [(id, state.to_vec(), false)]);
        }
        assert_eq!((route.heard(CONSUMER), route.deliveries()), (vec![], 3));
        route.dispose(SENDER, 0, None, true);
        assert_eq!(route.heard(CONSUMER), [(0, vec![], true)]);
        route.dispose(CONSUMER, 1, Some(&RELEASED), true);
        assert_eq!(route.heard(SENDER), [(1, RELEASED.to_vec(), true)]);
        route.mesh.client(CONSUMER).detach(0, 0, true);
        route.mesh.pump();
        assert_eq!(route.heard(SENDER), [(2, vec![], true)], "losing the consumer does not undo its outcome");
        route.end();
    }
}

#[test]
fn the_router_does_not_settle_first_after_confirming_mode_second() {
    for mut route in ["queue", "multicast"].into_iter().flat_map(|prefix| routes(prefix, ReceiverSettleMode::Second)) {
        let reply = route.mesh.client(SENDER).next().unwrap();
        assert!(matches!(
            reply.performative(),
            Performative::Attach(Attach { rcv_settle_mode: ReceiverSettleMode::Second, .. })
        ));
        route.send(0..2);
        route.mesh.client(CONSUMER).accept(0, 0, Some(1));
        route.mesh.pump();
        assert_eq!(route.heard(SENDER), [0, 1].map(|id| (id, ACCEPTED.to_vec(), false)));
        (0..2).for_each(|id| route.dispose(SENDER, id, Some(&ACCEPTED), true));
        route.end();
    }
}

#[test]
fn source_options_that_are_not_applied_are_not_confirmed() {
    const DISTRIBUTION_MODE: usize = 6;
    let mut router = Router::start_shards(2, PLAIN);
    let mut client = Raw::session(&router, "client");
    for shard in [0, 1] {
        let address = owned_by(shard, 2, "queue");
        let mut source = vec![Value::from(address.as_str())];
        source.resize(DISTRIBUTION_MODE, Value::Null);
        source.extend([
            symbol("copy"),
            Value::Map(vec![(symbol("selector"), "colour = 'red'".into())]),
            amqp::released(),
        ]);
        client.send(
            &receiver_attach(&address, shard as u32, &address).with(attach::SOURCE, described(amqp::SOURCE, source)),
        );
        assert_eq!(*client.expect(amqp::ATTACH).field(attach::SOURCE), amqp::source(&address));
    }
    client.close();
    router.stop();
    assert_eq!(router.log().matches("Filter ignored").count(), 2, "{}", router.log());
}
