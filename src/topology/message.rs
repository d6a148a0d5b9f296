//! Control messages on the wire, in qdrouterd's format.
//!
//! Ringway adds the body keys `ringway`, `instance` and (in LSU) `mobile_seq`, and the opcode `RWCAP`. qdrouterd
//! ignores all of them.

use crate::limits::ADDRESS_BYTES_MAX;
use crate::network::{Capacity, DistributionHint, ROUTERS_MAX};
use crate::wire::annotations::{Place, RouterAnnotations};
use crate::wire::message::Sections;
use crate::wire::value::{code, List, Map, Reader, Value};
use crate::wire::{descriptor, encode, WireError};

pub(super) const PROTOCOL_VERSION: u64 = 1;

const ROUTER_ID_BYTES_MAX: usize = 512;
/// A key is an address with a class and a phase in front.
const KEY_BYTES_MAX: usize = ADDRESS_BYTES_MAX + 2;

#[derive(Debug, thiserror::Error)]
pub(super) enum Malformed {
    #[error("{0}")]
    Encoding(#[from] WireError),
    #[error("'{0}' is missing or invalid")]
    Field(&'static str),
}

/// An address key with the distribution that its router uses.
pub(super) type Entry<'a> = (&'a str, Option<DistributionHint>);

#[derive(Debug, PartialEq)]
pub(super) enum Body<'a> {
    Hello {
        seen: Vec<&'a str>,
    },
    /// RA.
    Advertisement {
        ls_seq: u64,
        mobile_seq: u64,
    },
    /// LSR.
    LinkStateRequest,
    /// LSU.
    LinkState {
        ls_seq: u64,
        peers: Vec<(&'a str, u32)>,
        mobile_seq: Option<u64>,
    },
    /// MAR.
    AddressRequest {
        have_seq: u64,
    },
    /// An absolute MAU.
    AddressList {
        mobile_seq: u64,
        exist: Vec<Entry<'a>>,
    },
    /// A differential MAU.
    AddressChanges {
        mobile_seq: u64,
        add: Vec<Entry<'a>>,
        del: Vec<&'a str>,
    },
    /// RWCAP. A full advertisement withdraws the keys that it does not list.
    Capacities {
        seq: u64,
        is_full: bool,
        entries: Vec<(&'a str, Capacity)>,
    },
}

/// The fields common to all bodies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender<'a> {
    pub id: &'a str,
    pub version: u64,
    pub instance: Option<u64>,
    pub is_ringway: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Destination<'a> {
    /// The router at the other end of the connection.
    Neighbor,
    All,
    Router(&'a str),
}

/// A received message, parsed as far as forwarding needs.
pub(super) struct Envelope<'a> {
    pub destination: Destination<'a>,
    pub opcode: &'a str,
    pub sender: Sender<'a>,
    fields: Map<'a>,
    annotations: RouterAnnotations<'a>,
    /// The bytes before and after the message annotations.
    head: &'a [u8],
    tail: &'a [u8],
}

impl<'a> Envelope<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Result<Envelope<'a>, Malformed> {
        let (mut to, mut opcode, mut fields, mut annotations) = (None, None, None, RouterAnnotations::default());
        for section in Sections::new(message) {
            let section = section?;
            let raw = message.get(section.value.start..section.value.end).ok_or(WireError::Truncated)?;
            match (section.code, Reader::new(raw).value()?) {
                (descriptor::MESSAGE_ANNOTATIONS, _) => {
                    annotations = RouterAnnotations::read(raw, false).map_err(|_| Malformed::Field("annotations"))?;
                }
                (descriptor::PROPERTIES, Value::List(list)) => to = list.iter().nth(2).transpose()?,
                (descriptor::APPLICATION_PROPERTIES, Value::Map(map)) => opcode = map.get("opcode"),
                (descriptor::AMQP_VALUE, Value::Map(map)) => fields = Some(map),
                _ => {}
            }
        }
        let fields = fields.ok_or(Malformed::Field("body"))?;
        let place = Place::find(message, true)?;
        Ok(Envelope {
            destination: annotations
                .to
                .or(to.and_then(Value::as_text))
                .and_then(destination)
                .ok_or(Malformed::Field("to"))?,
            opcode: opcode
                .and_then(Value::as_text)
                .filter(|text| text.len() <= 32)
                .ok_or(Malformed::Field("opcode"))?,
            sender: Sender {
                id: fields.get("id").and_then(router_id).ok_or(Malformed::Field("id"))?,
                version: number(fields, "pv").unwrap_or(0),
                instance: number(fields, "instance").ok(),
                is_ringway: fields.get("ringway").is_some(),
            },
            fields,
            annotations,
            head: &message[..place.at],
            tail: &message[place.section.map_or(place.at, |section| section.span.end)..],
        })
    }

    /// Returns the number of routers that the message has passed, its sender included.
    pub(super) fn hops(&self) -> u32 {
        self.annotations.trace.map_or(1, |trace| trace.count)
    }

    /// Whether the router sent or forwarded this message.
    pub(super) fn has_visited(&self, id: &str) -> bool {
        let mut trace = self.annotations.trace.unwrap_or_default().iter().filter_map(|hop| hop.ok()?.as_text());
        self.sender.id == id || trace.any(|hop| hop.strip_prefix("0/") == Some(id))
    }

    /// Returns the message with the router appended to its trace.
    pub(super) fn forwarded_by(&self, id: &str) -> Vec<u8> {
        let mut out = self.head.to_vec();
        self.annotations.write(&[], Some(&format!("0/{id}")), &mut out);
        out.extend_from_slice(self.tail);
        out
    }

    /// Parses the rest of the body. Returns `None` for an unknown opcode.
    pub(super) fn body(&self) -> Result<Option<Body<'a>>, Malformed> {
        let fields = self.fields;
        Ok(Some(match self.opcode {
            "HELLO" => Body::Hello { seen: items(fields, "seen", router_id)? },
            "RA" => {
                Body::Advertisement { ls_seq: number(fields, "ls_seq")?, mobile_seq: number(fields, "mobile_seq")? }
            }
            "LSR" => Body::LinkStateRequest,
            "LSU" => link_state(fields)?,
            "MAR" => Body::AddressRequest { have_seq: number(fields, "have_seq")? },
            "MAU" => address_update(fields)?,
            "RWCAP" => Body::Capacities {
                seq: number(fields, "seq")?,
                is_full: fields.get("full") == Some(Value::Boolean(true)),
                entries: items(fields, "capacities", capacity)?,
            },
            _ => return Ok(None),
        }))
    }
}

fn destination(address: &str) -> Option<Destination<'_>> {
    let path = address.strip_prefix("amqp:").unwrap_or(address).trim_start_matches('/');
    if path.starts_with("_local/") {
        return Some(Destination::Neighbor);
    }
    let (_area, rest) = path.strip_prefix("_topo/")?.split_once('/')?;
    Some(match rest.rsplit_once('/')?.0 {
        "all" => Destination::All,
        id => Destination::Router(id),
    })
}

fn router_id(value: Value<'_>) -> Option<&str> {
    value.as_text().filter(|id| (1..=ROUTER_ID_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control))
}

fn number(fields: Map<'_>, name: &'static str) -> Result<u64, Malformed> {
    fields.get(name).and_then(|value| value.as_integer()?.try_into().ok()).ok_or(Malformed::Field(name))
}

fn list<'a>(fields: Map<'a>, name: &'static str) -> Result<List<'a>, Malformed> {
    match fields.get(name) {
        Some(Value::List(list)) => Ok(list),
        _ => Err(Malformed::Field(name)),
    }
}

fn items<'a, T>(fields: Map<'a>, name: &'static str, item: fn(Value<'a>) -> Option<T>) -> Result<Vec<T>, Malformed> {
    list(fields, name)?.iter().map(|value| item(value?).ok_or(Malformed::Field(name))).collect()
}

fn link_state(fields: Map<'_>) -> Result<Body<'_>, Malformed> {
    let Some(Value::Map(state)) = fields.get("ls") else { return Err(Malformed::Field("ls")) };
    let peers = match state.get("peers") {
        Some(Value::Map(peers)) if peers.count as usize / 2 <= ROUTERS_MAX => peers,
        _ => return Err(Malformed::Field("peers")),
    };
    let peers = peers.iter().map(|entry| {
        let (id, cost) = entry?;
        let cost = cost.as_integer().and_then(|cost| u32::try_from(cost).ok());
        router_id(id).zip(cost).ok_or(Malformed::Field("peers"))
    });
    Ok(Body::LinkState {
        ls_seq: number(state, "ls_seq")?,
        peers: peers.collect::<Result<_, _>>()?,
        mobile_seq: number(fields, "mobile_seq").ok(),
    })
}

fn address_update(fields: Map<'_>) -> Result<Body<'_>, Malformed> {
    let mobile_seq = number(fields, "mobile_seq")?;
    match (fields.get("exist"), fields.get("add").or(fields.get("del"))) {
        (Some(_), Some(_)) => Err(Malformed::Field("exist")),
        (Some(_), None) => Ok(Body::AddressList { mobile_seq, exist: entries(fields, "exist")? }),
        (None, _) => Ok(Body::AddressChanges {
            mobile_seq,
            add: entries(fields, "add")?,
            del: keys(fields, "del")?.into_iter().flatten().collect(),
        }),
    }
}

/// Returns `None` in place of a key that no local client could use. qdrouterd announces any bytes that one of its
/// clients attached to, and one such address must not invalidate the others.
fn keys<'a>(fields: Map<'a>, name: &'static str) -> Result<Vec<Option<&'a str>>, Malformed> {
    let list = list(fields, name)?;
    let mut reader = Reader::new(list.body);
    let mut next = || match reader.raw()? {
        raw @ [code::STRING8 | code::STRING32 | code::SYMBOL8 | code::SYMBOL32, ..] => {
            Ok(Reader::new(raw).value().ok().and_then(key))
        }
        _ => Err(Malformed::Field(name)),
    };
    (0..list.count).map(|_| next()).collect()
}

fn key(value: Value<'_>) -> Option<&str> {
    value.as_text().filter(|key| match key.as_bytes() {
        [b'M', phase, _, ..] => phase.is_ascii() && key.len() <= KEY_BYTES_MAX,
        [b'C'..=b'F' | b'H', ..] => key.len() <= KEY_BYTES_MAX,
        _ => false,
    })
}

fn entries<'a>(fields: Map<'a>, name: &'static str) -> Result<Vec<Entry<'a>>, Malformed> {
    let keys = keys(fields, name)?;
    let hints = list(fields, "hints").ok().filter(|hints| hints.count as usize == keys.len()).unwrap_or_default();
    let hints = hints.iter().map(|value| hint(value.ok()?)).chain(std::iter::repeat(None));
    Ok(keys.into_iter().zip(hints).filter_map(|(key, hint)| Some((key?, hint))).collect())
}

fn hint(value: Value<'_>) -> Option<DistributionHint> {
    use DistributionHint::{Balanced, Closest, Flood, LinkBalanced, Multicast, Unavailable};
    let number = value.as_integer()?;
    [Flood, Multicast, Closest, Balanced, LinkBalanced, Unavailable].into_iter().find(|hint| *hint as i64 == number)
}

/// Parses `[key, window, senders]`. Later versions may append fields.
fn capacity(value: Value<'_>) -> Option<(&str, Capacity)> {
    let Value::List(list) = value else { return None };
    let mut fields = list.iter().map_while(Result::ok);
    let key = key(fields.next()?)?;
    let mut count = || u32::try_from(fields.next()?.as_integer()?).ok();
    Some((key, Capacity { window: count()?, senders: count()? }))
}

/// Writes the entries of a map with string keys.
struct MapWriter<'a> {
    out: &'a mut Vec<u8>,
    count: u32,
}

impl MapWriter<'_> {
    fn write(out: &mut Vec<u8>, fill: impl FnOnce(&mut MapWriter<'_>)) {
        let compound = encode::begin(out);
        let mut map = MapWriter { out, count: 0 };
        fill(&mut map);
        encode::finish(map.out, compound, code::MAP8, map.count);
    }

    fn key(&mut self, name: &str) -> &mut Vec<u8> {
        self.count += 2;
        encode::string(self.out, name);
        self.out
    }

    fn number(&mut self, name: &str, value: u64) {
        encode::long(self.key(name), value as i64);
    }

    fn router(&mut self, id: &str) {
        encode::string(self.key("id"), id);
        encode::string(self.key("area"), "0");
    }

    fn entries(&mut self, name: &str, entries: &[Entry<'_>]) {
        write_list(self.key(name), entries, |out, (key, _)| encode::string(out, key));
        write_list(self.key("hints"), entries, |out, (_, hint)| encode::int(out, hint.map_or(-1, |hint| hint as i32)));
    }
}

fn write_list<T>(out: &mut Vec<u8>, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
    let compound = encode::begin(out);
    items.iter().for_each(|item| write(out, item));
    encode::finish(out, compound, code::LIST8, items.len() as u32);
}

impl Body<'_> {
    /// Returns the opcode, and the last segment of the address that the message is sent to.
    pub(super) fn kind(&self) -> (&'static str, &'static str) {
        match self {
            Body::Hello { .. } => ("HELLO", "qdhello"),
            Body::Advertisement { .. } => ("RA", "qdrouter"),
            Body::LinkStateRequest => ("LSR", "qdrouter"),
            Body::LinkState { .. } => ("LSU", "qdrouter"),
            Body::AddressRequest { .. } => ("MAR", "qdrouter.ma"),
            Body::AddressList { .. } | Body::AddressChanges { .. } => ("MAU", "qdrouter.ma"),
            Body::Capacities { .. } => ("RWCAP", "qdrouter.ma"),
        }
    }

    /// Encodes a complete message from the router `id`.
    pub(super) fn encode(&self, id: &str, instance: u64, destination: Destination<'_>) -> Vec<u8> {
        let (opcode, node) = self.kind();
        let to = match destination {
            Destination::Neighbor => format!("amqp:/_local/{node}"),
            Destination::All => format!("amqp:/_topo/0/all/{node}"),
            Destination::Router(router) => format!("amqp:/_topo/0/{router}/{node}"),
        };
        let mut out = Vec::with_capacity(256);
        encode::descriptor(&mut out, descriptor::HEADER);
        write_list(&mut out, &[Value::Boolean(false)], encode::value);
        RouterAnnotations::default().write(&[], Some(&format!("0/{id}")), &mut out);
        encode::descriptor(&mut out, descriptor::PROPERTIES);
        write_list(&mut out, &[Value::Null, Value::Null, Value::String(&to)], encode::value);
        encode::descriptor(&mut out, descriptor::APPLICATION_PROPERTIES);
        MapWriter::write(&mut out, |map| encode::string(map.key("opcode"), opcode));
        encode::descriptor(&mut out, descriptor::AMQP_VALUE);
        MapWriter::write(&mut out, |map| {
            map.router(id);
            map.number("pv", PROTOCOL_VERSION);
            map.number("instance", instance);
            map.number("ringway", 1);
            self.write_fields(id, map);
        });
        out
    }

    fn write_fields(&self, id: &str, map: &mut MapWriter<'_>) {
        match self {
            Body::Hello { seen } => write_list(map.key("seen"), seen, |out, id| encode::string(out, id)),
            Body::Advertisement { ls_seq, mobile_seq } => {
                map.number("ls_seq", *ls_seq);
                map.number("mobile_seq", *mobile_seq);
            }
            Body::LinkStateRequest => {}
            Body::LinkState { ls_seq, peers, mobile_seq } => {
                map.number("ls_seq", *ls_seq);
                mobile_seq.iter().for_each(|seq| map.number("mobile_seq", *seq));
                MapWriter::write(map.key("ls"), |state| {
                    state.router(id);
                    state.number("ls_seq", *ls_seq);
                    MapWriter::write(state.key("peers"), |costs| {
                        peers.iter().for_each(|(peer, cost)| costs.number(peer, u64::from(*cost)));
                    });
                });
            }
            Body::AddressRequest { have_seq } => map.number("have_seq", *have_seq),
            Body::AddressList { mobile_seq, exist } => {
                map.number("mobile_seq", *mobile_seq);
                map.entries("exist", exist);
            }
            Body::AddressChanges { mobile_seq, add, del } => {
                map.number("mobile_seq", *mobile_seq);
                map.entries("add", add);
                write_list(map.key("del"), del, |out, key| encode::string(out, key));
            }
            Body::Capacities { seq, is_full, entries } => {
                map.number("seq", *seq);
                encode::boolean(map.key("full"), *is_full);
                write_list(map.key("capacities"), entries, |out, (key, capacity)| {
                    let fields = [Value::String(key), Value::Uint(capacity.window), Value::Uint(capacity.senders)];
                    write_list(out, &fields, encode::value);
                });
            }
        }
    }
}
