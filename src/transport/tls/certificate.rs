//! Reads certificate files, and the fields of a certificate that rustls does not expose.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateDer;
use std::ops::RangeInclusive;
use std::path::Path;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::BmpString;
use x509_cert::der::oid::db::{rfc3280, rfc4519};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::TbsCertificate;

/// Subject attributes, as OpenSSL spells them.
const ATTRIBUTES: [(ObjectIdentifier, &str); 18] = [
    (rfc4519::CN, "CN"),
    (rfc4519::C, "C"),
    (rfc4519::ST, "ST"),
    (rfc4519::L, "L"),
    (rfc4519::O, "O"),
    (rfc4519::OU, "OU"),
    (rfc4519::DC, "DC"),
    (rfc4519::UID, "UID"),
    (rfc4519::SN, "SN"),
    (rfc4519::GIVEN_NAME, "GN"),
    (rfc4519::STREET, "street"),
    (rfc4519::TITLE, "title"),
    (rfc4519::POSTAL_CODE, "postalCode"),
    (rfc4519::SERIAL_NUMBER, "serialNumber"),
    (rfc4519::DESCRIPTION, "description"),
    (rfc4519::DN_QUALIFIER, "dnQualifier"),
    (rfc4519::BUSINESS_CATEGORY, "businessCategory"),
    (rfc3280::EMAIL_ADDRESS, "emailAddress"),
];

/// Reads at least one certificate from a PEM file, or from a directory prepared with `openssl rehash`.
pub(super) fn read(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut certificates = Vec::new();
    let fail = |error: &dyn std::fmt::Display| format!("cannot read certificates from {}: {error}", path.display());
    if path.is_dir() {
        for entry in path.read_dir().map_err(|error| fail(&error))? {
            let file = entry.map_err(|error| fail(&error))?.path();
            // OpenSSL trusts only the entries named HASH.N.
            let is_hashed =
                file.file_name().and_then(|name| name.to_str()?.split_once('.')).is_some_and(|(hash, n)| {
                    hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && n.parse::<u32>().is_ok()
                });
            if is_hashed && file.is_file() {
                certificates.extend(read(&file)?);
            }
        }
    } else {
        let bytes = super::read_file(path).map_err(|error| fail(&error))?;
        let parsed: Result<_, _> = CertificateDer::pem_slice_iter(&bytes).collect();
        certificates = parsed.map_err(|_| fail(&"the PEM data is damaged or incomplete"))?;
    }
    if certificates.is_empty() {
        return Err(fail(&"no PEM certificate found"));
    }
    Ok(certificates)
}

pub(super) struct Certificate(TbsCertificate);

impl Certificate {
    pub fn parse(der: &CertificateDer<'_>) -> Option<Certificate> {
        Some(Certificate(x509_cert::Certificate::from_der(der).ok()?.tbs_certificate))
    }

    /// In seconds since 1970.
    pub fn validity(&self) -> RangeInclusive<u64> {
        let validity = &self.0.validity;
        validity.not_before.to_unix_duration().as_secs()..=validity.not_after.to_unix_duration().as_secs()
    }

    /// Returns the encoded SubjectPublicKeyInfo.
    pub fn public_key(&self) -> Option<Vec<u8>> {
        self.0.subject_public_key_info.to_der().ok()
    }

    pub fn has_extension(&self, id: ObjectIdentifier) -> bool {
        self.0.extensions.iter().flatten().any(|extension| extension.extn_id == id)
    }

    /// Returns the subject's first attribute of a type.
    pub fn subject_field(&self, id: ObjectIdentifier) -> Option<String> {
        text(self.0.subject.0.iter().flat_map(|name| name.0.iter()).find(|attribute| attribute.oid == id)?)
    }

    /// Formats the subject as `openssl x509 -nameopt RFC2253` does, because existing policies name users that way.
    pub fn subject(&self) -> String {
        let names = self.0.subject.0.iter().rev();
        let names = names.map(|name| name.0.iter().rev().map(format_attribute).collect::<Vec<_>>().join("+"));
        names.collect::<Vec<_>>().join(",")
    }
}

fn text(attribute: &AttributeTypeAndValue) -> Option<String> {
    let bytes = attribute.value.value();
    match attribute.value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => Some(BmpString::from_ucs2(bytes).ok()?.to_string()),
        _ => None,
    }
}

fn format_attribute(attribute: &AttributeTypeAndValue) -> String {
    let known = ATTRIBUTES.iter().find(|(id, _)| *id == attribute.oid);
    let (Some((_, name)), Some(value)) = (known, text(attribute)) else {
        return format!("{}=#{}", attribute.oid, hex(&attribute.value.to_der().unwrap_or_default()).to_uppercase());
    };
    let mut formatted = format!("{name}=");
    for (index, byte) in value.bytes().enumerate() {
        let is_special = b",+\"\\<>;".contains(&byte)
            || index == 0 && b"# ".contains(&byte)
            || index + 1 == value.len() && byte == b' ';
        match byte {
            _ if is_special => formatted.extend(['\\', char::from(byte)]),
            b' '..=b'~' => formatted.push(char::from(byte)),
            _ => formatted.push_str(&format!("\\{byte:02X}")),
        }
    }
    formatted
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
