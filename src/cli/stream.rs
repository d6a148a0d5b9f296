//! The tools' blocking byte stream, with or without TLS.

use super::connect::ConnectOptions;
use super::failure::Failure;
use crate::transport::tls::{self, Context, Profile, Settings, Usage};
use rustls::ClientConnection;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

impl ConnectOptions {
    /// Returns the TLS configuration, if the URL or any `--ssl-*` option asks for TLS.
    pub(super) fn tls(&self) -> Result<Option<Context>, Failure> {
        let files = [&self.ssl_certificate, &self.ssl_key, &self.ssl_trustfile, &self.ssl_password_file];
        let has_option =
            files.into_iter().any(Option::is_some) || self.ssl_password.is_some() || self.ssl_disable_peer_name_verify;
        if !self.bus.is_tls && !has_option {
            return Ok(None);
        }
        let password = match &self.ssl_password_file {
            Some(file) => match std::fs::read_to_string(file) {
                Ok(text) => Some(text.trim().to_owned()),
                Err(error) => return Err(Failure::new(format!("{}: {error}", file.display()))),
            },
            None => self.ssl_password.clone(),
        };
        let settings = Settings {
            ca_file: self.ssl_trustfile.clone(),
            certificate_file: self.ssl_certificate.clone(),
            key_file: self.ssl_key.clone(),
            password: password.map(Into::into),
            ..Settings::default()
        };
        let usage = Usage::Client { verify_hostname: !self.ssl_disable_peer_name_verify };
        Profile::load(&settings).and_then(|profile| Context::new(&profile, &usage)).map(Some).map_err(Failure::new)
    }
}

pub(super) struct Stream {
    pub socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Stream {
    /// Connects, and completes the TLS handshake if there is one.
    pub fn open(options: &ConnectOptions) -> Result<Stream, Failure> {
        let tls = options.tls()?.map(|context| context.connect(&options.bus.host)).transpose().map_err(Failure::new)?;
        let mut stream = Stream { socket: options.connect()?, tls: tls.map(Box::new) };
        match stream.handshake(options.timeout()?.max(Duration::from_millis(1))) {
            Ok(()) => Ok(stream),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(Failure::timeout("its TLS handshake")),
            Err(error) => Err(Failure::new(format!("{}: {}", options.bus, explained(error)))),
        }
    }

    fn handshake(&mut self, timeout: Duration) -> io::Result<()> {
        self.socket.set_nodelay(true)?;
        self.socket.set_write_timeout(Some(timeout))?;
        self.socket.set_read_timeout(Some(timeout))?;
        while let Some(tls) = self.tls.as_mut().filter(|tls| tls.is_handshaking()) {
            tls.complete_io(&mut self.socket)?;
        }
        Ok(())
    }

    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = self.tls.as_deref_mut() else { return self.socket.read(buffer) };
        match rustls::Stream::new(tls, &mut self.socket).read(buffer) {
            // Many peers omit close_notify. AMQP detects truncation itself.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
            result => result.map_err(explained),
        }
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = self.tls.as_deref_mut() else { return self.socket.write_all(bytes) };
        let mut stream = rustls::Stream::new(tls, &mut self.socket);
        stream.write_all(bytes).and_then(|()| stream.flush()).map_err(explained)
    }
}

/// Scripts written for qdmanage look for this prefix.
fn explained(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("SSL Failure: {}", tls::explain_io(&error)))
}
