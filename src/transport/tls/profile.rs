//! Loads the files of an `sslProfile`, or of a tool's `--ssl-*` options.

use super::certificate::{self, Certificate};
use super::identity::Naming;
use super::verify::Trust;
use super::{ciphers, keys};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::SupportedProtocolVersion;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

#[derive(Default)]
pub(crate) struct Settings {
    pub ca_file: Option<PathBuf>,
    pub certificate_file: Option<PathBuf>,
    /// Defaults to the certificate's file.
    pub key_file: Option<PathBuf>,
    pub password: Option<Zeroizing<String>>,
    pub ciphers: Option<String>,
    /// Versions such as `TLSv1.2`. `None` allows all supported ones.
    pub protocols: Option<Vec<&'static str>>,
    pub uid_format: String,
    pub name_mapping_file: Option<PathBuf>,
}

pub(crate) struct Profile {
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) credentials: Option<Arc<CertifiedKey>>,
    pub(super) trust: Option<Arc<Trust>>,
    pub(super) naming: Arc<Naming>,
    /// When the first certificate of the own chain expires, in seconds since 1970.
    pub certificate_expiry: Option<u64>,
    /// When the first of the trusted certificates expires.
    pub ca_expiry: Option<u64>,
}

impl Profile {
    /// Reads and validates every file. Blocks.
    pub fn load(settings: &Settings) -> Result<Profile, String> {
        let cipher_suites = ciphers::select(settings.ciphers.as_deref().unwrap_or("DEFAULT"))?;
        let is_allowed = |name| settings.protocols.as_ref().is_none_or(|names| names.contains(&name));
        let versions = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
        let credentials = match (&settings.certificate_file, &settings.key_file) {
            (Some(chain), key) => {
                let password = settings.password.as_ref().map(|password| password.as_str());
                Some(Arc::new(credentials(chain, key.as_ref().unwrap_or(chain), password)?))
            }
            (None, Some(_)) => return Err("a private key is given without its certificate".to_owned()),
            (None, None) => None,
        };
        let trust = settings.ca_file.as_deref().map(Trust::read).transpose()?;
        #[allow(deprecated, reason = "ring lacks post-quantum key exchange, which docs/tls.md lists as a limit")]
        let defaults = rustls::crypto::ring::default_provider();
        Ok(Profile {
            provider: Arc::new(CryptoProvider { cipher_suites, ..defaults }),
            versions: versions.filter_map(|(name, version)| is_allowed(name).then_some(version)).collect(),
            certificate_expiry: credentials.as_ref().and_then(|credentials| first_expiry(&credentials.cert)),
            ca_expiry: trust.as_ref().and_then(|trust| first_expiry(trust.certificates())),
            credentials,
            trust,
            naming: Arc::new(Naming::load(&settings.uid_format, settings.name_mapping_file.as_deref())?),
        })
    }
}

fn credentials(chain_file: &Path, key_file: &Path, password: Option<&str>) -> Result<CertifiedKey, String> {
    let (chain_name, key_name) = (chain_file.display(), key_file.display());
    let chain = certificate::read(chain_file)?;
    let key = keys::read(key_file, password).map_err(|error| format!("cannot load the key {key_name}: {error}"))?;
    // Not `CertifiedKey::keys_match`, which rejects the X.509 version 1 certificates that OpenSSL peers accept.
    let leaf = chain.first().and_then(Certificate::parse).ok_or_else(|| format!("{chain_name} is not valid X.509"))?;
    if leaf.public_key().as_deref() != key.public_key().as_deref() {
        return Err(format!("the key {key_name} does not match the first certificate in {chain_name}"));
    }
    Ok(CertifiedKey::new(chain, key))
}

fn first_expiry(certificates: &[CertificateDer<'_>]) -> Option<u64> {
    certificates.iter().filter_map(Certificate::parse).map(|certificate| *certificate.validity().end()).min()
}
