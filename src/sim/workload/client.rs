//! A client that sends as fast as its credit allows, or accepts everything at once.

use crate::client::Client;
use crate::engine::{Event, Settings};
use crate::ids::{DeliveryId, LinkId};
use crate::outcome::{State, StateKind};
use crate::payload::{Payload, Range};
use crate::time::Time;
use crate::wire::value::code;
use crate::wire::{descriptor, encode};

pub(super) const WINDOW: u32 = 500;

pub(super) struct FloodClient {
    client: Client,
    addresses: Vec<String>,
    /// Messages left to send. `None` for a consumer.
    unsent: Option<u64>,
    /// Messages received, by link.
    received: Vec<u32>,
    completed: u64,
}

impl FloodClient {
    pub(super) fn consumer(addresses: &[String]) -> FloodClient {
        let client = Client::new(Settings::default(), None, Time::ZERO);
        FloodClient {
            client,
            addresses: addresses.to_vec(),
            unsent: None,
            received: vec![0; addresses.len()],
            completed: 0,
        }
    }

    /// The sender is anonymous if there are several addresses.
    pub(super) fn sender(addresses: &[String], count: u64) -> FloodClient {
        FloodClient { unsent: Some(count), ..FloodClient::consumer(addresses) }
    }

    /// Returns the number of messages received, or sent and accepted.
    pub(super) fn completed(&self) -> u64 {
        self.completed
    }

    pub(super) fn respond(&mut self, input: Option<Range>) -> Option<Range> {
        if let Some(input) = input {
            self.client.engine.handle_input(input, Time::ZERO);
        }
        while let Some(event) = self.client.poll_event() {
            self.handle(event);
        }
        self.client.engine.poll_transmit().as_ref().map(super::flatten)
    }

    fn handle(&mut self, event: Event) {
        let engine = &mut self.client.engine;
        match event {
            Event::Opened(_) => self.attach().expect("the router allows these links"),
            Event::Credit { link, delivery_count, limit, .. } => {
                let Some(unsent) = &mut self.unsent else { return };
                for index in (delivery_count..limit).take(*unsent as usize) {
                    let payload = message(&self.addresses[index as usize % self.addresses.len()]);
                    engine.send(link, DeliveryId { index, generation: 0 }, 0, false, true, payload);
                    *unsent -= 1;
                }
            }
            Event::Transfer(transfer) => {
                engine.payload_released(transfer.wire.session, transfer.payload.len());
                engine.dispose_incoming(transfer.wire, Some(State::ACCEPTED), true);
                let received = &mut self.received[transfer.link.index as usize];
                *received += 1;
                if received.is_multiple_of(WINDOW / 4) {
                    engine.grant(transfer.link, WINDOW / 4, false);
                }
                self.completed += 1;
            }
            Event::ReceiverDisposition { state: Some(State { kind: StateKind::Accepted, .. }), .. } => {
                self.completed += 1
            }
            _ => {}
        }
    }

    fn attach(&mut self) -> Option<()> {
        let (session, token) = (self.client.engine.begin_session()?, LinkId { index: 0, generation: 0 });
        if self.unsent.is_some() {
            let target = (self.addresses.len() == 1).then(|| self.addresses[0].as_str());
            return self.client.sender(session, token, "sender", target).map(drop);
        }
        for address in &self.addresses {
            let link = self.client.receiver(session, token, address, Some(address))?;
            self.client.engine.grant(link, WINDOW, false);
        }
        Some(())
    }
}

fn message(to: &str) -> Payload {
    let out = &mut Vec::new();
    encode::descriptor(out, descriptor::PROPERTIES);
    let properties = encode::begin(out);
    encode::null(out);
    encode::null(out);
    encode::string(out, to);
    encode::finish(out, properties, code::LIST8, 3);
    encode::descriptor(out, descriptor::DATA);
    encode::binary(out, &[b'x'; 100]);
    Payload::copied(out)
}
