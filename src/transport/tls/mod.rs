//! TLS with rustls, configured in the terms of OpenSSL that an `sslProfile` uses.
//!
//! [`Settings`] name files. Loading them gives a [`Profile`]. A profile and one endpoint's [`Usage`] give a
//! [`Context`], which starts a [`Session`] for each connection. A reload replaces the context in the endpoint's
//! [`Handle`]; sessions keep the context that they started with.

mod certificate;
mod ciphers;
mod context;
mod file;
mod identity;
mod keys;
mod profile;
mod session;
mod verify;

pub(crate) use context::{Context, Handle, Usage};
pub(crate) use file::read_file;
pub(crate) use profile::{Profile, Settings};
pub(crate) use session::{explain_io, Session};

/// The first byte of every TLS connection: the content type of a handshake record.
pub(crate) const FIRST_BYTE: u8 = 0x16;

/// The reason logged for a peer that starts with any other byte where TLS is required.
pub(crate) const CLEAR_TEXT: &str = "the peer sent clear text, but the listener requires TLS";
