//! A group's `remoteHosts`.

use core::net::IpAddr;
use std::ops::RangeInclusive;

/// Looks up a host name.
pub(crate) type Resolver<'a> = &'a dyn Fn(&str) -> Result<Vec<IpAddr>, String>;

/// An allow list. The empty list allows nothing.
#[derive(Debug, Default)]
pub(super) struct HostSet {
    allows_all: bool,
    ranges: Vec<RangeInclusive<IpAddr>>,
}

impl HostSet {
    /// Each entry is `*`, an IP address, a range `LOW-HIGH` or a host name.
    pub fn new(entries: &[String], resolve: Resolver<'_>) -> Result<HostSet, String> {
        let parse = |text: &str| text.trim().parse().ok().map(|address: IpAddr| address.to_canonical());
        let mut set = HostSet::default();
        for entry in entries.iter().map(|entry| entry.trim()) {
            let (low, high) = entry.split_once('-').unwrap_or((entry, entry));
            match (parse(low), parse(high)) {
                _ if entry == "*" => set.allows_all = true,
                (Some(low), Some(high)) if low.is_ipv4() == high.is_ipv4() && low <= high => {
                    set.ranges.push(low..=high)
                }
                (None, None) if !entry.contains(['/', '*']) => {
                    let addresses = resolve(entry).map_err(|error| format!("cannot resolve '{entry}': {error}"))?;
                    set.ranges.extend(addresses.iter().map(|address| address.to_canonical()..=address.to_canonical()));
                }
                _ => return Err(format!("'{entry}' is not *, a host or a range LOW-HIGH in one address family")),
            }
        }
        Ok(set)
    }

    pub fn allows(&self, host: Option<IpAddr>) -> bool {
        self.allows_all || host.is_some_and(|host| self.ranges.iter().any(|range| range.contains(&host)))
    }
}
