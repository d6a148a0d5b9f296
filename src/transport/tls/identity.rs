//! Derives a user name from a verified certificate: `uidFormat` and `uidNameMappingFile`.

use super::certificate::{hex, Certificate};
use ring::digest;
use rustls::pki_types::CertificateDer;
use std::collections::HashMap;
use std::path::Path;
use x509_cert::der::oid::db::rfc4519;
use x509_cert::der::oid::ObjectIdentifier;

enum Component {
    Field(ObjectIdentifier),
    Fingerprint(&'static digest::Algorithm),
}

impl Component {
    fn from_letter(letter: char) -> Option<Component> {
        Some(match letter {
            'c' => Component::Field(rfc4519::C),
            's' => Component::Field(rfc4519::ST),
            'l' => Component::Field(rfc4519::L),
            'o' => Component::Field(rfc4519::O),
            'u' => Component::Field(rfc4519::OU),
            'n' => Component::Field(rfc4519::CN),
            '1' => Component::Fingerprint(&digest::SHA1_FOR_LEGACY_USE_ONLY),
            '2' => Component::Fingerprint(&digest::SHA256),
            '5' => Component::Fingerprint(&digest::SHA512),
            _ => return None,
        })
    }
}

pub(super) struct Naming {
    format: Vec<Component>,
    mapping: HashMap<String, String>,
}

impl Naming {
    /// As in qdrouterd, a format with an unknown letter counts as none. The configuration check warns about it.
    pub fn load(format: &str, mapping_file: Option<&Path>) -> Result<Naming, String> {
        let format = format.chars().map(Component::from_letter).collect::<Option<_>>().unwrap_or_default();
        let read = |path: &Path| {
            let parsed = super::read_file(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
            parsed.map_err(|error| format!("cannot read the name mapping {}: {error}", path.display()))
        };
        Ok(Naming { format, mapping: mapping_file.map(read).transpose()?.unwrap_or_default() })
    }

    /// Returns `None` if the certificate yields no usable name.
    pub fn user(&self, der: &CertificateDer<'_>) -> Option<String> {
        let certificate = Certificate::parse(der)?;
        let value = |component: &Component| match component {
            Component::Field(id) => certificate.subject_field(*id),
            Component::Fingerprint(algorithm) => Some(hex(digest::digest(algorithm, der).as_ref())),
        };
        let parts: Vec<String> = self.format.iter().filter_map(value).collect();
        let id = if parts.is_empty() { certificate.subject() } else { parts.join(";") };
        let user = self.mapping.get(&id).filter(|name| !name.is_empty()).cloned().unwrap_or(id);
        (!user.is_empty() && !user.contains(char::is_control)).then_some(user)
    }
}
