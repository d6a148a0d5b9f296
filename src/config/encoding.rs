//! Decodes files as editors save them: UTF-8, UTF-16 or UTF-32, with any kind of line end.

use std::char::REPLACEMENT_CHARACTER;

/// Decodes a file. Without a byte order mark, the zero bytes of its first character give the encoding.
///
/// Invalid input becomes U+FFFD. That is harmless in a comment, and `tidy` reports it in a value.
pub(crate) fn decode(bytes: &[u8]) -> String {
    normalize(&match bytes {
        [0xff, 0xfe, 0, 0, ..] | [1..=0x7f, 0, 0, 0, ..] => utf32(bytes, u32::from_le_bytes),
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, 1..=0x7f, ..] => utf32(bytes, u32::from_be_bytes),
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units = bytes.chunks(2).map(|chunk| chunk.try_into().map_or(REPLACEMENT_CHARACTER as u16, unit));
    char::decode_utf16(units).map(|c| c.unwrap_or(REPLACEMENT_CHARACTER)).collect()
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> String {
    let decode = |chunk: &[u8]| char::from_u32(unit(chunk.try_into().ok()?));
    bytes.chunks(4).map(|chunk| decode(chunk).unwrap_or(REPLACEMENT_CHARACTER)).collect()
}

/// Converts line ends to LF. Removes a DOS end-of-file mark, and byte order marks at the start of any line, which
/// concatenated files have.
pub(super) fn normalize(text: &str) -> String {
    let lines = text.trim_end_matches('\u{1a}').split('\n').flat_map(|line| line.trim_end_matches('\r').split('\r'));
    lines.map(|line| line.trim_start_matches('\u{feff}')).collect::<Vec<_>>().join("\n")
}
