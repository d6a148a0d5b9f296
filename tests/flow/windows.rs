//! Session windows: link credit limits an uncongested link, and memory stays bounded when frames grow.

use crate::support::pair::Pair;
use ringway::engine::{Event, Settings};
use ringway::ids::{LinkHandle, SessionNumber};
use ringway::wire::performative::Performative;
use std::time::Duration;

/// A sender on the last session of its connection.
struct Sender {
    pair: Pair,
    link: LinkHandle,
    channel: u16,
    sent: u32,
    window_end: u32,
}

impl Sender {
    fn new(settings: Settings, sessions: u16, credit: u32) -> Sender {
        let mut pair = Pair::opened(settings);
        (1..sessions).for_each(|channel| pair.client.begin(channel));
        pair.client.attach_sender(sessions - 1, 0, "s", "queue");
        pair.pump();
        let link = pair.attached();
        pair.engine.grant(link, credit, false);
        Sender { pair, link, channel: sessions - 1, sent: 0, window_end: 0 }
    }

    fn window(&mut self) -> u32 {
        self.pair.pump();
        for frame in self.pair.client.frames() {
            if let Performative::Flow(flow) = frame.performative() {
                let end = flow.next_incoming_id.unwrap() + flow.incoming_window;
                assert!(end >= self.window_end, "a window is never retracted");
                self.window_end = end;
            }
        }
        self.window_end - self.sent
    }

    fn send(&mut self, count: u32, bytes: usize) {
        (self.sent..self.sent + count).for_each(|id| self.pair.client.send(self.channel, 0, id, &vec![0; bytes]));
        self.sent += count;
        self.pair.pump();
    }

    /// One round trip: sends what window and credit allow, and a consumer accepts it all.
    fn round_trip(&mut self, bytes: usize) -> u32 {
        let count = self.window().min(self.pair.engine.link_credit(self.link));
        self.send(count, bytes);
        for event in self.pair.events() {
            if let Event::Transfer(transfer) = event {
                self.pair.engine.payload_released(transfer.wire.session, bytes);
                self.pair.accept_incoming(transfer.wire);
            }
        }
        self.pair.engine.grant(self.link, count, false);
        count
    }
}

#[test]
fn credit_is_the_limit_from_the_second_round_trip() {
    for (sessions, credit, bytes) in
        [(1, 25_000, 100), (11, 25_000, 100), (11, 10_000, 1000), (11, 1000, 16_000), (500, 250, 100)]
    {
        let mut sender = Sender::new(Settings::default(), sessions, credit);
        sender.round_trip(bytes);
        assert_eq!(
            [sender.round_trip(bytes), sender.round_trip(bytes)],
            [credit; 2],
            "{sessions} sessions, {bytes} bytes"
        );
    }
}

#[test]
fn configured_limits_cap_the_window() {
    let by_frames = Settings { max_session_frames: Some(1000), ..Settings::default() };
    for settings in [by_frames, Settings { unsettled_max: 1000, ..Settings::default() }] {
        let mut sender = Sender::new(settings, 1, 25_000);
        sender.round_trip(100);
        assert_eq!(sender.round_trip(100), 1000);
    }
}

#[test]
fn reading_pauses_when_frames_outgrow_the_window_and_resumes_when_they_leave() {
    const LIMIT: usize = 1 << 20;
    let settings = Settings { session_incoming_bytes: LIMIT, connection_incoming_bytes: LIMIT, ..Settings::default() };
    let mut sender = Sender::new(settings, 1, 25_000);
    sender.round_trip(10);
    assert_eq!(sender.window(), 25_000);
    let mut held = 0;
    while sender.pair.engine.wants_input() {
        assert!(held < 4 * LIMIT);
        sender.send(1, 16_000);
        held += 16_000;
    }
    assert!(held >= 4 * LIMIT, "pausing is the last resort");
    assert_eq!(sender.window() as usize, 25_000 - held / 16_000, "the window is not extended further");
    sender.pair.pass(Duration::from_secs(1));
    assert!(sender.pair.engine.wants_input(), "one read a second lets dispositions through");
    sender.send(1, 16_000);
    assert!(!sender.pair.engine.wants_input());
    sender.pair.engine.payload_released(SessionNumber(0), held);
    assert!(sender.pair.engine.wants_input());
}

#[test]
fn a_paused_connection_does_not_time_out_as_idle() {
    let memory = std::sync::Arc::new(ringway::memory::Memory::new(1 << 30, 10));
    let mut sender = Sender::new(Settings { memory: memory.clone(), ..Settings::default() }, 1, 25_000);
    sender.round_trip(10);
    sender.window();
    sender.send(20, 16_000);
    memory.add(700 << 20);
    (0..100).for_each(|_| sender.pair.pass(Duration::from_secs(1)));
    assert!(!sender.pair.engine.wants_input());
    memory.remove(700 << 20);
    sender.pair.pass(Duration::from_secs(1));
    assert!(sender.pair.engine.wants_input() && sender.pair.engine.is_open());
}
