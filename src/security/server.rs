//! The server's side of the password mechanisms, and the result of any step of a login.

use super::scram::{self, prepare, ClientFirst, Entropy, Hash};
use super::Users;
use std::sync::Arc;

/// The server's answer to one message of the client.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    Challenge(Vec<u8>),
    /// `data` goes to the client with the outcome.
    Accepted {
        user: String,
        data: Option<Vec<u8>>,
    },
    /// The credentials are wrong. The reason is for the log only.
    Refused(String),
    /// The credentials could not be checked, so the client may try again.
    Unavailable(String),
}

impl Reply {
    /// Accepts an authenticated user, unless the client asked to act as somebody else.
    pub fn authorize(user: &str, authzid: &[u8], data: Option<Vec<u8>>) -> Reply {
        match authzid.is_empty() || authzid == user.as_bytes() {
            true => Reply::Accepted { user: user.to_owned(), data },
            false => Reply::Refused(format!("user '{user}' asked for a different authorization identity")),
        }
    }
}

/// One PLAIN or SCRAM login against a users file.
pub(crate) struct PasswordCheck {
    users: Arc<Users>,
    state: State,
}

enum State {
    Plain,
    ScramFirst(Hash, Entropy),
    ScramFinal { server: Box<scram::Server>, user: String, authzid: String },
    Done,
}

impl PasswordCheck {
    pub fn new(mechanism: &str, users: Arc<Users>, entropy: Entropy) -> PasswordCheck {
        let state = match Hash::of_mechanism(mechanism) {
            Some(hash) => State::ScramFirst(hash, entropy),
            None if mechanism == "PLAIN" => State::Plain,
            None => State::Done,
        };
        PasswordCheck { users, state }
    }

    /// Answers the client's next message. `None` is a missing initial response. May take milliseconds.
    pub fn step(&mut self, response: Option<&[u8]>) -> Reply {
        // RFC 4422, section 5: an empty challenge asks for the initial response.
        let Some(response) = response else { return Reply::Challenge(Vec::new()) };
        self.advance(response).unwrap_or_else(|reason| Reply::Refused(reason.to_owned()))
    }

    fn advance(&mut self, response: &[u8]) -> Result<Reply, &'static str> {
        match std::mem::replace(&mut self.state, State::Done) {
            State::Plain => {
                let parts: Vec<&str> = std::str::from_utf8(response).unwrap_or_default().splitn(4, '\0').collect();
                let [authzid, user, password] = parts[..] else { return Err("malformed PLAIN message") };
                let user = prepare(user);
                Ok(match self.users.verifier(&user, Hash::Sha256).accepts(Hash::Sha256, password) {
                    true => Reply::authorize(&user, prepare(authzid).as_bytes(), None),
                    false => self.refusal(&user),
                })
            }
            State::ScramFirst(hash, entropy) => {
                let first = ClientFirst::parse(response)?;
                let verifier = self.users.verifier(&first.user, hash);
                let (server, challenge) = scram::Server::new(hash, &first, verifier, &scram::nonce(&entropy));
                self.state = State::ScramFinal { server: Box::new(server), user: first.user, authzid: first.authzid };
                Ok(Reply::Challenge(challenge))
            }
            State::ScramFinal { server, user, authzid } => Ok(match server.finish(response)? {
                Some(signature) => Reply::authorize(&user, authzid.as_bytes(), Some(signature)),
                None => self.refusal(&user),
            }),
            State::Done => Err("unexpected SASL response"),
        }
    }

    /// An unknown name stays out of the log: it is often a password typed into the wrong field.
    fn refusal(&self, user: &str) -> Reply {
        Reply::Refused(match self.users.contains(user) {
            true => format!("wrong password for user '{user}'"),
            false => "unknown user".to_owned(),
        })
    }
}
