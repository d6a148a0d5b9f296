//! The SASL exchange. ANONYMOUS and EXTERNAL are decided here; everything with a password goes to the control thread.

use super::{AccessEvent, Authenticator, Conversation, SaslMessage, UNAUTHORIZED};
use crate::dispatch::{find, Dispatch, Report};
use crate::engine::SaslInit;
use crate::ids::ConnectionId;
use crate::log::Module;
use crate::outcome::Fault;
use crate::policy::Permissions;
use crate::security::{Exchange, LoginStep, Reply, Step};
use crate::time::Time;
use crate::wire::sasl::ServerProof;
use zeroize::Zeroizing;

const ANONYMOUS: &str = "ANONYMOUS";
const EXTERNAL: &str = "EXTERNAL";
/// Large enough for Kerberos tickets and bearer tokens.
const MESSAGE_BYTES_MAX: usize = 64 * 1024;

/// The server's side.
impl Dispatch {
    /// Handles a server's offer to a connector, or a client's request for our offer.
    pub(in crate::dispatch) fn sasl_mechanisms(&mut self, id: ConnectionId, offered: Vec<String>) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        match peer.facts.profile.access.authenticator.clone() {
            Some(Authenticator::Local(mechanisms)) => self.offer_mechanisms(id, mechanisms),
            Some(Authenticator::Service { name, .. }) => self.begin_conversation(id, Conversation::Service(name)),
            None => self.choose_mechanism(id, offered),
        }
    }

    /// Offers those of `mechanisms` that this connection may use.
    pub(crate) fn offer_mechanisms(&mut self, id: ConnectionId, mut mechanisms: Vec<String>) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        if let Some(Authenticator::Service { allowed, .. }) = &peer.facts.profile.access.authenticator {
            // Relayed, EXTERNAL would log the client in with the router's certificate.
            mechanisms.retain(|name| name != EXTERNAL && (allowed.is_empty() || allowed.contains(name)));
            mechanisms.extend(allowed.iter().find(|name| *name == EXTERNAL).cloned());
        }
        mechanisms.retain(|name| match name.as_str() {
            ANONYMOUS => !peer.engine.settings().sasl_required,
            EXTERNAL => peer.facts.certificate_user().is_some(),
            name => !name.ends_with("-PLUS"),
        });
        peer.guard.handshake().offered.clone_from(&mechanisms);
        if mechanisms.is_empty() {
            return self.login_reply(id, Reply::Refused("no SASL mechanism is available to this peer".to_owned()));
        }
        if let Some(engine) = self.engine(id) {
            engine.offer_mechanisms(&mechanisms);
        }
    }

    pub(in crate::dispatch) fn sasl_init(&mut self, id: ConnectionId, init: SaslInit) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let SaslInit { mechanism, initial_response, .. } = init;
        let handshake = peer.guard.handshake();
        handshake.mechanism = Some(format!("{mechanism:.32}"));
        let authenticator = &peer.facts.profile.access.authenticator;
        let offered =
            if authenticator.is_some() { &handshake.offered } else { &peer.engine.settings().sasl_mechanisms };
        let reply = match (mechanism.as_str(), authenticator, peer.facts.certificate_user()) {
            _ if !offered.contains(&mechanism) => Reply::Refused("the mechanism was not offered".to_owned()),
            (EXTERNAL, _, Some(user)) => Reply::authorize(user, &initial_response.unwrap_or_default(), None),
            (ANONYMOUS, Some(Authenticator::Local(_)), _) | (_, None, _) => {
                match Exchange::begin(&mechanism, offered, initial_response.as_deref()).1 {
                    Step::Accepted { user } => Reply::Accepted { user, data: None },
                    Step::Challenge(_) | Step::Refused => {
                        let connection = peer.number;
                        self.report(Report::Authenticated { connection, mechanism, user: None, accepted: false });
                        Reply::Refused("the mechanism is not supported".to_owned())
                    }
                }
            }
            _ => {
                if !handshake.has_conversation {
                    self.begin_conversation(id, Conversation::Password);
                }
                return self.sasl_message(id, initial_response);
            }
        };
        self.login_reply(id, reply);
    }

    /// Records the addresses that an authentication service granted. Call it before `login_reply`.
    pub(crate) fn grant_permissions(&mut self, id: ConnectionId, permissions: Permissions) {
        if let Some(peer) = find(&mut self.peers, id) {
            peer.guard.handshake().permissions = Some(permissions);
        }
    }

    /// Answers the client's latest SASL message.
    pub(crate) fn login_reply(&mut self, id: ConnectionId, reply: Reply) {
        // A service can fail at any time, even after the client has logged in with its certificate instead.
        if find(&mut self.peers, id).is_none_or(|peer| peer.facts.mechanism.is_some()) {
            return;
        }
        let Some(engine) = self.engine(id).filter(|engine| !engine.is_closed()) else { return };
        let result = match reply {
            Reply::Challenge(challenge) => return engine.sasl_challenge(&challenge),
            Reply::Accepted { user, data } => {
                engine.sasl_accept(data.as_deref());
                Ok(user)
            }
            Reply::Refused(reason) => {
                engine.sasl_outcome(false);
                Err(reason)
            }
            Reply::Unavailable(reason) => {
                engine.sasl_unavailable();
                Err(reason)
            }
        };
        let Some(peer) = find(&mut self.peers, id) else { return };
        let handshake = peer.guard.handshake();
        match result {
            Ok(user) => {
                let (connection, mechanism) = (peer.number, handshake.mechanism.take().unwrap_or_default());
                (peer.facts.mechanism, peer.facts.user) = (Some(mechanism.as_str().into()), Some(user.as_str().into()));
                self.report(Report::Authenticated { connection, mechanism, user: Some(user), accepted: true });
            }
            Err(reason) => handshake.failure = Some(reason),
        }
    }

    pub(super) fn log_failed_login(&mut self, id: ConnectionId, now: Time) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        if peer.facts.profile.access.authenticator.is_none() || peer.facts.mechanism.is_some() || peer.opened {
            return;
        }
        let Some(fault) = peer.engine.close_reason() else { return };
        let handshake = peer.guard.handshake.as_deref();
        let has_tried = handshake.is_some_and(|handshake| !handshake.offered.is_empty());
        let reason = match handshake.and_then(|handshake| handshake.failure.as_deref()) {
            Some(reason) => reason,
            None if has_tried => &fault.description,
            None if peer.engine.has_skipped_sasl() => "the peer skipped SASL, but the listener sets authenticatePeer",
            // A health check that only connects is not a login.
            None => return,
        };
        let Some(suppressed) = self.gatekeeper.failures.allow(now) else { return };
        let mechanism = handshake.and_then(|handshake| handshake.mechanism.as_deref()).unwrap_or("none");
        let text = format!("Authentication failed: mechanism={mechanism} host={}: {reason}", peer.facts.host);
        self.log_limited(id, Module::Server, text, suppressed);
    }
}

/// Both sides.
impl Dispatch {
    fn begin_conversation(&mut self, id: ConnectionId, conversation: Conversation) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        peer.guard.handshake().has_conversation = true;
        self.ask_control(id, AccessEvent::Begin(conversation));
    }

    /// Passes a client's response or a server's challenge to the connection's conversation.
    pub(in crate::dispatch) fn sasl_message(&mut self, id: ConnectionId, data: Option<Vec<u8>>) {
        let Some(handshake) = find(&mut self.peers, id).map(|peer| peer.guard.handshake()) else { return };
        let data = data.map(Zeroizing::new);
        if !handshake.has_conversation || data.as_ref().is_some_and(|data| data.len() > MESSAGE_BYTES_MAX) {
            return self.abort_login(id, "unexpected or oversized SASL message");
        }
        let mechanism = handshake.mechanism.clone().unwrap_or_default();
        self.ask_control(id, AccessEvent::Sasl(SaslMessage { mechanism, data }));
    }

    pub(crate) fn abort_login(&mut self, id: ConnectionId, reason: &str) {
        if let Some(engine) = self.engine(id) {
            engine.close(Some(&Fault::connection(UNAUTHORIZED, reason)));
        }
    }
}

/// A connector's side.
impl Dispatch {
    fn choose_mechanism(&mut self, id: ConnectionId, offered: Vec<String>) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let login = peer.facts.profile.login.clone().unwrap_or_default();
        if login.password.is_some() {
            return self.begin_conversation(id, Conversation::Connector { login: Box::new(login), offered });
        }
        match login.choose(&offered, peer.facts.is_encrypted()) {
            Ok(LoginStep { mechanism, initial_response }) => {
                self.connector_login_step(id, mechanism, &initial_response, ServerProof::NotNeeded)
            }
            Err(error) => self.abort_login(id, &error.to_string()),
        }
    }

    /// Sends a connector's initial response, or its response to the latest challenge.
    pub(crate) fn connector_login_step(&mut self, id: ConnectionId, mechanism: &str, data: &[u8], proof: ServerProof) {
        let Some(facts) = find(&mut self.peers, id).map(|peer| &mut peer.facts) else { return };
        let is_first = facts.mechanism.replace(mechanism.into()).is_none();
        facts.user = facts.profile.login.as_ref().and_then(|login| login.user.as_deref()).map(Into::into);
        let Some(engine) = self.engine(id) else { return };
        engine.expect_server_proof(proof);
        let settings = engine.settings().clone();
        match is_first {
            true => engine.sasl_init(mechanism, Some(data), settings.hostname.as_deref()),
            false => engine.sasl_respond(data),
        }
    }
}
