//! The requests and replies of address lookup and of link-route proxies.

use crate::wire::message::Sections;
use crate::wire::value::{code, List, Map, Reader, Value};
use crate::wire::{descriptor, encode};

/// The application properties of every lookup request.
pub(super) const LOOKUP: [Value<'static>; 4] =
    [Value::String("version"), Value::Uint(1), Value::String("opcode"), Value::Uint(1)];
pub(super) const STATUS_OK: u32 = 0;
pub(super) const STATUS_NOT_FOUND: u32 = 3;

/// A map is given as keys and values in turn.
pub(super) enum Body<'a> {
    List(&'a [Value<'a>]),
    Map(&'a [Value<'a>]),
}

/// `application` holds the application properties' keys and values in turn.
pub(super) fn write(
    to: &str,
    reply_to: Option<&str>,
    correlation_id: Value<'_>,
    application: &[Value<'_>],
    body: &Body<'_>,
) -> Vec<u8> {
    let mut out = Vec::new();
    let mut section = |section, constructor, values: &[Value<'_>]| {
        encode::descriptor(&mut out, section);
        let compound = encode::begin(&mut out);
        values.iter().for_each(|value| encode::value(&mut out, value));
        encode::finish(&mut out, compound, constructor, values.len() as u32);
    };
    let reply_to = reply_to.map_or(Value::Null, Value::String);
    section(descriptor::HEADER, code::LIST8, &[Value::Boolean(false)]);
    section(
        descriptor::PROPERTIES,
        code::LIST8,
        &[Value::Null, Value::Null, Value::String(to), Value::Null, reply_to, correlation_id],
    );
    section(descriptor::APPLICATION_PROPERTIES, code::MAP8, application);
    match body {
        Body::List(values) => section(descriptor::AMQP_VALUE, code::LIST8, values),
        Body::Map(values) => section(descriptor::AMQP_VALUE, code::MAP8, values),
    }
    out
}

/// A section that is missing or malformed reads as empty.
#[derive(Default)]
pub(super) struct Message<'a> {
    properties: List<'a>,
    pub application: Map<'a>,
    body: List<'a>,
}

impl<'a> Message<'a> {
    pub fn read(bytes: &'a [u8]) -> Message<'a> {
        let mut message = Message::default();
        for section in Sections::new(bytes).map_while(Result::ok) {
            match (section.code, Reader::new(bytes.get(section.value.start..).unwrap_or_default()).value()) {
                (descriptor::PROPERTIES, Ok(Value::List(list))) => message.properties = list,
                (descriptor::APPLICATION_PROPERTIES, Ok(Value::Map(map))) => message.application = map,
                (descriptor::AMQP_VALUE, Ok(Value::List(list))) => message.body = list,
                _ => {}
            }
        }
        message
    }

    pub fn reply_to(&self) -> Option<&'a str> {
        self.properties.iter().nth(4)?.ok()?.as_text()
    }

    pub fn correlation_id(&self) -> Option<Value<'a>> {
        self.properties.iter().nth(5)?.ok()
    }

    /// An application property.
    pub fn number(&self, name: &str) -> Option<u32> {
        self.application.get(name)?.as_integer()?.try_into().ok()
    }

    /// An element of a list body.
    pub fn element(&self, index: usize) -> Option<Value<'a>> {
        self.body.iter().nth(index)?.ok()
    }
}
