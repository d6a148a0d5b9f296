//! What a completed TLS handshake established about a connection.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsInfo {
    /// `TLSv1.2` or `TLSv1.3`.
    pub protocol: &'static str,
    /// The cipher suite, as OpenSSL names it.
    pub cipher: &'static str,
    /// The length of the symmetric key.
    pub key_bits: u16,
    /// The identity in the peer's verified certificate, after `uidFormat` and name mapping.
    pub user: Option<String>,
}
