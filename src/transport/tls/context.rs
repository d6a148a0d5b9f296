//! The rustls configuration of one listener or connector.

use super::identity::Naming;
use super::verify::{ClientVerifier, ServerVerifier, Trust};
use super::{Profile, Session};
use rustls::pki_types::ServerName;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};

const NO_VERSION: &str = "the sslProfile allows no supported TLS version";
const NO_CIPHER: &str = "none of the ciphers can be used with the allowed protocols";

/// How an endpoint uses its profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    Server {
        /// Clear text is refused.
        is_required: bool,
        requires_certificate: bool,
        /// Replaces the profile's CAs for client certificates.
        trusted_file: Option<PathBuf>,
    },
    Client {
        verify_hostname: bool,
    },
}

#[derive(Clone)]
enum Config {
    Server(Arc<ServerConfig>),
    Client(Arc<ClientConfig>),
    /// The profile allows only obsolete versions, which `--allow-unsupported` lets pass. Every handshake fails.
    Disabled,
}

/// Session resumption is off, so that every connection is verified against the current CAs and time.
#[derive(Clone)]
pub(crate) struct Context {
    config: Config,
    naming: Arc<Naming>,
}

impl Context {
    /// May read CA files.
    pub fn new(profile: &Profile, usage: &Usage) -> Result<Context, String> {
        let config = match usage {
            _ if profile.versions.is_empty() => Config::Disabled,
            Usage::Client { verify_hostname } => Config::Client(Arc::new(client(profile, *verify_hostname)?)),
            Usage::Server { requires_certificate, trusted_file, .. } => {
                let trust = trusted_file.as_deref().map(Trust::read).transpose()?.or_else(|| profile.trust.clone());
                let trust = requires_certificate.then(|| trust.ok_or("caCertFile is needed to verify clients"));
                Config::Server(Arc::new(server(profile, trust.transpose()?)?))
            }
        };
        Ok(Context { config, naming: profile.naming.clone() })
    }

    pub fn server_config(&self) -> Result<Arc<ServerConfig>, String> {
        match &self.config {
            Config::Server(config) => Ok(config.clone()),
            _ => Err(NO_VERSION.to_owned()),
        }
    }

    pub fn client_config(&self) -> Result<Arc<ClientConfig>, String> {
        match &self.config {
            Config::Client(config) => Ok(config.clone()),
            _ => Err(NO_VERSION.to_owned()),
        }
    }

    pub fn accept(&self) -> Result<Session, String> {
        Ok(self.session(ServerConnection::new(self.server_config()?).map_err(|error| error.to_string())?))
    }

    /// Starts a client's handshake. `host` is sent as SNI unless it is an IP address.
    pub fn connect(&self, host: &str) -> Result<ClientConnection, String> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(|_| format!("'{host}' is not a valid host name"))?;
        ClientConnection::new(self.client_config()?, name).map_err(|error| error.to_string())
    }

    /// Wraps a connection that was started from this context.
    pub fn session(&self, connection: impl Into<rustls::Connection>) -> Session {
        Session::new(connection.into(), self.naming.clone())
    }
}

fn server(profile: &Profile, client_trust: Option<Arc<Trust>>) -> Result<ServerConfig, String> {
    let credentials = profile.credentials.clone().ok_or("a listener needs certFile and privateKeyFile")?;
    let builder = ServerConfig::builder_with_provider(profile.provider.clone());
    let builder = builder.with_protocol_versions(&profile.versions).map_err(|_| NO_CIPHER)?;
    let builder = match client_trust {
        Some(trust) => {
            let standard = WebPkiClientVerifier::builder_with_provider(trust.roots.clone(), profile.provider.clone());
            let standard = standard.build().map_err(|error| error.to_string())?;
            builder.with_client_cert_verifier(Arc::new(ClientVerifier { trust, standard }))
        }
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(credentials)));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client(profile: &Profile, verify_hostname: bool) -> Result<ClientConfig, String> {
    let trust = profile.trust.clone().map_or_else(Trust::system, Ok)?;
    let algorithms = profile.provider.signature_verification_algorithms;
    let builder = ClientConfig::builder_with_provider(profile.provider.clone())
        .with_protocol_versions(&profile.versions)
        .map_err(|_| NO_CIPHER)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier { trust, verify_hostname, algorithms }));
    let mut config = match profile.credentials.clone() {
        Some(credentials) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(credentials))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = rustls::client::Resumption::disabled();
    Ok(config)
}

/// An endpoint's current context. The lock is taken once per handshake, and held only to copy or swap two pointers.
pub(crate) struct Handle {
    pub usage: Usage,
    current: RwLock<Context>,
}

impl Handle {
    pub fn new(profile: &Profile, usage: Usage) -> Result<Arc<Handle>, String> {
        Ok(Arc::new(Handle { current: RwLock::new(Context::new(profile, &usage)?), usage }))
    }

    pub fn allows_clear_text(&self) -> bool {
        matches!(self.usage, Usage::Server { is_required: false, .. })
    }

    pub fn current(&self) -> Context {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn replace(&self, mut context: Context) {
        std::mem::swap(&mut *self.current.write().unwrap_or_else(PoisonError::into_inner), &mut context);
    }
}
