//! Failover lists: their form in the Open frame, and the order in which a connector tries their entries.

use crate::config::FailoverUrl;
use crate::wire::encode;
use crate::wire::value::{code, Map, Value};

pub(in crate::control) const PROPERTY: &str = "failover-server-list";

/// The maximum number of entries taken from a peer.
const ENTRIES_MAX: usize = 32;

/// Encodes the value of [`PROPERTY`].
pub(in crate::control) fn encode(out: &mut Vec<u8>, urls: &[FailoverUrl]) {
    let list = encode::begin(out);
    for url in urls {
        let fields = [("network-host", url.host.as_str()), ("port", url.port.as_str())];
        encode::symbol_map(out, fields.into_iter().chain(url.scheme.as_deref().map(|scheme| ("scheme", scheme))));
    }
    encode::finish(out, list, code::LIST8, urls.len() as u32);
}

/// Returns the valid entries of the list in a peer's Open properties, or `None` if there is no list.
pub(super) fn decode(properties: &[u8]) -> Option<Vec<FailoverUrl>> {
    let Value::List(list) = Map::parse(properties).ok()?.get(PROPERTY)? else { return None };
    let entry = |value| {
        let Value::Map(fields) = value else { return None };
        let text = |name| fields.get(name).and_then(Value::as_text);
        let number = fields.get("port").and_then(Value::as_integer).map(|port| port.to_string());
        FailoverUrl::new(text("scheme"), text("network-host")?, text("port").or(number.as_deref()))
    };
    Some(list.iter().map_while(Result::ok).filter_map(entry).take(ENTRIES_MAX).collect())
}

/// The configured address, followed by those that peers announced.
pub(super) struct Targets {
    urls: Vec<FailoverUrl>,
    current: usize,
}

impl Targets {
    pub(super) fn new(configured: FailoverUrl) -> Targets {
        Targets { urls: vec![configured], current: 0 }
    }

    pub(super) fn current(&self) -> &FailoverUrl {
        &self.urls[self.current]
    }

    /// Moves to the next entry. Returns whether a new round begins.
    pub(super) fn advance(&mut self) -> bool {
        self.current = (self.current + 1) % self.urls.len();
        self.current == 0
    }

    /// Replaces all entries except the configured and the current one.
    pub(super) fn replace(&mut self, announced: Vec<FailoverUrl>) {
        let kept = self.current.min(1);
        self.urls.swap(kept, self.current);
        self.urls.truncate(kept + 1);
        self.current = kept;
        for url in announced {
            if self.urls.iter().all(|known| known.authority() != url.authority()) {
                self.urls.push(url);
            }
        }
    }

    /// Returns the entries in the order in which they will be tried, for management.
    pub(super) fn describe(&self) -> String {
        let (before, after) = self.urls.split_at(self.current);
        after.iter().chain(before).map(FailoverUrl::to_string).collect::<Vec<_>>().join(", ")
    }
}
