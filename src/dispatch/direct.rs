//! The straight way: usual deliveries and their outcomes go from engine to engine by runs, as soon as the router has said
//! where to. What isn't usual goes on one by one, as if it had been told so.

use super::anonymous::Held;
use super::batch::{Group, Groups};
use super::outputs::Outputs;
use super::{find, writing, Dispatch, Peer};
use crate::engine::{Arrivals, Run, Sent};
use crate::ids::{ConnectionId, DeliveryId, LinkId, Port, WireDelivery};
use crate::outcome::{State, StateKind};
use crate::payload::Payload;
use crate::routing::{Assigned, Inlet, Output, Passed, Told};
use crate::run::{Arrived, Settled};
use crate::time::Time;

/// What runs are put into on their way through the rooms.
#[derive(Default)]
pub(super) struct Runs {
    pub arrived: Vec<Arrived>,
    pub settled: Vec<Settled>,
    pub groups: Groups,
    waited: Vec<Arrived>,
    payloads: Vec<Payload>,
}

/// How many of these the engine of a consumer takes whole. None: of a consumer of another shard, or the router's own.
#[inline]
fn room_for(
    peers: &mut [Option<Box<Peer>>],
    outputs: &mut Outputs,
    pending: &mut Vec<ConnectionId>,
    port: Port,
    items: &[Arrived],
) -> Option<usize> {
    find(peers, port.connection).map(|peer| writing(outputs, pending, peer).room_for(port.link, items))
}

#[inline]
fn inlet(link: LinkId, run: &Arrivals) -> Inlet {
    Inlet { link, session: run.session, message_format: run.message_format, settled: run.settled }
}

impl Dispatch {
    /// Passes a run of a connection's on, with the items that it was polled with. What it counts as.
    #[inline]
    pub(super) fn pass_run(&mut self, id: ConnectionId, run: &Run, now: Time) -> u64 {
        match run {
            Run::Arrived(run) => {
                let mut items = std::mem::take(&mut self.runs.arrived);
                let cost = match run.token.and_then(LinkId::shard) {
                    Some(owner) => self.send_to_owner(id, owner, run, &items, now),
                    None => self.arrivals(id, run, &mut items, now),
                };
                items.clear();
                self.runs.arrived = items;
                cost
            }
            Run::Credit { link, token, delivery_count, limit, drain, .. } => {
                self.router.credit(*token, *delivery_count, *limit, *drain, now);
                if self.annotations.are_used {
                    self.neighbor_credit(id, *link, *drain);
                }
                1
            }
            Run::Settled(state) => {
                let mut items = std::mem::take(&mut self.runs.settled);
                let cost = self.settled(id, state, &mut items, now);
                items.clear();
                self.runs.settled = items;
                cost
            }
        }
    }

    /// (In a frame of its own, as `settled` is: a pump that has neither pays for neither.)
    #[inline(never)]
    fn arrivals(&mut self, id: ConnectionId, run: &Arrivals, items: &mut [Arrived], now: Time) -> u64 {
        let is_allowed = self.is_batch_allowed(id, run, items);
        let (mut left, mut cost) = (items, 0u64);
        let mut group = Group { count: 0, address: None, owner: None, is_plain: false };
        while !left.is_empty() {
            let gone = run.token.filter(|_| is_allowed).map_or(0, |link| {
                if group.count == 0 {
                    group = self.next_group(id, link, run, left);
                }
                let items = &mut left[..group.count];
                if let Some(owner) = group.owner {
                    let count = self.forward_batch(id, link, owner, run, items, now);
                    cost = cost.saturating_add(self.cost_of(owner, id));
                    return count;
                }
                let passed = self.pass(id, link, group, run, items, now);
                if passed == items.len() {
                    return passed;
                }
                passed + self.queue(id, link, group, run, &mut items[passed..], now)
            });
            group.count -= gone;
            let (gone, others) = std::mem::take(&mut left).split_at_mut(gone);
            self.deliveries_in += gone.len() as u64;
            cost = cost.saturating_add(gone.len() as u64);
            let Some(peer) = find(&mut self.peers, id) else {
                self.runs.groups.clear();
                break;
            };
            if !gone.is_empty() {
                peer.facts.last_delivery = Some(now);
            }
            if !run.settled {
                peer.engine.set_incoming_tokens(run.session, gone);
            }
            if !gone.is_empty() && (group.count == 0 || group.owner.is_some()) {
                left = others;
            } else if let Some((unusual, others)) = others.split_first_mut() {
                group.count = group.count.saturating_sub(1);
                let transfer = peer.engine.transfer_of(run, unusual);
                cost = cost.saturating_add(self.transfer(id, transfer, true, now));
                left = others;
            }
        }
        cost
    }

    /// Passes deliveries of one link on to consumers, as far as they are usual. How many those are.
    pub(super) fn pass(
        &mut self,
        id: ConnectionId,
        link: LinkId,
        group: Group,
        run: &Arrivals,
        items: &mut [Arrived],
        now: Time,
    ) -> usize {
        let (inlet, message_format) = (inlet(link, run), run.message_format);
        let mut passed = 0;
        while let Some(address) = group.address.filter(|_| passed < items.len()) {
            let left = &mut items[passed..];
            let (router, mut egress) = self.egress();
            let taken = router.pass_to(&inlet, address, left, now, |outlet, items| {
                // Elsewhere one at a time, as its home or the router may say no.
                let elsewhere = items.len().min(outlet.label.is_none().into());
                egress.room_for(outlet, group.is_plain, items, |item| run.payload_bytes(item)).unwrap_or(elsewhere)
            });
            let (Some((Passed { port, count }, settled)), exit, distant) = (taken, egress.exit, egress.distant) else {
                break;
            };
            let batch = &left[..count];
            passed += count;
            match exit.and_then(|exit| Some((exit, &mut find(&mut self.peers, exit.port.connection)?.engine))) {
                Some((exit, engine)) => {
                    let has_room = match exit.splice(&self.annotations) {
                        Some(splice) => {
                            engine
                                .send_spliced(exit.port.link, (message_format, settled), batch, splice, |_| &run.frames)
                        }
                        None => engine.send_run(port.link, run, batch),
                    };
                    self.batch_sent(exit, count, settled, has_room);
                }
                None => match distant {
                    Some(neighbor) => self.hand_over_batch(neighbor, port, (message_format, settled), batch, |at| {
                        run.payload_bytes(&batch[at])
                    }),
                    None => {
                        let (delivery, payload) = (batch[0].delivery, run.payload(&batch[0]));
                        self.tell(Output::Send { port, delivery, message_format, settled, complete: true, payload });
                    }
                },
            }
            if settled && !run.settled {
                self.settle_arrivals(id, run, batch);
            }
        }
        passed
    }

    /// Tells the previous router that messages which it marked as pre-settled were delivered.
    #[inline(never)]
    fn settle_arrivals(&mut self, id: ConnectionId, run: &Arrivals, items: &[Arrived]) {
        self.settle_at_home(
            Port { connection: id, link: run.link },
            run.session,
            items.iter().map(|item| item.delivery_id),
            &None,
        );
        let Some(engine) = self.engine(id) else { return };
        for item in items {
            engine.dispose_incoming(WireDelivery { session: run.session, delivery_id: item.delivery_id }, None, true);
        }
    }

    /// Deliveries that weren't passed on wait for a consumer, as far as they are usual. How many those are.
    #[inline(never)]
    pub(super) fn queue(
        &mut self,
        id: ConnectionId,
        link: LinkId,
        group: Group,
        run: &Arrivals,
        items: &mut [Arrived],
        now: Time,
    ) -> usize {
        let Some(address) = group.address else { return 0 };
        let inlet = inlet(link, run);
        let count = match self.router.queue_at(&inlet, address, &run.frames, items, now, <[Arrived]>::len) {
            0 => self.router.queue_multicast(&inlet, address, &run.frames, items).unwrap_or(0),
            count => count,
        };
        if let Some(peer) = find(&mut self.peers, id).filter(|_| count > 0) {
            let bytes = items[..count].iter().map(|item| item.bytes as usize).sum();
            peer.engine.payload_returned(run.session, bytes);
        }
        count
    }

    /// Sends deliveries that waited, where they are usual. False: something else is to be done first.
    #[inline]
    pub(super) fn send_waited(&mut self) -> bool {
        self.router.has_waiting() && self.send_run_that_waited()
    }

    #[inline(never)]
    fn send_run_that_waited(&mut self) -> bool {
        let (mut waited, mut payloads) =
            (std::mem::take(&mut self.runs.waited), std::mem::take(&mut self.runs.payloads));
        let (router, mut egress) = self.egress();
        let assigned = router.assign_batch(&mut waited, &mut payloads, |outlet, items, payloads| {
            let room = egress.room_for(outlet, false, items, |item| payloads.of(item));
            room.unwrap_or_else(|| egress.room_at_home(outlet, items))
        });
        if let (Some(Assigned { port, message_format, settled }), Some(neighbor)) = (assigned, egress.distant) {
            self.hand_over_batch(neighbor, port, (message_format, settled), &waited, |at| {
                payloads[at].ranges()[0].as_slice()
            });
        } else if let (Some(Assigned { message_format, settled, .. }), Some(exit)) = (assigned, egress.exit) {
            let (link, kind) = (exit.port.link, (message_format, settled));
            let has_room =
                find(&mut self.peers, exit.port.connection).is_none_or(|peer| match exit.splice(&self.annotations) {
                    Some(splice) => {
                        peer.engine.send_spliced(link, kind, &waited, splice, |at| &payloads[at].ranges()[0])
                    }
                    None => peer.engine.send_waited(link, kind, &waited, &payloads),
                });
            self.batch_sent(exit, waited.len(), settled, has_room);
        } else if let Some(assigned) = assigned {
            self.send_to_home(assigned, &waited, &payloads);
        }
        waited.clear();
        payloads.clear();
        (self.runs.waited, self.runs.payloads) = (waited, payloads);
        assigned.is_some()
    }

    /// As `pass`, of a whole delivery whose frame lay in several reads. Gives it back where it isn't usual.
    pub(super) fn pass_alone(&mut self, id: ConnectionId, link: LinkId, held: Held, now: Time) -> Option<Held> {
        let Held { wire, message_format, settled, .. } = held;
        let inlet = Inlet { link, session: wire.session, message_format, settled };
        let bytes = held.payload.len() as u32;
        let mut item = [Arrived { delivery_id: wire.delivery_id, start: 0, bytes, delivery: DeliveryId::NONE }];
        let takes = |port: Port, items: &[Arrived]| {
            room_for(&mut self.peers, &mut self.outputs, &mut self.pending, port, items).unwrap_or(items.len())
        };
        let Some(Passed { port, .. }) = self.router.pass(&inlet, &mut item, now, takes) else { return Some(held) };
        let delivery = item[0].delivery;
        if !settled {
            self.keep(id, wire, delivery);
        }
        if let Some(peer) = find(&mut self.peers, id) {
            peer.engine.payload_released(wire.session, bytes as usize);
        }
        let payload = held.payload;
        let Some(peer) = find(&mut self.peers, port.connection) else {
            self.tell(Output::Send { port, delivery, message_format, settled, complete: true, payload });
            return None;
        };
        self.deliveries_out += 1;
        let sent = peer.engine.send(port.link, delivery, message_format, settled, true, payload);
        debug_assert!(sent != Sent::Partly, "there was room");
        if sent == (Sent::Whole { room: false }) {
            self.session_blocked(port);
        }
        None
    }

    /// Consumers settled deliveries: the usual ones go straight to their senders.
    #[inline(never)]
    pub(super) fn settled(&mut self, id: ConnectionId, state: &Option<State>, items: &mut [Settled], now: Time) -> u64 {
        let outcome = state.as_ref().map_or(StateKind::Other, |state| state.kind);
        if let Some(first) = items.first().filter(|_| self.annotations.are_used) {
            self.count_neighbor_outcomes(id, first.wire.session, outcome, items.len() as u32);
        }
        let (mut at, mut cost) = (0, 0u64);
        while at < items.len() {
            let count = self.settle_usual(&mut items[at..], state, outcome, now);
            at += count;
            cost = cost.saturating_add(count as u64);
            let left @ [_, ..] = &items[at..] else { break };
            if left.len() > 1 && left[0].delivery.is_elsewhere() {
                let count = self.settle_at_owner(left, state);
                at += count;
                cost = cost.saturating_add(count as u64).saturating_add(self.cost_of(left[0].delivery.shard(), id));
                continue;
            }
            if let Some(count) = self.router.settle_copies(left, state) {
                at += count;
                cost = cost.saturating_add(count as u64);
                continue;
            }
            let Settled { delivery, wire, .. } = left[0];
            cost = cost.saturating_add(self.receiver_disposition(id, delivery, wire, state.clone(), true, now));
            at += 1;
        }
        cost
    }

    /// Ends the leading `items` that [`crate::routing::Router::settle`] accepts, and returns their number. Consecutive outcomes for one
    /// sender are passed on together, whichever addresses they come from.
    #[inline]
    fn settle_usual(&mut self, items: &mut [Settled], state: &Option<State>, outcome: StateKind, now: Time) -> usize {
        let (mut start, mut end, mut sender) = (0, 0, None::<Told>);
        loop {
            let next = if end < items.len() { self.router.settle(&mut items[end..], outcome, now) } else { None };
            if let Some(told) = sender.filter(|told| next.is_none_or(|next| next.port != told.port)) {
                self.tell_settled(told, &items[start..end], state);
                start = end;
            }
            let Some(told) = next else { return end };
            (end, sender) = (end + told.count, next);
        }
    }

    /// A consumer's word on one delivery.
    pub(super) fn receiver_disposition(
        &mut self,
        id: ConnectionId,
        delivery: DeliveryId,
        wire: WireDelivery,
        state: Option<State>,
        settled: bool,
        now: Time,
    ) -> u64 {
        if delivery.is_elsewhere() {
            return self.receiver_disposition_elsewhere(id, delivery, wire, state, settled);
        }
        self.router.receiver_disposition(delivery, wire, state, settled, now);
        1
    }

    fn tell_settled(&mut self, told: Told, items: &[Settled], state: &Option<State>) {
        let Told { port, session, .. } = told;
        if let Some(engine) = self.engine(port.connection) {
            return engine.dispose_incoming_run(session, items, state);
        }
        if port.connection == ConnectionId::ROUTER
            || items.len() > 1 && self.settle_at_home(port, session, items.iter().map(|item| item.sender_id), state)
        {
            return;
        }
        for item in items {
            let wire = WireDelivery { session, delivery_id: item.sender_id };
            self.tell(Output::DisposeIncoming { port, wire, state: state.clone(), settled: true });
        }
    }
}
