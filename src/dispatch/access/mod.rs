//! Authentication and policy on a connection's own shard.
//!
//! A connection passes `login` and `open`; then its `links`, `messages` and management `requests` are checked. Whatever
//! is slow or needs router-wide state goes to the control thread as an [`AccessEvent`], and input is paused meanwhile.
//!
//! Invariants:
//! - Routing hears nothing of a connection before it is admitted.
//! - A connection has at most one request to the control thread outstanding.
//! - Links and messages are checked where they enter, so other shards and routers need no policy of their own.

mod links;
mod login;
mod messages;
mod open;
mod requests;

use super::{find, Dispatch, Notification};
use crate::engine::RemoteOpen;
use crate::ids::ConnectionId;
use crate::log::{Level, Module};
use crate::outcome::Fault;
use crate::policy::{Applicant, Denied, Permissions, Seat, Slot, Totals};
use crate::security::Login;
use crate::time::{RateLimit, Time};
use std::fmt;
use std::sync::Arc;
use zeroize::Zeroizing;

pub(super) use messages::{condition_of, FORBIDDEN_TARGET};
pub(super) use requests::FORBIDDEN_REPLY_TO;

const UNAUTHORIZED: &str = "amqp:unauthorized-access";
const LIMIT_EXCEEDED: &str = "amqp:resource-limit-exceeded";

/// How a listener or connector authenticates and restricts its connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessRules {
    /// `None` offers the mechanisms in the engine's settings.
    pub authenticator: Option<Authenticator>,
    /// The router-wide count that a listener's connections join.
    pub totals: Option<Arc<Totals>>,
    /// The control thread must admit each connection.
    pub needs_admission: bool,
    pub policy_vhost: Option<String>,
    pub is_multi_tenant: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Authenticator {
    /// This router offers these mechanisms.
    Local(Vec<String>),
    /// An `authServicePlugin` offers its mechanisms, as far as they are `allowed`. Empty allows all.
    Service { name: String, allowed: Vec<String> },
}

/// A request to the control thread on behalf of one connection.
pub(crate) enum AccessEvent {
    /// Starts a conversation that lasts until its login ends or is abandoned.
    Begin(Conversation),
    /// The peer's next message in that conversation.
    Sasl(SaslMessage),
    Abandon,
    /// Answered with `Dispatch::admission_decided`.
    Admit(Box<Applicant>),
    Log(Module, Level, String),
}

pub(crate) enum Conversation {
    /// Check a client's password. Each message is answered with `Dispatch::login_reply`.
    Password,
    /// Relay to the named service. Answered with `Dispatch::offer_mechanisms`, then as `Password`.
    Service(String),
    /// Log a connector in. This and each message are answered with `Dispatch::connector_login_step`.
    Connector { login: Box<Login>, offered: Vec<String> },
}

pub(crate) struct SaslMessage {
    pub mechanism: String,
    pub data: Option<Zeroizing<Vec<u8>>>,
}

/// One connection's state. It moves between shards with the connection.
#[derive(Default)]
pub(super) struct Guard {
    handshake: Option<Box<Handshake>>,
    slot: Option<Slot>,
    seat: Option<Arc<Seat>>,
    links: links::Counted,
    requests: requests::RequestLinks,
}

/// State that is needed only until the connection is open.
#[derive(Default)]
struct Handshake {
    offered: Vec<String>,
    mechanism: Option<String>,
    has_conversation: bool,
    /// Why the login failed, in more detail than the peer is told.
    failure: Option<String>,
    permissions: Option<Permissions>,
    open: Option<RemoteOpen>,
}

impl Guard {
    fn handshake(&mut self) -> &mut Handshake {
        self.handshake.get_or_insert_default()
    }
}

/// One shard's rate limits for log lines.
#[derive(Default)]
pub(super) struct Gatekeeper {
    failures: RateLimit,
    denials: RateLimit,
    summaries: RateLimit,
}

impl Dispatch {
    /// Applies a new connection's [`AccessRules`].
    pub(super) fn guard(&mut self, id: ConnectionId) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let rules = &peer.facts.profile.access;
        if rules.authenticator.is_some() {
            peer.engine.defer_mechanisms();
        }
        if rules.needs_admission {
            peer.engine.defer_open();
        }
        let Some(totals) = &rules.totals else { return };
        peer.guard.slot = totals.accept();
        if peer.guard.slot.is_none() {
            peer.engine.refuse_open(connection_disallowed());
            let (host, now) = (peer.facts.host.clone(), peer.engine.began());
            self.log_denial(id, format_args!("DENY Connection '{host}' based on global connection count"), now);
        }
    }

    /// Releases what a closed connection counted against, and logs a failed login.
    pub(super) fn unguard(&mut self, id: ConnectionId, now: Time) {
        self.log_failed_login(id, now);
        self.report_breaches(id, now);
        let Some(peer) = find(&mut self.peers, id) else { return };
        let guard = std::mem::take(&mut peer.guard);
        if let Some(access) = peer.facts.access.as_ref().filter(|_| self.gatekeeper.summaries.allow(now).is_some()) {
            let [sessions, senders, receivers] =
                [Denied::Session, Denied::Sender, Denied::Receiver].map(|denied| access.denials(denied));
            let text = format!(
                "Connection '{}' closed; totals of its vhost: sessions_denied={sessions}, senders_denied={senders}, \
                 receivers_denied={receivers}",
                peer.facts.host
            );
            self.ask_control(id, AccessEvent::Log(Module::Policy, Level::Debug, text));
        }
        if guard.handshake.is_some_and(|handshake| handshake.has_conversation) {
            self.ask_control(id, AccessEvent::Abandon);
        }
    }

    fn ask_control(&mut self, id: ConnectionId, event: AccessEvent) {
        let number = self.number(id);
        self.notify(Notification::Access { id, number, event });
    }

    /// Counts and logs a request of an admitted connection that `setting` forbids.
    pub(super) fn deny(
        &mut self,
        id: ConnectionId,
        denied: Denied,
        request: fmt::Arguments<'_>,
        setting: &str,
        now: Time,
    ) {
        let Some(facts) = find(&mut self.peers, id).map(|peer| &peer.facts) else { return };
        let Some(access) = &facts.access else { return };
        access.count(denied);
        let Some(suppressed) = self.gatekeeper.denials.allow(now) else { return };
        let (user, host, vhost) = (access.user(), &facts.host, access.vhost());
        let text = format!("DENY AMQP {request} for user '{user}', rhost '{host}', vhost '{vhost}' based on {setting}");
        self.log_limited(id, Module::Policy, text, suppressed);
    }

    fn log_denial(&mut self, id: ConnectionId, text: fmt::Arguments<'_>, now: Time) {
        if let Some(suppressed) = self.gatekeeper.denials.allow(now) {
            self.log_limited(id, Module::Policy, text.to_string(), suppressed);
        }
    }

    fn log_limited(&mut self, id: ConnectionId, module: Module, mut text: String, suppressed: u64) {
        if suppressed > 0 {
            text += &format!(" ({suppressed} similar messages suppressed)");
        }
        self.ask_control(id, AccessEvent::Log(module, Level::Info, text));
    }
}

fn connection_disallowed() -> Fault {
    Fault::connection(LIMIT_EXCEEDED, "connection disallowed by local policy")
}

#[cfg(test)]
mod tests;
