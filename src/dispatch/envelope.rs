//! Reads what an arriving message's router annotations say about its route.

use super::Peer;
use crate::network::{RouteTable, RouterIndex, RouterSet};
use crate::payload::Payload;
use crate::routing::{Envelope, Path, FALLBACK_PHASE};
use crate::wire::annotations::{Extensions, RouterAnnotations};
use crate::wire::preamble::{has_preamble, Preamble};
use crate::wire::value::{Reader, Value};

/// The capacity that the buffers keep after a large preamble.
const KEPT_BYTES_MAX: usize = 64 * 1024;

/// How far a connection's router annotations are believed.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Trust {
    /// They are stripped.
    #[default]
    None,
    /// They may name the destination.
    Destination,
    /// The peer is an edge router: they may also mark the message as pre-settled.
    Edge,
    /// The peer is an interior router.
    Path,
}

impl Peer {
    #[inline]
    pub(super) fn trust(&self) -> Trust {
        match &self.neighbor {
            Some(neighbor) if neighbor.is_edge && !self.is_uplink() => Trust::Edge,
            Some(_) => Trust::Path,
            None if self.engine.settings().strip_incoming => Trust::None,
            None => Trust::Destination,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Finding {
    #[default]
    Routable,
    /// The annotations are malformed or must be stripped first.
    Irregular,
    /// The trace is longer than any path without a loop.
    TooManyHops,
}

/// The result for the last preamble, which the next message usually shares.
#[derive(Default)]
pub(super) struct EnvelopeReader {
    preamble: Vec<u8>,
    /// The trust and the route table's version that the result depends on.
    context: (Trust, u64),
    to: String,
    scratch: Vec<u8>,
    pub envelope: Envelope,
    pub finding: Finding,
}

impl EnvelopeReader {
    /// The destination, if the annotations override the one in the properties.
    #[inline]
    pub fn to(&self) -> Option<&str> {
        Some(self.to.as_str()).filter(|to| !to.is_empty())
    }

    /// Replaces the last result's destination by that of the link, if the link stands for one address.
    #[inline]
    pub fn follow_link(&mut self, peer: &Peer, link: crate::ids::LinkHandle) {
        let name = peer.proxied_key(link).and_then(crate::routing::Name::from_key);
        if let Some(name) = name.filter(|name| (name.rest, Some(name.phase)) != (&self.to, self.envelope.phase)) {
            self.to.clear();
            // Normalization removes exactly these slashes.
            self.to.extend(["/", name.rest, "/"]);
            // The result no longer follows from the preamble alone.
            (self.envelope.phase, self.context.1) = (Some(name.phase), u64::MAX);
        }
    }

    /// Whether the last result also holds for this message.
    #[inline(always)]
    pub fn applies_to(&self, message: &[u8]) -> bool {
        has_preamble(message, &self.preamble)
    }

    /// Reads a complete message in one piece.
    #[inline]
    pub fn read(&mut self, message: &[u8], trust: Trust, routes: &RouteTable) {
        if self.context != (trust, routes.version) || !self.applies_to(message) {
            self.parse(Preamble::of(message).unwrap_or(Preamble::empty()), trust, routes);
        }
    }

    pub fn read_payload(&mut self, payload: &Payload, complete: bool, trust: Trust, routes: &RouteTable) {
        let is_known = payload.ranges().first().is_some_and(|first| self.applies_to(first.as_slice()));
        if self.context != (trust, routes.version) || !is_known {
            let mut scratch = std::mem::take(&mut self.scratch);
            self.parse(Preamble::gather(payload, complete, &mut scratch).unwrap_or(Preamble::empty()), trust, routes);
            scratch.clear();
            scratch.shrink_to(KEPT_BYTES_MAX);
            self.scratch = scratch;
        }
    }

    fn parse(&mut self, preamble: Preamble<'_>, trust: Trust, routes: &RouteTable) {
        self.context = (trust, routes.version);
        self.preamble.clear();
        self.preamble.shrink_to(KEPT_BYTES_MAX);
        self.preamble.extend_from_slice(preamble.bytes);
        let parsed = preamble.annotations().map(|map| RouterAnnotations::read_extended(map, trust == Trust::None));
        let (found, Extensions { is_presettled, targets }) = parsed.and_then(Result::ok).unwrap_or_default();
        let is_irregular = matches!(parsed, Some(Err(_))) || trust == Trust::None && found.any;
        self.finding = if is_irregular { Finding::Irregular } else { Finding::Routable };
        found.to.unwrap_or_default().clone_into(&mut self.to);
        self.to.shrink_to(KEPT_BYTES_MAX);

        let integer = |raw: Option<&[u8]>| u8::try_from(Reader::new(raw?).value().ok()?.as_integer()?).ok();
        let phase = found.to.and(integer(found.phase)).filter(|phase| matches!(*phase, 0..=9 | FALLBACK_PHASE));
        self.envelope =
            Envelope { phase, is_stream: integer(found.stream).is_some_and(|flag| flag > 0), ..Envelope::default() };
        self.envelope.is_from_router = matches!(trust, Trust::Edge | Trust::Path);
        if trust != Trust::Path {
            self.envelope.is_presettled = is_presettled && trust == Trust::Edge;
            return;
        }
        let trace = found.trace.unwrap_or_default();
        let index = |name: &str| routes.index_of(name.strip_prefix("0/")?);
        let (mut origin, mut visited) = (found.ingress.and_then(index), RouterSet::default());
        for router in trace.iter().filter_map(|name| name.ok().and_then(Value::as_text).and_then(index)) {
            origin.get_or_insert(router);
            visited.insert(router);
        }
        let targets = match targets.map(|raw| Reader::new(raw).value()) {
            Some(Ok(Value::List(ids))) => ids.iter().filter_map(|id| routes.index_of(id.ok()?.as_text()?)).collect(),
            _ => RouterSet::ALL,
        };
        let path = Path { targets, origin: origin.unwrap_or(RouterIndex::LOCAL), visited };
        self.envelope = Envelope { path: Some(path), phase: phase.or(Some(0)), is_presettled, ..self.envelope };
        // A path of equal cost can have more hops than the radius.
        if trace.count > (routes.radius + 1).max(routes.indexes.len() as u32) {
            self.finding = Finding::TooManyHops;
        }
    }
}
