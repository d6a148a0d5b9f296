//! Verifies peers with rustls's path validation, plus three behaviours that OpenSSL deployments rely on.
//!
//! - The host name check can be turned off. The chain is still verified.
//! - A certificate without a subjectAltName is matched by its common name (RFC 6125, section 6.4.4).
//! - A peer may present a CA certificate that is itself trusted, as `openssl req -x509` makes one.

use super::certificate::{self, Certificate};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use std::path::Path;
use std::sync::Arc;
use x509_cert::der::oid::db::{rfc4519, rfc5280};

/// A set of trusted certificates.
#[derive(Debug)]
pub(super) struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    pub roots: Arc<RootCertStore>,
}

impl Trust {
    pub fn read(path: &Path) -> Result<Arc<Trust>, String> {
        let certificates = certificate::read(path)?;
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone()).map_err(|_| format!("{} holds an invalid certificate", path.display()))?;
        }
        Ok(Arc::new(Trust { certificates, roots: Arc::new(roots) }))
    }

    /// Loads the operating system's CAs, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub fn system() -> Result<Arc<Trust>, String> {
        let certificates = rustls_native_certs::load_native_certs().certs;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        if roots.is_empty() {
            return Err("no CA file is given and the system has no CA certificates".to_owned());
        }
        Ok(Arc::new(Trust { certificates, roots: Arc::new(roots) }))
    }

    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Overrules the one error that a directly trusted CA certificate causes.
    fn accept_if_trusted(&self, leaf: &CertificateDer<'_>, now: UnixTime, error: Error) -> Result<(), Error> {
        let is_trusted = matches!(path_error(&error), Some(webpki::Error::CaUsedAsEndEntity))
            && self.certificates.contains(leaf)
            && Certificate::parse(leaf).is_some_and(|leaf| leaf.validity().contains(&now.as_secs()));
        is_trusted.then_some(()).ok_or(error)
    }
}

/// Returns a path validation error for which rustls has no variant of its own.
pub(super) fn path_error(error: &Error) -> Option<&webpki::Error> {
    match error {
        Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
        _ => None,
    }
}

#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub trust: Arc<Trust>,
    pub verify_hostname: bool,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    fn has_common_name(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> bool {
        // Path validation applies name constraints to alternative names only.
        let is_constrained = self.trust.roots.roots.iter().any(|root| root.name_constraints.is_some())
            || issuers.iter().any(|issuer| {
                Certificate::parse(issuer).is_none_or(|issuer| issuer.has_extension(rfc5280::ID_CE_NAME_CONSTRAINTS))
            });
        let leaf = Certificate::parse(leaf).filter(|leaf| !leaf.has_extension(rfc5280::ID_CE_SUBJECT_ALT_NAME));
        let name = leaf.and_then(|leaf| leaf.subject_field(rfc4519::CN));
        !is_constrained && name.is_some_and(|name| name_matches(&name, host))
    }
}

fn name_matches(pattern: &str, host: &ServerName<'_>) -> bool {
    match (pattern.strip_prefix("*."), host) {
        (Some(domain), ServerName::DnsName(host)) if domain.contains('.') => {
            host.as_ref().split_once('.').is_some_and(|(_, parent)| parent.eq_ignore_ascii_case(domain))
        }
        _ => pattern.eq_ignore_ascii_case(&host.to_str()),
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.trust.roots, issuers, now, self.algorithms.all)
            .or_else(|error| self.trust.accept_if_trusted(leaf, now, error))?;
        if self.verify_hostname && !self.has_common_name(leaf, issuers, host) {
            verify_server_name(&parsed, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

type Verdict = Result<HandshakeSignatureValid, Error>;

/// Requires a client certificate.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub trust: Arc<Trust>,
    pub standard: Arc<dyn ClientCertVerifier>,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.standard.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Err(error) = self.standard.verify_client_cert(leaf, issuers, now) {
            self.trust.accept_if_trusted(leaf, now, error)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        self.standard.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        self.standard.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_covers_one_label_of_a_dns_name() {
        let matches = |pattern, host: &'static str| name_matches(pattern, &host.try_into().unwrap());
        assert!(matches("*.example.test", "A.Example.test"));
        assert!(matches("127.0.0.1", "127.0.0.1"));
        assert!(!matches("*.example.test", "a.b.example.test"));
        assert!(!matches("*.example.test", "example.test"));
        assert!(!matches("*.test", "example.test"));
        assert!(!matches("*.0.0.1", "127.0.0.1"));
    }
}
