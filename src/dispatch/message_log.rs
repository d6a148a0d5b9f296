//! Captures the start of each message on connections with `messageLoggingComponents`.
//!
//! It reads the connection's byte streams instead of hooking into routing. It therefore sees every message, however it
//! is routed, and adds no per-message work to other connections.

use super::{Notification, Peer};
use crate::link::Direction;
use crate::wire::frame::{self, HEADER_BYTES};
use crate::wire::message::Head;
use crate::wire::performative::Performative;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The bytes kept of a frame, and of a message.
const CAPTURE_BYTES_MAX: usize = 8192;
/// The links that are followed in each direction of a connection.
const LINKS_MAX: usize = 1024;
/// Messages are skipped while the control thread is this far behind.
const BACKLOG_MAX: usize = 256;

pub(crate) struct CapturedMessage {
    pub connection: u64,
    pub direction: Direction,
    pub link: Arc<str>,
    pub components: Arc<[String]>,
    /// The sections before the body, possibly truncated.
    pub head: Vec<u8>,
    /// The number of messages skipped before this one.
    pub skipped: u64,
}

struct Link {
    name: Arc<str>,
    /// `None` once the current message has been reported.
    head: Option<Vec<u8>>,
}

/// Follows one direction of a connection.
#[derive(Default)]
struct Stream {
    frame: Vec<u8>,
    /// The bytes of the current frame that have passed.
    position: usize,
    /// Sending links, by channel and handle.
    links: BTreeMap<(u16, u32), Link>,
}

impl Stream {
    /// Returns the size of the current frame, as far as it is known. A protocol header counts as a frame.
    fn frame_size(&self) -> usize {
        match self.frame.first_chunk() {
            Some(size) if size != b"AMQP" => HEADER_BYTES.max(u32::from_be_bytes(*size) as usize),
            _ => HEADER_BYTES,
        }
    }

    /// Consumes bytes up to the next captured message and returns it with its link's name.
    fn next(&mut self, bytes: &mut &[u8]) -> Option<(Arc<str>, Vec<u8>)> {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(self.frame_size() - self.position));
            *bytes = rest;
            self.frame.extend_from_slice(&part[..part.len().min(CAPTURE_BYTES_MAX - self.frame.len())]);
            self.position += part.len();
            if self.position == self.frame_size() {
                let message = self.end_frame();
                self.frame.clear();
                self.position = 0;
                if message.is_some() {
                    return message;
                }
            }
        }
        None
    }

    fn end_frame(&mut self) -> Option<(Arc<str>, Vec<u8>)> {
        let header = frame::parse_header(self.frame.first_chunk()?).ok()?;
        let body = self.frame.get(header.body_start()..)?;
        match Performative::decode(body).ok()? {
            (Performative::Attach(attach), _) if !attach.role.is_receiver() && self.links.len() < LINKS_MAX => {
                let name = attach.name.chars().take(256).collect::<String>().into();
                self.links.insert((header.channel, attach.handle), Link { name, head: Some(Vec::new()) });
            }
            (Performative::Detach(detach), _) => drop(self.links.remove(&(header.channel, detach.handle))),
            (Performative::End(_), _) => self.links.retain(|(channel, _), _| *channel != header.channel),
            (Performative::Transfer(transfer), length) => {
                let link = self.links.get_mut(&(header.channel, transfer.handle))?;
                let (is_last, is_cut) = (!transfer.more || transfer.aborted, self.position > self.frame.len());
                let head = link.head.take_if(|head| {
                    head.extend_from_slice(&body[length..]);
                    let has_body = Head::scan(&head[..]).is_ok_and(|sections| sections.body < head.len());
                    is_last || is_cut || has_body || head.len() >= CAPTURE_BYTES_MAX
                });
                if is_last {
                    link.head = Some(Vec::new());
                }
                return Some((link.name.clone(), head?));
            }
            _ => {}
        }
        None
    }
}

#[derive(Default)]
pub(super) struct MessageTap {
    /// By [`Direction`].
    streams: [Stream; 2],
    skipped: u64,
}

impl Peer {
    /// Passes the next bytes of a tapped connection through its tap.
    #[cold]
    pub(super) fn capture_messages(
        &mut self,
        direction: Direction,
        mut bytes: &[u8],
        notifications: &mut VecDeque<Notification>,
    ) {
        let Some(tap) = &mut self.message_tap else { return };
        while let Some((link, head)) = tap.streams[direction as usize].next(&mut bytes) {
            if notifications.len() >= BACKLOG_MAX {
                tap.skipped += 1;
                continue;
            }
            let (components, skipped) =
                (self.facts.profile.logged_components.clone(), std::mem::take(&mut tap.skipped));
            let message = CapturedMessage { connection: self.number, direction, link, components, head, skipped };
            notifications.push_back(Notification::Message(Box::new(message)));
        }
    }
}
