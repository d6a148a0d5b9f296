//! One connection of the load: a link to send on, one to receive on, or both.
//!
//! A sender has a link to its address, a receiver one from it. With requests the sender also has a link from an address
//! that the peer makes for its replies, and the receiver an anonymous one to send them on.

use super::figures::Tally;
use super::links::{Arriving, Links};
use super::message::{self, Maker};
use super::{Dial, Plan, Shape};
use crate::client::{Client, PRODUCT};
use crate::engine::{Event, RemoteError, Sent, Settings, Terminus, Transfer};
use crate::ids::{DeliveryId, LinkHandle, LinkId, SessionNumber, WireDelivery};
use crate::outcome::{State, StateKind};
use crate::payload::Payload;
use crate::time::Time;
use std::collections::VecDeque;
use std::time::Duration;

/// The links' tokens.
const OUTGOING: LinkId = LinkId { index: 0, generation: 0 };
const INCOMING: LinkId = LinkId { index: 1, generation: 0 };
/// Bytes of a request that is answered; larger ones get no reply.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// A session's window: a million frames of the largest size, so that credit bounds what comes.
const WINDOW_BYTES: usize = 1 << 36;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    Sender,
    Receiver,
}

pub struct Peer {
    pub client: Client,
    pub part: Part,
    /// Of its part.
    pub index: usize,
    links: Links,
    session: SessionNumber,
    /// No room in the session or the output.
    blocked: bool,
    /// Messages without an outcome, or a reply.
    outstanding: u32,
    /// The peer has granted credit at least once.
    pub had_credit: bool,
    /// Where replies are to go.
    reply_to: Option<String>,
    /// Replies that wait for credit.
    replies: VecDeque<Payload>,
    links_missing: usize,
    /// Already said to be ready, done.
    pub is_ready: bool,
    pub is_done: bool,
    /// In the worker's list of peers with something to do.
    pub is_pending: bool,
    /// Messages whose moment to be sent has come.
    pub due: u64,
    /// Messages sent, and those among them that count.
    pub sent: u64,
    pub measured: u64,
}

/// What happened on a connection that its worker wants to know.
pub struct Context<'a> {
    pub plan: &'a Plan,
    pub shape: &'a Shape,
    pub tally: &'a mut Tally,
    pub now: Time,
    /// The time in which messages count.
    pub window: (Time, Time),
}

impl Peer {
    pub fn new(part: Part, index: usize, dial: &Dial, now: Time) -> Peer {
        let settings = Settings {
            container_id: format!("{PRODUCT}-load-{}-{part:?}-{index}", std::process::id()),
            hostname: Some(dial.hostname.clone()),
            product: PRODUCT,
            capabilities: &[],
            idle_timeout: Duration::ZERO,
            max_frame_size: 65_536,
            session_incoming_bytes: WINDOW_BYTES,
            connection_incoming_bytes: WINDOW_BYTES,
            ..Settings::default()
        };
        Peer {
            client: Client::new(settings, dial.login.clone(), now).with_entropy(
                ring::rand::generate(&ring::rand::SystemRandom::new()).ok().map(|random| random.expose()),
            ),
            part,
            index,
            links: Links::default(),
            session: SessionNumber(0),
            blocked: false,
            outstanding: 0,
            had_credit: false,
            reply_to: None,
            replies: VecDeque::new(),
            links_missing: 1,
            is_ready: false,
            is_done: false,
            is_pending: false,
            due: 0,
            sent: 0,
            measured: 0,
        }
    }

    pub fn has_all_links(&self) -> bool {
        self.links_missing == 0
    }

    /// Acts on all events. An error: the connection, or a link, has ended.
    pub fn handle_events(&mut self, context: &mut Context<'_>) -> Result<(), String> {
        while let Some(event) = self.client.poll_event() {
            self.handle(event, context)?;
        }
        self.send_replies();
        Ok(())
    }

    fn handle(&mut self, event: Event, context: &mut Context<'_>) -> Result<(), String> {
        match event {
            // The close follows, with the reason.
            Event::Opened(_) | Event::LinkEnded { error: None, .. } if self.client.engine.is_closed() => {}
            Event::Opened(_) => self.attach(context.plan, context.shape)?,
            Event::LinkAnswered { token, attach, .. } => self.answered(token, &attach.terminus, context.plan)?,
            Event::LinkEnded { error, .. } => return Err(self.ended("the peer ended a link", error)),
            Event::Closed { error } => {
                let ours = self.client.engine.close_reason().map(|fault| fault.description.clone());
                let what = ours.unwrap_or_else(|| "the peer closed the connection".to_owned());
                return Err(self.ended(&what, error));
            }
            Event::Credit { link, delivery_count, limit, drain } => {
                // A peer that took credit back is behind what is on its way.
                let ahead = limit.wrapping_sub(delivery_count);
                let credit = if ahead as i32 > 0 && !drain { ahead } else { 0 };
                self.links.get(link).credit = credit;
                self.links.enqueue(link);
                self.had_credit |= credit > 0;
                if drain {
                    self.client.engine.drained(link);
                }
            }
            Event::Transfer(transfer) => self.transfer(transfer, context),
            Event::TransferMore { link, wire, payload, more, settled, .. } => {
                self.more(link, Arriving { wire, settled, payload }, more, context)
            }
            Event::TransferAborted { link, .. } => {
                self.links.get(link).arriving = None;
                self.give_credit(link, context.plan.credit);
            }
            Event::ReceiverDisposition { wire, state, settled, .. } => self.outcome(wire, state, settled, context),
            Event::SessionWritable { .. } => self.blocked = false,
            Event::PayloadSent { link, complete: true, .. } => {
                self.links.get(link).is_busy = false;
                self.links.enqueue(link);
            }
            _ => {}
        }
        Ok(())
    }

    fn ended(&self, what: &str, error: Option<Box<RemoteError>>) -> String {
        let part = format!("{:?} {}", self.part, self.index).to_lowercase();
        match error {
            Some(error) => format!("{part}: {what}: {}: {}", error.condition, error.description),
            None => format!("{part}: {what}"),
        }
    }

    // ── links ──

    fn attach(&mut self, plan: &Plan, shape: &Shape) -> Result<(), String> {
        let full = || "the peer takes no session, or no link".to_owned();
        self.session = self.client.engine.begin_session().ok_or_else(full)?;
        // Links by the number of their address. One without is anonymous, or receives from a dynamic address.
        let named = (0..shape.links).map(|link| Some(self.index * shape.links + link)).collect();
        let for_replies = vec![None; usize::from(plan.requests)];
        let (outgoing, incoming): (Vec<_>, Vec<_>) = match self.part {
            Part::Sender if shape.anonymous => (vec![None], for_replies),
            Part::Sender => (named, for_replies),
            Part::Receiver => (for_replies, named),
        };
        self.links_missing = outgoing.len() + incoming.len();
        for number in outgoing {
            let name = format!("load-out-{}-{}", std::process::id(), number.unwrap_or(self.index));
            let address = number.map(|number| plan.address_of(number));
            let link = self.client.sender(self.session, OUTGOING, &name, address.as_deref()).ok_or_else(full)?;
            self.links.get(link).address = number;
        }
        for number in incoming {
            let name = format!("load-in-{}-{}", std::process::id(), number.unwrap_or(self.index));
            let address = number.map(|number| plan.address_of(number));
            let link = self.client.receiver(self.session, INCOMING, &name, address.as_deref()).ok_or_else(full)?;
            self.give_credit(link, plan.credit);
        }
        Ok(())
    }

    fn answered(&mut self, token: LinkId, terminus: &Terminus, plan: &Plan) -> Result<(), String> {
        let Terminus::Node { address, .. } = terminus else {
            // Refused; why, comes with its end.
            return Ok(());
        };
        if token == INCOMING && plan.requests && self.part == Part::Sender {
            let made = address.clone().ok_or("the peer made no address for replies")?;
            self.reply_to = Some(made);
        }
        self.links_missing -= 1;
        Ok(())
    }

    // ── receiving ──

    #[inline]
    fn transfer(&mut self, transfer: Transfer, context: &mut Context<'_>) {
        let link = self.links.get(transfer.link);
        link.credit = link.credit.saturating_sub(1);
        let bytes = transfer.payload.len();
        self.client.engine.payload_released(self.session, bytes);
        let arrived = Arriving { wire: transfer.wire, settled: transfer.settled, payload: transfer.payload };
        if transfer.more {
            link.arriving = Some(arrived);
        } else {
            self.arrived(transfer.link, arrived, context);
        }
    }

    fn more(&mut self, link: LinkHandle, frame: Arriving, more: bool, context: &mut Context<'_>) {
        let Arriving { wire, settled, payload } = frame;
        self.client.engine.payload_released(self.session, payload.len());
        let Some(mut arriving) = self.links.get(link).arriving.take_if(|arriving| arriving.wire == wire) else {
            return;
        };
        arriving.settled |= settled;
        // Only a request is looked at whole; of others the first piece has the stamp.
        if context.plan.requests && arriving.payload.len() + payload.len() <= REQUEST_BYTES_MAX {
            arriving.payload.append(payload);
        }
        if more {
            self.links.get(link).arriving = Some(arriving);
        } else {
            self.arrived(link, arriving, context);
        }
    }

    fn arrived(&mut self, link: LinkHandle, arrived: Arriving, context: &mut Context<'_>) {
        if !arrived.settled {
            self.client.engine.dispose_incoming(arrived.wire, Some(State::ACCEPTED), true);
        }
        match (context.plan.requests, self.part) {
            (true, Part::Receiver) => {
                let reply = message::reply(&arrived.payload.to_vec());
                self.replies.extend(reply.map(|reply| Payload::copied(&reply)));
            }
            (is_reply, _) => {
                self.outstanding = self.outstanding.saturating_sub(u32::from(is_reply));
                // Stamps of another process count from another origin.
                let stamp = message::stamp(&arrived.payload).filter(|_| context.plan.senders > 0);
                context.tally.arrived(stamp, context.now, context.window);
            }
        }
        self.give_credit(link, context.plan.credit);
    }

    /// Gives credit back, once a quarter of it is used.
    #[inline]
    fn give_credit(&mut self, link: LinkHandle, credit: u32) {
        let left = &mut self.links.get(link).credit;
        if *left <= credit - credit.div_ceil(4) {
            self.client.engine.grant(link, credit - *left, false);
            *left = credit;
        }
    }

    fn send_replies(&mut self) {
        while !self.blocked && !self.replies.is_empty() {
            let Some(link) = self.links.next_sender() else { return };
            let Some(reply) = self.replies.pop_front() else { return };
            self.send(link, reply, true);
        }
    }

    // ── sending ──

    /// Sends what is due, as far as the peer lets it. `stamps` gives the moment of message number n; of those
    /// that count, `quota` are sent at most. Gives how many went.
    pub fn send_due(
        &mut self,
        context: &mut Context<'_>,
        maker: &mut Maker,
        quota: u64,
        stamps: impl Fn(u64) -> Time,
    ) -> u64 {
        let plan = context.plan;
        let before = self.sent;
        while self.sent < self.due && self.measured < quota && !self.blocked && self.may_have_more(plan) {
            let Some(link) = self.links.next_sender() else { break };
            maker.select(self.links.get(link).address.unwrap_or(self.index + self.sent as usize));
            let stamp = stamps(self.sent);
            let payload = match &self.reply_to {
                Some(reply_to) => maker.request(stamp, reply_to, self.sent),
                None => maker.plain(stamp),
            };
            self.sent += 1;
            self.measured += u64::from(stamp >= context.window.0);
            self.outstanding += u32::from(plan.requests || !plan.settled);
            self.send(link, payload, plan.settled);
            if plan.receivers == 0 && plan.settled && !plan.requests {
                context.tally.count(context.now, context.window);
            }
        }
        self.sent - before
    }

    fn may_have_more(&self, plan: &Plan) -> bool {
        self.outstanding < plan.outstanding
    }

    fn send(&mut self, link: LinkHandle, payload: Payload, settled: bool) {
        let delivery = DeliveryId { index: self.sent as u32, generation: 0 };
        self.links.get(link).credit -= 1;
        self.links.enqueue(link);
        match self.client.engine.send(link, delivery, 0, settled, true, payload) {
            Sent::Whole { room } => self.blocked = !room,
            Sent::Partly => self.links.get(link).is_busy = true,
        }
    }

    fn outcome(&mut self, wire: WireDelivery, state: Option<State>, settled: bool, context: &mut Context<'_>) {
        let kind = state.as_ref().map(|state| state.kind);
        if !settled && matches!(kind, None | Some(StateKind::Received)) {
            return;
        }
        if !settled {
            // A receiver that wants to hear that its outcome was heard.
            self.client.engine.dispose_outgoing(wire, state, true);
        }
        if !context.plan.requests {
            self.outstanding = self.outstanding.saturating_sub(1);
        }
        if context.plan.receivers == 0 && !context.plan.requests && kind == Some(StateKind::Accepted) {
            context.tally.count(context.now, context.window);
        }
        context.tally.outcome(kind);
    }
}
