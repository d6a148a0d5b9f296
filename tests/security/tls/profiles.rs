//! The attributes of an `sslProfile`.

use super::*;
use crate::support::pki::LOCALHOST;

/// Returns the error with which the router refuses to start.
fn refusal(pki: &Pki, sections: &str, flags: &str) -> String {
    pki.write("router.conf", sections);
    output(pki.command("timeout", "60").arg(program()).args(["-c", "router.conf"]).args(flags.split_whitespace()))
        .unwrap_err()
}

#[test]
fn every_key_format_loads() {
    let pki = Pki::new();
    let rsa = ["pkey", "rsa -traditional", "rsa -traditional -aes256", "rsa -traditional -des3"];
    let ec = ["ec", "ec -aes128", "ec -aes192", "pkcs8 -topk8 -v2 des3 -v2prf hmacWithSHA1"];
    let p384 = "EC -pkeyopt ec_paramgen_curve:P-384";
    for (algorithm, formats) in [("RSA", &rsa[..]), (p384, &ec), ("ED25519", &["pkcs8 -topk8 -v2 aes256"])] {
        pki.openssl(&format!("genpkey -algorithm {algorithm} -out server.key"));
        pki.issue("server", "ca", "/CN=server", LOCALHOST, 30);
        pki.write("plain.key", &pki.read("server.key"));
        for format in formats {
            let key = pki.openssl(&format!("{format} -in plain.key -passout pass:sesame"));
            pki.write("server.key", &format!("Bag Attributes\n{}{key}", pki.read("server.pem")).replace('\n', "\r\n"));
            Server::start(&pki, "password: sesame", "").s_client("").expect(format);
        }
    }
}

#[test]
fn every_password_form_works_and_stays_secret() {
    let pki = Pki::new();
    // Any variable that the router inherits will do.
    let secret = std::env::var("PATH").unwrap();
    pki.write("plain.key", &pki.read("server.key"));
    pki.write("password", "env:sesame\nsecond line\n");
    for (source, setting) in [
        ("env:PATH", "password: env:PATH".to_owned()),
        ("file:password", "password: pass:env:sesame".to_owned()),
        ("file:password", "password: literal:env:sesame".to_owned()),
        ("file:password", format!("password: file:{}", pki.path("password"))),
        ("file:password", format!("passwordFile: {}", pki.path("password"))),
    ] {
        pki.openssl(&format!("pkcs8 -topk8 -in plain.key -out server.key -passout {source}"));
        let server = Server::start(&pki, &setting, "");
        server.s_client("").expect(&setting);
        let shown = manage(&server.router, "query --type sslProfile").unwrap() + &server.router.log();
        assert!(!shown.contains("sesame") && !shown.contains(&secret), "{shown}");
    }
}

#[test]
fn an_unusable_profile_stops_the_start_with_the_remedy() {
    let pki = Pki::new();
    let sections = |profile| pki.profile("server", profile) + &listener(free_port(), "");
    let refused = |profile, reason| assert_contains(&refusal(&pki, &sections(profile), "--allow-unsupported"), reason);
    assert_contains(&refusal(&pki, &sections("protocols: TLSv1 TLSv1.1"), ""), "allow TLSv1.2 or TLSv1.3");
    refused("protocols: TLS1.3", "expected TLSv1.2 or TLSv1.3");
    refused("ciphers: RC4-SHA", "add ECDHE+AESGCM");
    refused("ciphers: HIGH:@SECLEVEL=4", "cannot be enforced");
    refused("uidNameMappingFile: missing.json", "missing.json");
    pki.openssl("pkcs8 -topk8 -in client.key -out server.key -passout pass:sesame");
    refused("", "no password is given");
    refused("password: wrong", "does not decrypt");
    refused("password: sesame", "does not match the first certificate");
    pki.openssl("dsaparam -genkey -out server.key 1024");
    refused("", "use RSA (2048 to 4096 bits)");
    let unprotected = "listener {\nhost: 127.0.0.1\nport: 0\nrequireSsl: yes\n}\n";
    assert_contains(&refusal(&pki, unprotected, "--allow-unsupported"), "needs an sslProfile");
}

#[test]
fn a_profile_with_obsolete_versions_only_serves_nobody() {
    let (pki, port) = (Pki::new(), free_port());
    let sections = pki.profile("server", "protocols: TLSv1") + &listener(port, "requireSsl: yes");
    let server = Server { router: Router::start_as("", &sections, &["--allow-unsupported"]), port, pki: &pki };
    server.connect("").unwrap_err();
    server.connect(TRUST).unwrap_err();
    server.expect_log("allows no supported TLS version");
}

#[test]
fn protocols_and_ciphers_limit_the_handshake() {
    let pki = Pki::new();
    let server = Server::start(&pki, "protocols: TLSv1.1 TLSv1.2\nciphers: ECDHE:!AES", "");
    let row = server.connect(TRUST).unwrap();
    assert_eq!([&row["sslProto"], &row["sslCipher"]], ["TLSv1.2", "ECDHE-ECDSA-CHACHA20-POLY1305"]);
    assert_eq!(row["sslSsf"], 256);
    server.expect_log("encrypted=TLSv1.2");
    for options in ["-tls1_3", "-tls1_1 -cipher ALL:@SECLEVEL=0", "-cipher AESGCM"] {
        server.s_client(options).expect_err(options);
    }
    let server = Server::start(&pki, "protocols: TLSv1.3\nciphers: TLS_AES_256_GCM_SHA384", "");
    assert_eq!(server.connect(TRUST).unwrap()["sslCipher"], "TLS_AES_256_GCM_SHA384");
    server.s_client("-tls1_2").unwrap_err();
}

#[test]
fn chains_are_sent_and_verified() {
    let pki = Pki::new();
    pki.issue("issuer", "ca", "/CN=issuer", "basicConstraints=CA:TRUE", 30);
    pki.issue("server", "issuer", "/CN=server", LOCALHOST, 30);
    pki.write("server.pem", &(pki.read("server.pem") + &pki.read("issuer.pem")));
    assert_eq!(Server::start(&pki, "", MUTUAL).connect(&as_identity("server")).unwrap()["user"], "CN=server");
}

#[test]
fn a_trusted_self_signed_certificate_serves_both_sides() {
    let pki = Pki::new();
    pki.self_signed("server", "/CN=localhost");
    pki.self_signed("twin", "/CN=localhost");
    pki.write("ca.pem", &pki.read("server.pem"));
    let server = Server::start(&pki, "", MUTUAL);
    assert_eq!(server.connect(&as_identity("server")).unwrap()["user"], "CN=localhost");
    server.connect(&as_identity("twin")).unwrap_err();
    assert_contains(&server.connect("--ssl-trustfile twin.pem").unwrap_err(), "not signed by a trusted CA");
}

#[test]
fn users_are_named_by_subject_format_or_mapping() {
    let pki = Pki::new();
    pki.issue("client", "ca", "/C=CH/ST=ZH/L=Zürich/O=a,b/CN=#1/emailAddress=a@example.test", LOCALHOST, 30);
    let shown = |option: &str| {
        let line = pki.openssl(&format!("x509 -in client.pem -noout {option}"));
        line.trim().split_once('=').unwrap().1.to_owned()
    };
    let fingerprint = shown("-fingerprint -sha256").replace(':', "").to_lowercase();
    pki.write("names.json", &format!(r#"{{"{fingerprint}": "billing"}}"#));
    for (profile, user) in [
        (String::new(), shown("-subject -nameopt RFC2253")),
        ("uidFormat: nulosc2".to_owned(), format!("#1;Zürich;a,b;ZH;CH;{fingerprint}")),
        (format!("uidFormat: 2\nuidNameMappingFile: {}", pki.path("names.json")), "billing".to_owned()),
    ] {
        assert_eq!(Server::start(&pki, &profile, MUTUAL).connect(&as_identity("client")).unwrap()["user"], user);
    }
}
