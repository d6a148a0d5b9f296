//! SCRAM-SHA-1 and SCRAM-SHA-256 (RFC 5802, RFC 7677) for both sides, without channel binding.
//!
//! The primitives are ring's. Salts and nonces are arguments.

use base64::prelude::{Engine as _, BASE64_STANDARD};
use ring::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// Accepted PBKDF2 iteration counts. The minimum is RFC 7677's; the maximum bounds the work a server can demand.
pub(crate) const ITERATIONS: RangeInclusive<u32> = 4096..=1_000_000;

/// Random bytes for one nonce or salt.
pub(crate) type Entropy = [u8; 24];

const MALFORMED: &str = "malformed SCRAM message";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Hash {
    Sha1,
    Sha256,
}

impl Hash {
    pub fn of_mechanism(mechanism: &str) -> Option<Hash> {
        match mechanism {
            "SCRAM-SHA-1" => Some(Hash::Sha1),
            "SCRAM-SHA-256" => Some(Hash::Sha256),
            _ => None,
        }
    }

    pub fn output_len(self) -> usize {
        self.algorithm().digest_algorithm().output_len()
    }

    fn algorithm(self) -> hmac::Algorithm {
        match self {
            Hash::Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Hash::Sha256 => hmac::HMAC_SHA256,
        }
    }

    pub fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithm(), key), data).as_ref().to_vec()
    }

    fn digest(self, data: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithm().digest_algorithm(), data).as_ref().to_vec()
    }

    /// Returns ClientKey and ServerKey. Slow by design: never call it on a router's shard.
    fn keys(self, password: &str, salt: &[u8], iterations: NonZeroU32) -> (Zeroizing<Vec<u8>>, Vec<u8>) {
        let algorithm = match self {
            Hash::Sha1 => pbkdf2::PBKDF2_HMAC_SHA1,
            Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        };
        let password = Zeroizing::new(prepare(password));
        let mut salted = Zeroizing::new(vec![0; self.output_len()]);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        (Zeroizing::new(self.hmac(&salted, b"Client Key")), self.hmac(&salted, b"Server Key"))
    }
}

/// Applies SASLprep (RFC 4013). Text that it prohibits, such as emoji, is used unchanged.
pub(super) fn prepare(text: &str) -> String {
    stringprep::saslprep(text).map_or_else(|_| text.to_owned(), Into::into)
}

/// What a server stores in place of a password.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Verifier {
    pub iterations: NonZeroU32,
    #[serde(with = "as_base64")]
    pub salt: Vec<u8>,
    #[serde(with = "as_base64")]
    pub stored_key: Vec<u8>,
    #[serde(with = "as_base64")]
    pub server_key: Vec<u8>,
}

impl Verifier {
    pub fn new(hash: Hash, password: &str, salt: &[u8], iterations: NonZeroU32) -> Verifier {
        let (client_key, server_key) = hash.keys(password, salt, iterations);
        Verifier { iterations, salt: salt.to_vec(), stored_key: hash.digest(&client_key), server_key }
    }

    pub fn accepts(&self, hash: Hash, password: &str) -> bool {
        Verifier::new(hash, password, &self.salt, self.iterations).stored_key.ct_eq(&self.stored_key).into()
    }
}

pub(super) mod as_base64 {
    use base64::prelude::{Engine as _, BASE64_STANDARD};
    use serde::{de::Error, Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        BASE64_STANDARD.decode(String::deserialize(deserializer)?).map_err(|_| D::Error::custom("invalid base64"))
    }
}

pub(super) fn nonce(entropy: &Entropy) -> String {
    BASE64_STANDARD.encode(entropy)
}

/// Returns the values of a message's leading attributes, which must be `names` in this order.
fn attributes<'a, const N: usize>(message: &'a str, names: [&str; N]) -> Result<[&'a str; N], &'static str> {
    let mut parts = message.split(',');
    let values = names.map(|name| parts.next().and_then(|part| part.strip_prefix(name)).unwrap_or_default());
    match values.contains(&"") {
        true => Err(MALFORMED),
        false => Ok(values),
    }
}

fn text(message: &[u8]) -> Result<&str, &'static str> {
    std::str::from_utf8(message).map_err(|_| MALFORMED)
}

fn unescape(name: &str) -> Result<String, &'static str> {
    match name.split('=').skip(1).all(|rest| rest.starts_with("2C") || rest.starts_with("3D")) {
        true => Ok(prepare(&name.replace("=2C", ",").replace("=3D", "="))),
        false => Err(MALFORMED),
    }
}

fn xor(left: &[u8], right: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(left.iter().zip(right).map(|(left, right)| left ^ right).collect())
}

fn server_final(hash: Hash, server_key: &[u8], transcript: &str) -> Vec<u8> {
    format!("v={}", BASE64_STANDARD.encode(hash.hmac(server_key, transcript.as_bytes()))).into_bytes()
}

/// A parsed client-first message.
pub(super) struct ClientFirst<'a> {
    pub user: String,
    /// Empty if the client gave none.
    pub authzid: String,
    header: &'a str,
    bare: &'a str,
    nonce: &'a str,
}

impl ClientFirst<'_> {
    pub fn parse(message: &[u8]) -> Result<ClientFirst<'_>, &'static str> {
        let message = text(message)?;
        let mut parts = message.splitn(3, ',');
        let (Some("n" | "y"), Some(authzid), Some(bare)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(if message.starts_with("p=") { "channel binding is not supported" } else { MALFORMED });
        };
        let authzid = if authzid.is_empty() { String::new() } else { unescape(attributes(authzid, ["a="])?[0])? };
        let [user, nonce] = attributes(bare, ["n=", "r="])?;
        Ok(ClientFirst { user: unescape(user)?, authzid, header: &message[..message.len() - bare.len()], bare, nonce })
    }
}

/// A server that waits for the client's proof.
pub(super) struct Server {
    hash: Hash,
    verifier: Verifier,
    binding: String,
    nonce: String,
    transcript: String,
}

impl Server {
    /// Also returns the server-first message.
    pub fn new(hash: Hash, first: &ClientFirst<'_>, verifier: Verifier, nonce: &str) -> (Server, Vec<u8>) {
        let nonce = format!("{}{nonce}", first.nonce);
        let challenge = format!("r={nonce},s={},i={}", BASE64_STANDARD.encode(&verifier.salt), verifier.iterations);
        let (binding, transcript) = (BASE64_STANDARD.encode(first.header), format!("{},{challenge}", first.bare));
        (Server { hash, verifier, binding, nonce, transcript }, challenge.into_bytes())
    }

    /// Checks the client-final message. Returns the server-final message, or `None` if the proof is wrong.
    pub fn finish(self, message: &[u8]) -> Result<Option<Vec<u8>>, &'static str> {
        let (signed, proof) = text(message)?.rsplit_once(",p=").ok_or(MALFORMED)?;
        if attributes(signed, ["c=", "r="])? != [&self.binding, &self.nonce] {
            return Err("the SCRAM nonce or header changed during the exchange");
        }
        let proof = BASE64_STANDARD.decode(proof).ok().filter(|proof| proof.len() == self.hash.output_len());
        let transcript = format!("{},{signed}", self.transcript);
        let signature = self.hash.hmac(&self.verifier.stored_key, transcript.as_bytes());
        let client_key = xor(&proof.ok_or(MALFORMED)?, &signature);
        let is_valid: bool = self.hash.digest(&client_key).ct_eq(&self.verifier.stored_key).into();
        Ok(is_valid.then(|| server_final(self.hash, &self.verifier.server_key, &transcript)))
    }
}

/// A client that waits for the server's salt.
pub(super) struct Client {
    hash: Hash,
    password: Zeroizing<String>,
    nonce: String,
    bare: String,
}

impl Client {
    /// Also returns the client-first message.
    pub fn new(hash: Hash, user: &str, password: &str, nonce: String) -> (Client, Vec<u8>) {
        let bare = format!("n={},r={nonce}", prepare(user).replace('=', "=3D").replace(',', "=2C"));
        let first = format!("n,,{bare}").into_bytes();
        (Client { hash, password: Zeroizing::new(password.to_owned()), nonce, bare }, first)
    }

    /// Returns the client-final message, and the server-final message that a genuine server answers with.
    pub fn prove(&self, challenge: &[u8]) -> Result<(Vec<u8>, Vec<u8>), &'static str> {
        let challenge = text(challenge)?;
        let [nonce, salt, iterations] = attributes(challenge, ["r=", "s=", "i="])?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err("the server's SCRAM nonce does not extend the client's");
        }
        let salt = BASE64_STANDARD.decode(salt).map_err(|_| MALFORMED)?;
        let iterations = iterations.parse().ok().filter(|count: &NonZeroU32| ITERATIONS.contains(&count.get()));
        let iterations = iterations.ok_or("the server's SCRAM iteration count is not between 4096 and 1000000")?;
        let (client_key, server_key) = self.hash.keys(&self.password, &salt, iterations);
        // "biws" is the header "n,," in base64.
        let signed = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{signed}", self.bare);
        let proof = xor(&client_key, &self.hash.hmac(&self.hash.digest(&client_key), transcript.as_bytes()));
        let response = format!("{signed},p={}", BASE64_STANDARD.encode(&*proof));
        Ok((response.into_bytes(), server_final(self.hash, &server_key, &transcript)))
    }
}
