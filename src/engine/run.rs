//! Runs (see [`crate::run`]): usual frames that came one behind another, taken in one go.
//!
//! What is usual: on an open connection that nothing else is due on, transfers of one link of this shard, each of them a whole
//! delivery in one frame that lies in one chunk, alike but for id, tag and payload, within window and credit, and
//! dispositions that settle what we sent; and a receiver's flow, which comes with them. A run leaves the engine as the same
//! frames taken one by one do; what isn't usual, violations included, stays for [`Engine::poll_batch`].

use super::connection::{Engine, Phase, Queued, OUTPUT_REST_BYTES};
use super::disposition::Cursor;
use super::input::usual_frame;
use super::session::{Incoming, Slot};
use super::{Direction, Transfer};
use crate::ids::{DeliveryId, LinkHandle, LinkId, SessionNumber, ShardId, WireDelivery};
use crate::limits::DELIVERY_TAG_BYTES_MAX;
use crate::outcome::State;
use crate::payload::{Payload, Range};
use crate::run::{Arrived, Settled, RUN_MAX};
use crate::wire::descriptor;
use crate::wire::frame::HEADER_BYTES;
use crate::wire::performative::{Disposition, Flow, Performative, Shape, Whole};

/// What a run is.
#[derive(Debug)]
pub enum Run {
    /// Deliveries arrived; `set_incoming_tokens` for those that routing keeps.
    Arrived(Arrivals),
    /// The receivers of deliveries settled them with this state; the engine has forgotten them.
    Settled(Option<State>),
    /// As `Event::Credit`, of a link of this shard.
    Credit { link: LinkHandle, token: LinkId, delivery_count: u32, limit: u32, drain: bool },
}

/// What deliveries of a run that arrived have in common.
#[derive(Debug)]
pub struct Arrivals {
    pub link: LinkHandle,
    /// What `accept_link` said of the link.
    pub token: Option<LinkId>,
    pub session: SessionNumber,
    pub message_format: u32,
    pub settled: bool,
    /// The frames; items' payloads lie in there.
    pub frames: Range,
}

impl Arrivals {
    #[inline(always)]
    pub fn payload_bytes(&self, item: &Arrived) -> &[u8] {
        &self.frames.as_slice()[item.start as usize..][..item.bytes as usize]
    }

    pub fn payload(&self, item: &Arrived) -> Payload {
        Payload::from(self.payload_range(item))
    }

    pub(super) fn payload_range(&self, item: &Arrived) -> Range {
        self.frames.slice(item.start as usize, (item.start + item.bytes) as usize)
    }
}

/// A frame that brings a whole delivery: its size, the peer's channel, what it says.
#[inline(always)]
fn whole_frame(bytes: &[u8], size_max: u32) -> Option<(usize, u16, Whole)> {
    let (channel, size) = usual_frame(bytes, size_max)?;
    Some((size, channel, whole_delivery(&bytes[HEADER_BYTES..size])?))
}

#[inline(always)]
fn whole_delivery(body: &[u8]) -> Option<Whole> {
    Whole::read(body).filter(|whole| whole.tag_bytes <= DELIVERY_TAG_BYTES_MAX)
}

impl Engine {
    /// The next run, where what is to be told next is one; its items are put into one of these vectors, which are empty. None
    /// says nothing of what `poll_batch` has.
    #[inline]
    pub fn poll_run(&mut self, arrived: &mut Vec<Arrived>, settled: &mut Vec<Settled>) -> Option<Run> {
        self.poll_run_for(arrived, settled, |_| false)
    }

    /// Like [`Engine::poll_run`]. Also yields arrivals on a link to another shard's address, if that shard `has_room`.
    #[inline]
    pub(crate) fn poll_run_for(
        &mut self,
        arrived: &mut Vec<Arrived>,
        settled: &mut Vec<Settled>,
        has_room: impl FnOnce(ShardId) -> bool,
    ) -> Option<Run> {
        let is_plain = self.phase == Phase::Open && self.trace.is_none() && self.output.len() < OUTPUT_REST_BYTES;
        if !is_plain || self.due.is_stirred() {
            return None;
        }
        if self.cursor.is_none() {
            let bytes = self.input.front()?.as_slice();
            let (channel, size) = usual_frame(bytes, self.settings.max_frame_size)?;
            match Performative::usual_descriptor(&bytes[HEADER_BYTES..size])? {
                descriptor::TRANSFER => return self.take_arrivals(channel, size, arrived, has_room),
                descriptor::DISPOSITION => self.take_disposition(channel, size)?,
                descriptor::FLOW => return self.take_flow(channel, size),
                _ => return None,
            }
        }
        self.next_settled(settled)
    }

    /// Takes whole deliveries of one link; the first of them may be in the frame in front.
    #[inline]
    fn take_arrivals(
        &mut self,
        remote_channel: u16,
        mut size: usize,
        items: &mut Vec<Arrived>,
        has_room: impl FnOnce(ShardId) -> bool,
    ) -> Option<Run> {
        let size_max = self.settings.max_frame_size;
        let bytes = self.input.front()?.as_slice();
        let first = whole_delivery(&bytes[HEADER_BYTES..size])?;
        let channel = *self.channels.get(remote_channel.into())?;
        let session =
            self.sessions.get_mut(usize::from(channel))?.as_deref_mut().filter(|session| !session.end_sent)?;
        let Some(&Slot::Link(link)) = session.handles.get(first.handle) else { return None };
        let state = self.links.get_mut(link)?;
        if state.direction != Direction::Incoming || state.partial.is_some() || state.drain {
            return None;
        }
        // For a congested shard, the driver pauses the connection after each delivery.
        if !state.token?.shard().is_none_or(has_room) {
            return None;
        }
        let most = session.incoming_window.min(state.credit).min(RUN_MAX as u32) as usize;
        let (mut head, mut delivery_id) = (HEADER_BYTES + first.length, first.delivery_id);
        let mut end = 0;
        let mut shape: Option<Shape> = None;
        while items.len() < most {
            let (start, payload) = (end + head, size - head);
            if payload as u64 > state.max_message_size {
                break;
            }
            items.push(Arrived { delivery_id, start: start as u32, bytes: payload as u32, delivery: DeliveryId::NONE });
            end += size;
            let rest = &bytes[end..];
            let follows = delivery_id.wrapping_add(1);
            if shape.as_ref().and_then(|shape| shape.read(rest)) == Some(follows) {
                delivery_id = follows;
                continue;
            }
            if first.is_other_link(bytes, rest) {
                break;
            }
            let Some((next_size, next_channel, next)) = whole_frame(rest, size_max) else { break };
            let alike = next.handle == first.handle && next.settled == first.settled;
            let is_next = next_channel == remote_channel && next.delivery_id == follows;
            if !is_next || !alike || next.message_format != first.message_format {
                break;
            }
            (size, head, delivery_id) = (next_size, HEADER_BYTES + next.length, follows);
            shape = Shape::of(&rest[..size], &next);
        }
        if !first.settled {
            let entry = Incoming { link, token: None, settled: false };
            let fresh = session.incoming.insert_run(first.delivery_id, items.iter().map(|_| entry));
            items.truncate(fresh);
        }
        let last = items.last()?;
        let (end, count) = ((last.start + last.bytes) as usize, items.len() as u32);
        session.incoming_window -= count;
        session.demand.observe(count, items.iter().map(|item| item.bytes as usize).sum());
        session.next_incoming_id = session.next_incoming_id.wrapping_add(count);
        state.delivery_count = state.delivery_count.wrapping_add(count);
        state.credit -= count;
        state.unsettled += if first.settled { 0 } else { count };
        if session.is_incoming_window_low() {
            Self::mark_dirty(&mut self.dirty, channel, session);
        }
        Some(Run::Arrived(Arrivals {
            link,
            token: state.token,
            session: SessionNumber(channel),
            message_format: first.message_format,
            settled: first.settled,
            frames: self.input.take_front(end)?,
        }))
    }

    /// Sets the cursor on the disposition in front, where that is a usual one.
    #[inline(always)]
    fn take_disposition(&mut self, remote_channel: u16, size: usize) -> Option<()> {
        let channel = *self.channels.get(remote_channel.into())?;
        let mut disposition = Disposition::default();
        if !disposition.read_usual(&self.input.front()?.as_slice()[HEADER_BYTES..size]) {
            return None;
        }
        self.cursor = Some(Cursor::new(channel, &disposition)?);
        self.input.skip_front(size);
        Some(())
    }

    /// Takes the flow in front, where that is a usual one. None: it is still there, or says nothing of a receiver's credit.
    #[inline]
    fn take_flow(&mut self, remote_channel: u16, size: usize) -> Option<Run> {
        let mut flow = Flow::default();
        if !flow.read_usual(&self.input.front()?.as_slice()[HEADER_BYTES..size]) {
            return None;
        }
        let link = self.heed_flow(remote_channel, &flow).ok()?;
        self.input.skip_front(size);
        let link = link?;
        let state = self.links.get(link)?;
        let Some(token) = state.token.filter(|token| token.shard().is_none()) else {
            self.due.queue.push_back(Queued::Credit(link));
            return None;
        };
        Some(Run::Credit { link, token, delivery_count: state.counted(), limit: state.limit, drain: state.drain })
    }

    /// One of a run, as `Event::Transfer` tells of it. Only from now on its payload counts as here: that of the others is gone
    /// when the run is.
    pub fn transfer_of(&mut self, run: &Arrivals, item: &Arrived) -> Transfer {
        self.payload_returned(run.session, item.bytes as usize);
        Transfer {
            link: run.link,
            token: run.token,
            wire: WireDelivery { session: run.session, delivery_id: item.delivery_id },
            message_format: run.message_format,
            settled: run.settled,
            more: false,
            payload: run.payload(item),
        }
    }

    /// As `set_incoming_token`, of a run.
    #[inline]
    pub fn set_incoming_tokens(&mut self, session: SessionNumber, items: &[Arrived]) {
        let Some(Some(session)) = self.sessions.get_mut(usize::from(session.0)) else { return };
        for item in items {
            if let Some(entry) = session.incoming.get_mut(item.delivery_id) {
                entry.token = Some(item.delivery);
            }
        }
    }
}
