//! One entry of a failover list: `[scheme://]host[:port]`.

use std::fmt;

const SCHEMES: [&str; 6] = ["amqp", "amqps", "amqpws", "amqpwss", "ws", "wss"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FailoverUrl {
    pub scheme: Option<String>,
    /// A name or an address, without brackets.
    pub host: String,
    /// A number, `amqp` or `amqps`.
    pub port: String,
}

impl FailoverUrl {
    pub(crate) fn parse(text: &str) -> Result<FailoverUrl, String> {
        let (scheme, rest) = text.split_once("://").map_or((None, text), |(scheme, rest)| (Some(scheme), rest));
        if scheme.is_some_and(|scheme| !SCHEMES.contains(&scheme)) {
            return Err(format!("'{text}': the scheme must be one of {}", SCHEMES.join(", ")));
        }
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
            _ => (rest, None),
        };
        FailoverUrl::new(scheme, host, port)
            .ok_or_else(|| format!("'{text}' is not of the form [scheme://]host[:port]"))
    }

    /// Returns `None` if the host or the port is invalid. The default port depends on the scheme.
    pub(crate) fn new(scheme: Option<&str>, host: &str, port: Option<&str>) -> Option<FailoverUrl> {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = port.unwrap_or(if scheme == Some("amqps") { "5671" } else { "5672" });
        let url = FailoverUrl { scheme: scheme.map(str::to_owned), host: host.to_owned(), port: port.to_owned() };
        let is_host = (1..=255).contains(&host.len()) && !host.contains(|c: char| c <= ' ' || "/@,".contains(c));
        (is_host && url.port_number().is_some()).then_some(url)
    }

    pub(crate) fn port_number(&self) -> Option<u16> {
        match self.port.as_str() {
            "amqp" => Some(5672),
            "amqps" => Some(5671),
            number => number.parse().ok(),
        }
    }

    /// Returns `host:port` as qdrouterd shows it, without brackets.
    pub(crate) fn authority(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

impl fmt::Display for FailoverUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.scheme.as_deref().unwrap_or("amqp");
        match self.host.contains(':') {
            true => write!(f, "{scheme}://[{}]:{}", self.host, self.port),
            false => write!(f, "{scheme}://{}:{}", self.host, self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_filled_in() {
        for (text, shown) in [
            ("a", "amqp://a:5672"),
            ("amqps://a", "amqps://a:5671"),
            ("a:25000", "amqp://a:25000"),
            ("[::1]:7", "amqp://[::1]:7"),
            ("[::1]", "amqp://[::1]:5672"),
        ] {
            assert_eq!(FailoverUrl::parse(text).unwrap().to_string(), shown);
        }
    }

    #[test]
    fn malformed_entries_are_errors() {
        for text in ["", ":1", "a:", "a:70000", "http://a", "a/b", "u@a"] {
            assert!(FailoverUrl::parse(text).is_err(), "{text}");
        }
    }
}
