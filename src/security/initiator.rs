//! The client's side of a whole SASL exchange, for connectors and tools.

use super::scram::{self, Entropy, Hash};
use super::{Login, LoginError, LoginStep};
use crate::wire::sasl::ServerProof;

/// An exchange after the client has chosen its mechanism.
#[derive(Default)]
pub(crate) struct ClientExchange {
    scram: Option<Box<scram::Client>>,
    proof: ServerProof,
}

impl ClientExchange {
    /// Chooses the strongest mechanism that both sides allow. SCRAM needs `entropy`.
    pub fn begin(
        login: &Login,
        offered: &[String],
        entropy: Option<Entropy>,
    ) -> Result<(ClientExchange, LoginStep), LoginError> {
        let is_usable = |mechanism: &str| {
            let has_it = |names: &[String]| names.iter().any(|name| name.eq_ignore_ascii_case(mechanism));
            has_it(offered) && login.mechanisms.as_deref().is_none_or(has_it)
        };
        let strongest = ["SCRAM-SHA-256", "SCRAM-SHA-1"].into_iter().find(|mechanism| is_usable(mechanism));
        let strongest = strongest.and_then(|mechanism| Some((mechanism, Hash::of_mechanism(mechanism)?)));
        if let (Some((mechanism, hash)), Some(password), Some(entropy)) = (strongest, &login.password, entropy) {
            let user = login.user.as_deref().unwrap_or_default();
            let (client, initial_response) = scram::Client::new(hash, user, password, scram::nonce(&entropy));
            let exchange = ClientExchange { scram: Some(Box::new(client)), proof: ServerProof::Premature };
            return Ok((exchange, LoginStep { mechanism, initial_response }));
        }
        Ok((ClientExchange::default(), login.begin(offered)?))
    }

    /// Answers a challenge. May take milliseconds.
    pub fn respond(&mut self, challenge: &[u8]) -> Result<Vec<u8>, &'static str> {
        if let Some(client) = self.scram.take() {
            let (response, signature) = client.prove(challenge)?;
            self.proof = ServerProof::Expected(signature);
            return Ok(response);
        }
        if self.proof == ServerProof::NotNeeded {
            return Err("the peer asked more than the SASL mechanism has");
        }
        // Cyrus sends its signature as a last challenge and not with the outcome.
        self.proof.check(challenge)?;
        self.proof = ServerProof::NotNeeded;
        Ok(Vec::new())
    }

    /// Returns what a successful outcome must carry if it arrives now. Pass it to the engine after each step.
    pub fn proof(&self) -> ServerProof {
        self.proof.clone()
    }
}
