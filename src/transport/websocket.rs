//! The server's side of WebSocket framing (RFC 6455), as a byte stream.
//!
//! The AMQP binding gives message boundaries no meaning. Payload is therefore passed on as it arrives, and a frame of
//! any length costs no memory. tungstenite parses and writes the frame headers.

use std::io::Cursor;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};
use tungstenite::protocol::frame::FrameHeader;

const HEADER_BYTES_MAX: usize = 14;
/// RFC 6455, section 5.5.
const CONTROL_BYTES_MAX: u64 = 125;
/// Payload is unmasked on the stack in pieces of this size.
const PIECE_BYTES: usize = 2048;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Violation {
    #[error("AMQP needs binary frames, but the peer sent text")]
    Text,
    #[error("{0}")]
    Protocol(&'static str),
}

/// The frame whose payload is arriving.
struct Frame {
    opcode: OpCode,
    /// Rotated so that its first byte applies to the next payload byte.
    mask: [u8; 4],
    remaining: u64,
}

#[derive(Default)]
pub(super) struct WebSocket {
    /// An incomplete header, or the payload of an incomplete control frame.
    partial: Vec<u8>,
    frame: Option<Frame>,
    expects_continuation: bool,
    /// The latest unanswered ping. Earlier ones need no answer (section 5.5.3).
    ping: Option<Vec<u8>>,
    is_input_closed: bool,
    violation: Option<Violation>,
    framing: Vec<u8>,
}

impl WebSocket {
    pub fn is_input_closed(&self) -> bool {
        self.is_input_closed
    }

    pub fn has_output(&self) -> bool {
        self.ping.is_some()
    }

    /// Passes the payload of binary frames to `sink`.
    pub fn receive(&mut self, mut input: &[u8], sink: &mut impl FnMut(&[u8])) -> Result<(), Violation> {
        let mut buffer = [0; PIECE_BYTES];
        while !input.is_empty() && !self.is_input_closed {
            if self.frame.is_none() {
                self.frame = self.read_header(&mut input).inspect_err(|violation| self.violation = Some(*violation))?;
            }
            let Some(frame) = &mut self.frame else { break };
            let piece = frame.unmask(&mut input, &mut buffer);
            match frame.opcode {
                OpCode::Data(_) => sink(piece),
                OpCode::Control(_) => self.partial.extend_from_slice(piece),
            }
            if let Some(complete) = self.frame.take_if(|frame| frame.remaining == 0) {
                match complete.opcode {
                    OpCode::Control(Control::Ping) => self.ping.get_or_insert_default().clone_from(&self.partial),
                    OpCode::Control(Control::Close) => self.is_input_closed = true,
                    _ => {}
                }
                self.partial.clear();
            }
        }
        Ok(())
    }

    /// Returns `None` if `input` ends inside the header.
    fn read_header(&mut self, input: &mut &[u8]) -> Result<Option<Frame>, Violation> {
        let known = self.partial.len();
        self.partial.extend_from_slice(&input[..input.len().min(HEADER_BYTES_MAX - known)]);
        let mut cursor = Cursor::new(&self.partial);
        let parsed = FrameHeader::parse(&mut cursor).map_err(|_| Violation::Protocol("unknown opcode"))?;
        let Some((header, length)) = parsed else { return Ok(None) };
        *input = &input[cursor.position() as usize - known..];
        self.partial.clear();

        let mask = header.mask.ok_or(Violation::Protocol("a client's frame is not masked"))?;
        if header.rsv1 || header.rsv2 || header.rsv3 || length > i64::MAX as u64 {
            return Err(Violation::Protocol("a reserved bit is set"));
        }
        match header.opcode {
            OpCode::Data(Data::Text) => return Err(Violation::Text),
            OpCode::Data(kind) if (kind == Data::Continue) != self.expects_continuation => {
                return Err(Violation::Protocol("fragments are out of sequence"));
            }
            OpCode::Data(_) => self.expects_continuation = !header.is_final,
            OpCode::Control(_) if !header.is_final || length > CONTROL_BYTES_MAX => {
                return Err(Violation::Protocol("a control frame is fragmented or too long"));
            }
            OpCode::Control(_) => {}
        }
        Ok(Some(Frame { opcode: header.opcode, mask, remaining: length }))
    }

    /// Returns the bytes to send before and after `length` bytes of AMQP data.
    pub fn frame(&mut self, length: usize, is_last: bool) -> (&[u8], &[u8]) {
        self.framing.clear();
        if let Some(ping) = self.ping.take() {
            self.write_header(OpCode::Control(Control::Pong), ping.len());
            self.framing.extend(ping);
        }
        if length > 0 {
            self.write_header(OpCode::Data(Data::Binary), length);
        }
        let head = self.framing.len();
        if is_last {
            let code = match self.violation {
                None => CloseCode::Normal,
                Some(Violation::Text) => CloseCode::Unsupported,
                Some(Violation::Protocol(_)) => CloseCode::Protocol,
            };
            self.write_header(OpCode::Control(Control::Close), size_of::<u16>());
            self.framing.extend(u16::from(code).to_be_bytes());
        }
        self.framing.split_at(head)
    }

    fn write_header(&mut self, opcode: OpCode, length: usize) {
        let header = FrameHeader { opcode, ..FrameHeader::default() };
        header.format(length as u64, &mut self.framing).expect("writing to a Vec cannot fail");
    }
}

impl Frame {
    /// Moves as much of this frame's payload as fits from `input` to `buffer`.
    fn unmask<'a>(&mut self, input: &mut &[u8], buffer: &'a mut [u8]) -> &'a [u8] {
        let count = self.remaining.min(input.len().min(buffer.len()) as u64) as usize;
        let piece = &mut buffer[..count];
        piece.copy_from_slice(&input[..count]);
        let (words, rest) = piece.as_chunks_mut::<4>();
        for word in words {
            *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(self.mask)).to_ne_bytes();
        }
        rest.iter_mut().zip(self.mask).for_each(|(byte, mask)| *byte ^= mask);
        self.mask.rotate_left(count % 4);
        self.remaining -= count as u64;
        *input = &input[count..];
        piece
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tungstenite::protocol::frame::Frame as Encoded;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(30), ..ProptestConfig::default() })]

        #[test]
        fn payload_survives_any_fragmentation(
            frames in vec((vec(any::<u8>(), 0..3000), any::<bool>(), any::<[u8; 4]>()), 1..6),
            read_bytes in prop_oneof![1..20usize, 1..5000usize],
        ) {
            let (mut wire, mut expected, mut kind) = (Vec::new(), Vec::new(), Data::Binary);
            for (payload, is_final, mask) in frames {
                expected.extend_from_slice(&payload);
                for mut frame in [Encoded::message(payload, OpCode::Data(kind), is_final), Encoded::ping(vec![7])] {
                    frame.header_mut().mask = Some(mask);
                    frame.format(&mut wire).unwrap();
                }
                kind = if is_final { Data::Binary } else { Data::Continue };
            }
            let (mut websocket, mut received) = (WebSocket::default(), Vec::new());
            for read in wire.chunks(read_bytes) {
                websocket.receive(read, &mut |bytes| received.extend_from_slice(bytes)).unwrap();
            }
            prop_assert_eq!(received, expected);
            prop_assert_eq!(websocket.frame(0, false).0, [0x8a, 1, 7]);
        }

        #[test]
        fn any_input_keeps_the_buffer_bounded(reads in vec(vec(0x80..=0x8au8, 0..40), 0..40)) {
            let mut websocket = WebSocket::default();
            for read in reads {
                if websocket.receive(&read, &mut |_| {}).is_err() {
                    break;
                }
                prop_assert!(websocket.partial.len() <= CONTROL_BYTES_MAX as usize);
            }
        }
    }
}
