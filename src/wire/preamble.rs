//! The sections in front of the bare message (section 3.2): header, delivery annotations and message annotations.
//!
//! They are all that a router changes. Consecutive messages usually have the same preamble, so a batch is parsed and
//! rewritten once and then compared byte for byte.

use super::annotations::Place;
use super::descriptor;
use super::message::{Encoded, Sections, Span};
use super::value::{code, Reader, Value};
use crate::payload::Payload;

/// The priority of a message without one (section 3.2.1).
pub(crate) const DEFAULT_PRIORITY: u8 = 4;

#[derive(Clone, Copy)]
pub(crate) struct Preamble<'a> {
    pub bytes: &'a [u8],
    place: Place,
}

fn end(place: Place) -> usize {
    place.section.map_or(place.at, |section| section.span.end)
}

impl<'a> Preamble<'a> {
    /// Returns the preamble of a complete message, or `None` if it is malformed.
    #[inline]
    pub fn of(message: &'a [u8]) -> Option<Preamble<'a>> {
        let place = Place::find(message, true).ok()?;
        Some(Preamble { bytes: message.get(..end(place))?, place })
    }

    /// Like [`Preamble::of`], for a message in pieces. Copies to `scratch` if the preamble spans several.
    pub fn gather(message: &'a Payload, complete: bool, scratch: &'a mut Vec<u8>) -> Option<Preamble<'a>> {
        let place = Place::find(message, complete).ok()?;
        let encoded = Encoded::in_message(message, Span { start: 0, end: end(place) });
        if encoded.contiguous().is_none() {
            scratch.resize(end(place), 0);
        }
        Some(Preamble { bytes: encoded.bytes(scratch).ok()?, place })
    }

    /// The preamble of a message that starts with its bare part.
    pub fn empty() -> Preamble<'a> {
        Preamble { bytes: &[], place: Place::default() }
    }

    /// Returns the sections in front of the message annotations.
    pub fn leading_sections(&self) -> &'a [u8] {
        &self.bytes[..self.place.at]
    }

    /// Returns the encoded map of message annotations.
    pub fn annotations(&self) -> Option<&'a [u8]> {
        self.place.section.map(|section| &self.bytes[section.value.start..])
    }

    pub fn priority(&self) -> Option<u8> {
        let header = Sections::new(self.bytes).next()?.ok().filter(|section| section.code == descriptor::HEADER)?;
        let Value::List(fields) = Reader::new(&self.bytes[header.value.start..]).value().ok()? else { return None };
        u8::try_from(fields.iter().nth(1)?.ok()?.as_integer()?).ok()
    }
}

/// Whether `message` certainly has exactly this preamble.
#[inline(always)]
pub(crate) fn has_preamble(message: &[u8], preamble: &[u8]) -> bool {
    let bare = if preamble.is_empty() { Some(message) } else { message.strip_prefix(preamble) };
    matches!(bare, Some([code::DESCRIBED, code::SMALL_ULONG, 0x73..=0x78, ..]))
}
