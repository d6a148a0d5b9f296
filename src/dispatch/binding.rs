//! Derives a link's address phase from its terminus capabilities or its autolink.

use super::{find, Dispatch};
use crate::engine::RemoteAttach;
use crate::ids::{ConnectionId, LinkHandle};
use crate::link::{Direction, Role};
use crate::routing::{AddressMatch, Binding, Phases, FALLBACK_PHASE};
use crate::wire::terminus::{Source, Target};
use crate::wire::Symbols;

/// Returns the capabilities of the terminus at the router's end.
pub(super) fn capabilities(attach: &RemoteAttach) -> Option<Symbols<'_>> {
    Some(match attach.direction? {
        Direction::Incoming => Target::decode(attach.target_encoded.as_ref()?).ok()?.capabilities,
        Direction::Outgoing => Source::decode(attach.source_encoded.as_ref()?).ok()?.capabilities,
    })
}

/// Returns N for `qd.waypoint.N`, and 1 for `qd.waypoint`.
fn waypoint_ordinal(capability: &str) -> Option<u8> {
    match capability.strip_prefix("qd.waypoint")?.as_bytes() {
        [] => Some(1),
        [b'.', digit @ b'1'..=b'9'] => Some(digit - b'0'),
        _ => None,
    }
}

impl Dispatch {
    pub(crate) fn set_phases(&mut self, matches: &AddressMatch, phases: Phases) {
        self.router.set_phases(matches, phases);
    }

    pub(super) fn binding(&mut self, id: ConnectionId, link: LinkHandle, attach: &RemoteAttach) -> Binding {
        if let Some(binding) = self.autolinks.binding(id, link) {
            return binding;
        }
        let role = find(&mut self.peers, id).map(|peer| peer.facts.profile.role);
        let capabilities = capabilities(attach).unwrap_or_default();
        let (is_fallback, is_consumer) =
            (capabilities.contains("qd.fallback"), attach.direction == Some(Direction::Outgoing));
        // A fallback destination sends to the ordinary consumers, but an edge router sends to the fallback.
        let phase = match is_fallback && (is_consumer || role == Some(Role::Edge)) {
            true => Some(FALLBACK_PHASE),
            false => capabilities.iter().find_map(waypoint_ordinal).map(|ordinal| ordinal - u8::from(is_consumer)),
        };
        Binding { phase, is_fallback, is_route_container: role == Some(Role::RouteContainer) }
    }
}
