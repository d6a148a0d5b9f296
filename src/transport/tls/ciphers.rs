//! OpenSSL cipher lists (`man openssl-ciphers`), applied to the suites that rustls has.

use rustls::crypto::ring::cipher_suite as ring;
use rustls::SupportedCipherSuite;

pub(super) struct Cipher {
    pub name: &'static str,
    pub key_bits: u16,
    suite: &'static SupportedCipherSuite,
}

const fn cipher(name: &'static str, key_bits: u16, suite: &'static SupportedCipherSuite) -> Cipher {
    Cipher { name, key_bits, suite }
}

static TLS13: [Cipher; 3] = [
    cipher("TLS_AES_128_GCM_SHA256", 128, &ring::TLS13_AES_128_GCM_SHA256),
    cipher("TLS_AES_256_GCM_SHA384", 256, &ring::TLS13_AES_256_GCM_SHA384),
    cipher("TLS_CHACHA20_POLY1305_SHA256", 256, &ring::TLS13_CHACHA20_POLY1305_SHA256),
];

/// In OpenSSL's order.
static TLS12: [Cipher; 6] = [
    cipher("ECDHE-ECDSA-AES256-GCM-SHA384", 256, &ring::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    cipher("ECDHE-RSA-AES256-GCM-SHA384", 256, &ring::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    cipher("ECDHE-ECDSA-CHACHA20-POLY1305", 256, &ring::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    cipher("ECDHE-RSA-CHACHA20-POLY1305", 256, &ring::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
    cipher("ECDHE-ECDSA-AES128-GCM-SHA256", 128, &ring::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    cipher("ECDHE-RSA-AES128-GCM-SHA256", 128, &ring::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
];

impl Cipher {
    pub fn of(suite: SupportedCipherSuite) -> Option<&'static Cipher> {
        TLS13.iter().chain(&TLS12).find(|cipher| *cipher.suite == suite)
    }

    /// Whether this TLS 1.2 suite has all the keywords in `A+B`. As in OpenSSL, an unknown keyword matches nothing.
    fn matches(&self, keywords: &str) -> bool {
        keywords.split('+').all(|keyword| match keyword {
            "ALL" | "DEFAULT" | "HIGH" | "TLSv1.2" | "PROFILE=SYSTEM" => true,
            "ECDH" | "ECDHE" | "EECDH" | "kECDHE" | "kEECDH" => true,
            "AES" | "AES128" | "AES256" | "CHACHA20" | "ECDSA" => self.name.contains(keyword),
            "aRSA" | "aECDSA" => self.name.contains(&keyword[1..]),
            "AESGCM" | "FIPS" => self.name.contains("GCM"),
            name => name == self.name,
        })
    }
}

/// Returns the suites that a list allows. All TLS 1.3 suites stay enabled unless the list names some.
pub(super) fn select(list: &str) -> Result<Vec<SupportedCipherSuite>, String> {
    let rules: Vec<&str> = list.split([':', ',', ' ', ';']).filter(|rule| !rule.is_empty()).collect();
    let tls12 = select_tls12(&rules)?;
    let mut tls13: Vec<_> = rules.iter().filter_map(|rule| TLS13.iter().find(|cipher| cipher.name == *rule)).collect();
    if tls13.is_empty() && tls12.is_empty() {
        return Err(format!("ciphers: '{list}' selects no supported cipher; add ECDHE+AESGCM or ECDHE+CHACHA20"));
    }
    if tls13.is_empty() {
        tls13.extend(&TLS13);
    }
    tls13.retain(|cipher| !rules.iter().any(|rule| rule.strip_prefix(['!', '-']) == Some(cipher.name)));
    Ok(tls13.iter().chain(&tls12).map(|cipher| *cipher.suite).collect())
}

fn select_tls12(rules: &[&str]) -> Result<Vec<&'static Cipher>, String> {
    let mut enabled: Vec<&Cipher> = Vec::new();
    let mut disabled: Vec<&Cipher> = TLS12.iter().collect();
    for rule in rules {
        let mut parts = rule.split('@');
        let rule = parts.next().unwrap_or_default();
        match rule.split_at_checked(1) {
            Some(("!", keywords)) => {
                enabled.retain(|cipher| !cipher.matches(keywords));
                disabled.retain(|cipher| !cipher.matches(keywords));
            }
            Some(("-", keywords)) => {
                disabled.splice(..0, enabled.extract_if(.., |cipher| cipher.matches(keywords)));
            }
            Some(("+", keywords)) => enabled.sort_by_key(|cipher| cipher.matches(keywords)),
            _ => enabled.extend(disabled.extract_if(.., |cipher| cipher.matches(rule))),
        }
        for command in parts {
            match command {
                "STRENGTH" => enabled.sort_by_key(|cipher| std::cmp::Reverse(cipher.key_bits)),
                // rustls always meets level 2.
                "SECLEVEL=0" | "SECLEVEL=1" | "SECLEVEL=2" => {}
                _ => return Err(format!("ciphers: @{command} cannot be enforced; remove it and name the ciphers")),
            }
        }
    }
    Ok(enabled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_select_what_openssl_selects() {
        for list in [
            "ECDH+AESGCM:DH+AESGCM:ECDH+AES256:RSA+AES:!aNULL:!MD5:!DSS",
            "HIGH:!aRSA:ALL",
            "ALL:-AES:AES128",
            "ALL:+AES256:!RSA:!SHA256",
            "AES128:CHACHA20:@STRENGTH",
            "DEFAULT@SECLEVEL=1",
            "nonsense,ECDHE-RSA-AES128-GCM-SHA256 EECDH+ECDSA",
        ] {
            let output = std::process::Command::new("openssl").args(["ciphers", list]).output().unwrap();
            let output = String::from_utf8(output.stdout).unwrap();
            let is_ours = |name: &&str| TLS12.iter().any(|cipher| cipher.name == *name);
            let expected: Vec<_> = output.trim().split(':').filter(is_ours).collect();
            let names = select(list).unwrap().into_iter().map(|suite| Cipher::of(suite).unwrap().name);
            assert_eq!(names.filter(is_ours).collect::<Vec<_>>(), expected, "{list}");
        }
    }
}
