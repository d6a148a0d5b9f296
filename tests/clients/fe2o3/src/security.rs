//! TLS and SASL as the `AMQP_*` environment variables select them; see ../../README.md.

use super::Failure;
use fe2o3_amqp::sasl_profile::{SaslProfile, SaslScramSha1, SaslScramSha256};
use native_tls::{Certificate, Identity, TlsConnector};
use std::env::var;
use std::fs::read;

pub fn scheme() -> String {
    var("AMQP_SCHEME").unwrap_or_else(|_| "amqp".to_owned())
}

pub fn tls_connector() -> Result<tokio_native_tls::TlsConnector, Failure> {
    let mut builder = TlsConnector::builder();
    if let Ok(ca) = var("AMQP_CA") {
        builder.add_root_certificate(Certificate::from_pem(&read(ca)?)?);
    }
    if let (Ok(certificate), Ok(key)) = (var("AMQP_CERT"), var("AMQP_KEY")) {
        builder.identity(Identity::from_pkcs8(&read(certificate)?, &read(key)?)?);
    }
    Ok(builder.build()?.into())
}

pub fn sasl_profile() -> Result<SaslProfile, Failure> {
    let (username, password) = (var("AMQP_USER").unwrap_or_default(), var("AMQP_PASSWORD").unwrap_or_default());
    Ok(match var("AMQP_MECHANISM").as_deref().unwrap_or("ANONYMOUS") {
        "ANONYMOUS" => SaslProfile::Anonymous,
        "EXTERNAL" => SaslProfile::External,
        "PLAIN" => SaslProfile::Plain { username, password },
        "SCRAM-SHA-1" => SaslProfile::ScramSha1(SaslScramSha1::new(username, password)),
        "SCRAM-SHA-256" => SaslProfile::ScramSha256(SaslScramSha256::new(username, password)),
        other => return Err(format!("unknown mechanism {other}").into()),
    })
}
