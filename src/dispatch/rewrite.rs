//! Rewrites a message's router annotations for the connection that it leaves on.

use crate::link::Mode;
use crate::network::RouteTable;
use crate::payload::prefix::{self, Prefix};
use crate::payload::{Packer, Payload};
use crate::routing::Label;
use crate::wire::annotations::{Extensions, RouterAnnotations};
use crate::wire::encode;
use crate::wire::preamble::{has_preamble, Preamble, DEFAULT_PRIORITY};
use crate::wire::value::code;
use std::sync::Arc;

/// A rewritten message up to this size is copied into one range, which needs no allocation.
const JOINED_BYTES_MAX: usize = 16 * 1024;

/// The capacity that the buffers keep after a large preamble.
const KEPT_BYTES_MAX: usize = 64 * 1024;

/// Who receives a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Recipient<'a> {
    /// A client that must not see router annotations.
    Stripped,
    /// A client that sees them, with this router added to the trace.
    Traced,
    Router {
        label: Label<'a>,
        is_stream: bool,
    },
}

impl Recipient<'_> {
    #[inline]
    pub fn client(strips: bool) -> Recipient<'static> {
        if strips {
            Recipient::Stripped
        } else {
            Recipient::Traced
        }
    }

    /// Separates the borrowed destination from the rest.
    #[inline]
    fn split(&self) -> (Recipient<'static>, &str) {
        match *self {
            Recipient::Stripped => (Recipient::Stripped, ""),
            Recipient::Traced => (Recipient::Traced, ""),
            Recipient::Router { label: Label { to, phase, targets, priority, is_presettled }, is_stream } => {
                let label = Label { to: None, phase, targets, priority, is_presettled };
                (Recipient::Router { label, is_stream }, to.unwrap_or_default())
            }
        }
    }
}

/// Replaces one preamble by another. The last replacement is kept, because the next message usually needs the same.
pub(super) struct Rewriter {
    /// This router as it appears in ingress and trace. Edge routers appear in neither.
    router: Option<String>,
    recipient: Recipient<'static>,
    to: String,
    old: Vec<u8>,
    new: Vec<u8>,
    priority: u8,
    scratch: Vec<u8>,
    targets: Vec<u8>,
    routes: Arc<RouteTable>,
}

impl Rewriter {
    pub fn new(router_id: &str, mode: Mode) -> Rewriter {
        Rewriter {
            router: (mode != Mode::Edge).then(|| format!("0/{router_id}")),
            recipient: Recipient::Stripped,
            to: String::new(),
            old: Vec::new(),
            new: Vec::new(),
            priority: DEFAULT_PRIORITY,
            scratch: Vec::new(),
            targets: Vec::new(),
            routes: Arc::default(),
        }
    }

    pub fn set_routes(&mut self, routes: Arc<RouteTable>) {
        self.routes = routes;
        self.build(Preamble::empty(), Recipient::Stripped);
    }

    /// The number of bytes to remove from the front of the message.
    #[inline]
    pub fn removed(&self) -> usize {
        self.old.len()
    }

    /// The bytes that take their place.
    #[inline]
    pub fn inserted(&self) -> &[u8] {
        &self.new
    }

    /// The priority of the data link, 0 to 9. Valid for a router recipient.
    #[inline]
    pub fn priority(&self) -> u8 {
        self.priority
    }

    /// Whether the prepared replacement also fits this message.
    #[inline(always)]
    pub fn applies_to(&self, message: &[u8]) -> bool {
        has_preamble(message, &self.old)
    }

    #[inline]
    fn is_prepared(&self, message: &[u8], recipient: Recipient<'_>) -> bool {
        recipient.split() == (self.recipient, self.to.as_str()) && self.applies_to(message)
    }

    /// Prepares the replacement for a complete message in one piece.
    #[inline]
    pub fn prepare(&mut self, message: &[u8], recipient: Recipient<'_>) {
        if !self.is_prepared(message, recipient) {
            self.build(Preamble::of(message).unwrap_or(Preamble::empty()), recipient);
        }
    }

    /// Rewrites the start of a message. Returns how many bytes shorter it became.
    #[inline]
    pub fn rewrite(
        &mut self,
        message_format: u32,
        payload: &mut Payload,
        complete: bool,
        recipient: Recipient<'_>,
        packer: &mut Packer,
    ) -> usize {
        if message_format != prefix::FORMAT {
            return self.rewrite_sections(payload, complete, recipient, packer);
        }
        let prefix = Prefix::take(payload);
        let fewer = self.rewrite_sections(payload, complete, recipient, packer);
        prefix.prepend(payload, packer);
        fewer
    }

    fn rewrite_sections(
        &mut self,
        payload: &mut Payload,
        complete: bool,
        recipient: Recipient<'_>,
        packer: &mut Packer,
    ) -> usize {
        if !payload.ranges().first().is_some_and(|first| self.is_prepared(first.as_slice(), recipient)) {
            let mut scratch = std::mem::take(&mut self.scratch);
            match Preamble::gather(payload, complete, &mut scratch).filter(|_| !payload.is_empty()) {
                Some(preamble) => self.build(preamble, recipient),
                // The next router needs a destination even for bytes that are not an AMQP message.
                None if matches!(recipient, Recipient::Router { .. }) => self.build(Preamble::empty(), recipient),
                None => self.build(Preamble::empty(), Recipient::Stripped),
            }
            scratch.clear();
            scratch.shrink_to(KEPT_BYTES_MAX);
            self.scratch = scratch;
        }
        if self.old == self.new {
            return 0;
        }
        drop(payload.split_to(self.old.len()));
        if !self.new.is_empty() {
            *payload = if self.new.len() + payload.len() <= JOINED_BYTES_MAX {
                self.scratch.clone_from(&self.new);
                payload.ranges().iter().for_each(|range| self.scratch.extend_from_slice(range.as_slice()));
                packer.pack(&self.scratch).into()
            } else {
                let mut joined = Payload::from(packer.pack(&self.new));
                joined.append(std::mem::take(payload));
                joined
            };
        }
        self.old.len().saturating_sub(self.new.len())
    }

    fn build(&mut self, preamble: Preamble<'_>, recipient: Recipient<'_>) {
        let (key, to) = recipient.split();
        self.recipient = key;
        to.clone_into(&mut self.to);
        for buffer in [&mut self.old, &mut self.new] {
            buffer.clear();
            buffer.shrink_to(KEPT_BYTES_MAX);
        }
        self.old.extend_from_slice(preamble.bytes);

        let strips = recipient == Recipient::Stripped;
        let section = preamble.annotations();
        let mut found = section.and_then(|map| RouterAnnotations::read(map, strips).ok()).unwrap_or_default();
        if strips && !found.any {
            return self.new.extend_from_slice(preamble.bytes);
        }
        if self.router.is_none() {
            (found.ingress, found.trace) = (None, None);
        }
        let (mut phase, mut extensions) = ([code::SMALL_INT, 0], Extensions::default());
        if let Recipient::Router { label, is_stream } = recipient {
            if !label.targets.is_empty() {
                self.targets.clear();
                let list = encode::begin(&mut self.targets);
                let routes = || label.targets.iter().filter_map(|router| self.routes.route(router));
                routes().for_each(|route| encode::string(&mut self.targets, &route.id));
                encode::finish(&mut self.targets, list, code::LIST8, routes().count() as u32);
                extensions.targets = Some(&self.targets);
            }
            (phase[1], extensions.is_presettled) = (label.phase, label.is_presettled);
            found.to = label.to.or(found.to);
            found.phase = (label.phase > 0).then_some(&phase);
            found.stream = is_stream.then_some(&[code::SMALL_INT, 1]);
            self.priority = label.priority.or_else(|| preamble.priority()).unwrap_or(DEFAULT_PRIORITY).min(9);
        }
        self.new.extend_from_slice(preamble.leading_sections());
        let router = self.router.as_deref().filter(|_| !strips);
        found.write_extended(section.unwrap_or_default(), router, extensions, &mut self.new);
    }
}
