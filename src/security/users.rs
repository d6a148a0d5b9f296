//! The contents of a users file: salted SCRAM verifiers by user name, as versioned JSON.

use super::scram::{as_base64, prepare, Entropy, Hash, Verifier, ITERATIONS};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

const VERSION: u64 = 1;
/// RFC 4616 requires servers to accept names of this length.
const NAME_BYTES_MAX: usize = 255;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Users {
    version: u64,
    /// Derives stable salts for unknown names, so that a challenge does not reveal which users exist.
    #[serde(with = "as_base64")]
    decoy_key: Vec<u8>,
    users: BTreeMap<String, User>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct User {
    #[serde(rename = "SCRAM-SHA-256")]
    sha256: Verifier,
    #[serde(rename = "SCRAM-SHA-1")]
    sha1: Verifier,
}

impl User {
    fn verifier(&self, hash: Hash) -> &Verifier {
        match hash {
            Hash::Sha1 => &self.sha1,
            Hash::Sha256 => &self.sha256,
        }
    }

    fn is_valid(&self) -> bool {
        [Hash::Sha1, Hash::Sha256].into_iter().all(|hash| {
            let Verifier { iterations, salt, stored_key, server_key } = self.verifier(hash);
            let has_keys = [stored_key.len(), server_key.len()] == [hash.output_len(); 2];
            has_keys && !salt.is_empty() && ITERATIONS.contains(&iterations.get())
        })
    }
}

impl Users {
    /// The mechanisms that a users file supports, strongest first.
    pub const MECHANISMS: [&str; 3] = ["SCRAM-SHA-256", "SCRAM-SHA-1", "PLAIN"];

    pub fn new(decoy_key: Entropy) -> Users {
        Users { version: VERSION, decoy_key: decoy_key.to_vec(), users: BTreeMap::new() }
    }

    /// Errors give a position and never quote a value, which might be a secret.
    pub fn parse(bytes: &[u8]) -> Result<Users, String> {
        #[derive(Deserialize)]
        struct Header {
            version: u64,
        }
        let invalid = |error: serde_json::Error| {
            format!("not a users file written by `ringway passwd` (line {}, column {})", error.line(), error.column())
        };
        let Header { version } = serde_json::from_slice(bytes).map_err(invalid)?;
        if version != VERSION {
            return Err(format!("the users file has format version {version}; this program reads version {VERSION}"));
        }
        let file: Users = serde_json::from_slice(bytes).map_err(invalid)?;
        match file.users.iter().find(|(_, user)| !user.is_valid()) {
            Some((name, _)) => Err(format!("user {name:?} has an invalid verifier")),
            None => Ok(file),
        }
    }

    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// Adds a user or replaces the password.
    pub fn set(&mut self, name: &str, password: &str, salt: Entropy, iterations: NonZeroU32) -> Result<(), String> {
        let name = prepare(name);
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            return Err(format!("a user name must have 1 to {NAME_BYTES_MAX} bytes and no control characters"));
        }
        if name == super::ANONYMOUS_USER {
            return Err(format!("the name '{name}' is reserved for clients that do not log in"));
        }
        if password.is_empty() || password.contains('\0') {
            return Err("the password must not be empty or contain a NUL character".to_owned());
        }
        let verifier = |hash| Verifier::new(hash, password, &salt, iterations);
        self.users.insert(name, User { sha256: verifier(Hash::Sha256), sha1: verifier(Hash::Sha1) });
        Ok(())
    }

    /// Returns whether the user existed.
    pub fn remove(&mut self, name: &str) -> bool {
        self.users.remove(&prepare(name)).is_some()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.users.contains_key(name)
    }

    /// Returns the user's verifier. An unknown user gets one that looks real, costs as much and matches no password.
    pub(super) fn verifier(&self, name: &str, hash: Hash) -> Verifier {
        let mut salt = Hash::Sha256.hmac(&self.decoy_key, name.as_bytes());
        salt.truncate(size_of::<Entropy>());
        self.users.get(name).map(|user| user.verifier(hash).clone()).unwrap_or_else(|| {
            let least = NonZeroU32::MIN.saturating_add(ITERATIONS.start() - 1);
            let iterations = self.users.values().next().map_or(least, |user| user.verifier(hash).iterations);
            Verifier { iterations, salt, stored_key: Vec::new(), server_key: Vec::new() }
        })
    }
}
