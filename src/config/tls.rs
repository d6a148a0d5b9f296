//! Checks the TLS settings that need no file to be read.

use super::check::Checked;
use super::problem::Report;
use super::schema::Unserved;
use super::value::Value;

const SUPPORTED: [&str; 2] = ["TLSv1.2", "TLSv1.3"];
const OBSOLETE: [&str; 6] = ["SSLv2", "SSLv23", "SSLv3", "TLSv1", "TLSv1.0", "TLSv1.1"];

const OBSOLETE_ONLY: Unserved = Unserved {
    feature: "TLS before 1.2; allow TLSv1.2 or TLSv1.3",
    instead: "every handshake with this profile is refused",
    closes: false,
};

fn names(protocols: &str) -> impl Iterator<Item = &str> {
    protocols.split([' ', ',', ';']).filter(|name| !name.is_empty())
}

/// Returns the supported versions in an `sslProfile`'s `protocols`.
pub(crate) fn tls_versions(protocols: &str) -> Vec<&'static str> {
    SUPPORTED.into_iter().filter(|version| names(protocols).any(|name| name == *version)).collect()
}

pub(super) fn check(section: &Checked, report: &mut Report) {
    match section.entity.name {
        "sslProfile" => profile(section, report),
        "listener" => listener(section, report),
        _ => {}
    }
}

fn profile(section: &Checked, report: &mut Report) {
    if let Some(protocols) = section.stated_text("protocols").filter(|text| !text.is_empty()) {
        if let Some(name) = names(protocols).find(|name| !SUPPORTED.contains(name) && !OBSOLETE.contains(name)) {
            section.error("protocols", format!("protocols: expected TLSv1.2 or TLSv1.3, found '{name}'"), report);
        } else if tls_versions(protocols).is_empty() {
            report.unserved(section.line("protocols"), &format!("sslProfile: protocols: {protocols}"), &OBSOLETE_ONLY);
        } else if names(protocols).any(|name| OBSOLETE.contains(&name)) {
            section.warning("protocols", "protocols: versions before TLSv1.2 are not offered", report);
        }
    }
    let format = section.stated_text("uidFormat").unwrap_or_default();
    if let Some(letter) = format.chars().find(|letter| !"csloun125".contains(*letter)) {
        let text = format!("uidFormat: '{letter}' is none of c s l o u n 1 2 5, so users are named by their subject");
        section.warning("uidFormat", text, report);
    }
}

fn listener(section: &Checked, report: &mut Report) {
    for name in ["requireSsl", "requireEncryption", "trustedCertsFile"] {
        let is_set = section.stated(name) == Some(&Value::Boolean(true)) || section.stated_text(name).is_some();
        if is_set && section.stated_text("sslProfile").is_none_or(str::is_empty) {
            section.error(name, format!("{name}: needs an sslProfile"), report);
        }
    }
    let Some(Value::List(origins)) = section.stated("allowedOrigins") else { return };
    for origin in origins.iter().filter(|origin| *origin != "*") {
        if origin.split_once("://").is_none_or(|(_, host)| host.is_empty() || host.contains(['/', '*', ' '])) {
            let text = format!("allowedOrigins: expected scheme://host[:port] or *, found '{origin}'");
            section.error("allowedOrigins", text, report);
        }
    }
}
