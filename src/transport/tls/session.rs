//! One TLS connection, between byte slices.

use super::ciphers::Cipher;
use super::identity::Naming;
use super::verify::path_error;
use crate::security::TlsInfo;
use crate::transport::Error;
use rustls::{CertificateError, Connection, InvalidMessage, ProtocolVersion};
use std::io::{self, BufRead, IoSlice, Write};
use std::sync::Arc;

/// What rustls holds for an idle connection: keys, state and the smallest receive buffer.
const IDLE_BYTES: usize = 8 * 1024;
/// The step in which rustls's receive buffer grows, and its largest size.
const BUFFER_STEP_BYTES: usize = 4 * 1024;
const BUFFER_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct Session {
    connection: Connection,
    naming: Arc<Naming>,
    is_input_closed: bool,
    /// Bytes received since the last decrypted record.
    undecrypted: usize,
    /// The peak of `undecrypted` in the last call. rustls shrinks its buffer only when more input arrives.
    buffered: usize,
}

impl Session {
    pub(super) fn new(mut connection: Connection, naming: Arc<Naming>) -> Session {
        // The engine bounds its output, and `flush` follows every `encrypt`.
        connection.set_buffer_limit(None);
        Session { connection, naming, is_input_closed: false, undecrypted: 0, buffered: 0 }
    }

    pub fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    pub fn is_input_closed(&self) -> bool {
        self.is_input_closed
    }

    pub fn has_output(&self) -> bool {
        self.connection.wants_write()
    }

    pub fn heap_bytes(&self) -> usize {
        let chain: usize = self.connection.peer_certificates().into_iter().flatten().map(|der| der.len()).sum();
        IDLE_BYTES + chain + self.buffered.min(BUFFER_BYTES_MAX) / BUFFER_STEP_BYTES * BUFFER_STEP_BYTES
    }

    /// Returns `None` until the handshake is complete.
    pub fn info(&self) -> Option<TlsInfo> {
        let suite = self.connection.negotiated_cipher_suite().filter(|_| !self.is_handshaking())?;
        let cipher = Cipher::of(suite)?;
        Some(TlsInfo {
            protocol: if suite.version().version == ProtocolVersion::TLSv1_3 { "TLSv1.3" } else { "TLSv1.2" },
            cipher: cipher.name,
            key_bits: cipher.key_bits,
            user: self.connection.peer_certificates().and_then(|chain| self.naming.user(chain.first()?)),
        })
    }

    /// Consumes all of `input` and passes each decrypted record to `sink`.
    pub fn receive(&mut self, mut input: &[u8], mut sink: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        self.buffered = self.undecrypted;
        // Records first: a session taken over from HTTP may hold some already.
        loop {
            let state = self.connection.process_new_packets().map_err(|error| self.failure(explain(&error)))?;
            self.is_input_closed = state.peer_has_closed();
            let mut reader = self.connection.reader();
            while let Ok(record @ [_, ..]) = reader.fill_buf() {
                let length = record.len();
                sink(record)?;
                reader.consume(length);
                self.undecrypted = 0;
            }
            if input.is_empty() || self.is_input_closed {
                return Ok(());
            }
            let count = self.connection.read_tls(&mut input).map_err(|error| self.failure(error.to_string()))?;
            self.undecrypted += count;
            self.buffered = self.buffered.max(self.undecrypted);
        }
    }

    /// Queues records for [`Self::flush`]. `is_last` adds a close_notify alert.
    pub fn encrypt(&mut self, pieces: &[IoSlice<'_>], is_last: bool) {
        if !pieces.is_empty() {
            let written = self.connection.writer().write_vectored(pieces).ok();
            debug_assert_eq!(written, Some(pieces.iter().map(|piece| piece.len()).sum()), "there is no buffer limit");
        }
        if is_last {
            self.connection.send_close_notify();
        }
    }

    pub fn flush(&mut self, output: &mut Vec<u8>) {
        while self.connection.wants_write() {
            self.connection.write_tls(output).expect("writing to a Vec cannot fail");
        }
    }

    fn failure(&self, reason: String) -> Error {
        match self.is_handshaking() {
            true => Error::Handshake(reason),
            false => Error::Record(reason),
        }
    }
}

/// Describes an error of a TLS stream.
pub(crate) fn explain_io(error: &io::Error) -> String {
    error.get_ref().and_then(|inner| inner.downcast_ref()).map_or_else(|| error.to_string(), explain)
}

/// Adds the cause or the remedy where rustls's own text gives neither.
fn explain(error: &rustls::Error) -> String {
    use rustls::Error::{InvalidCertificate, PeerIncompatible};
    // OpenSSL's wording, which scripts look for.
    const REFUSED: &str = "certificate verify failed";
    match (error, path_error(error)) {
        (InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature), _)
        | (_, Some(webpki::Error::CaUsedAsEndEntity)) => format!("{REFUSED}: it is not signed by a trusted CA"),
        (_, Some(webpki::Error::UnsupportedCertVersion)) => {
            format!("{REFUSED}: it is X.509 version 1; reissue it with an extension such as subjectAltName")
        }
        (InvalidCertificate(detail), _) => format!("{REFUSED}: {detail}"),
        (rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType), _) => "the peer's data is not TLS".into(),
        (PeerIncompatible(detail), _) => format!("no TLS version or cipher in common ({detail:?})"),
        _ => error.to_string(),
    }
}
