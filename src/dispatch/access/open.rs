//! Admission: holds the peer's open until the control thread has applied the policy.

use super::{connection_disallowed, AccessEvent};
use crate::dispatch::{find, Dispatch};
use crate::engine::{Limits, RemoteOpen};
use crate::ids::ConnectionId;
use crate::policy::{Admission, Applicant, Denied};
use crate::security::ANONYMOUS_USER;
use crate::time::Time;

impl Dispatch {
    pub(in crate::dispatch) fn open_received(&mut self, id: ConnectionId, open: RemoteOpen, now: Time) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let handshake = peer.guard.handshake.take().map(|boxed| *boxed).unwrap_or_default();
        if peer.facts.profile.access.authenticator.is_some() {
            peer.facts.user.get_or_insert_with(|| ANONYMOUS_USER.into());
        }
        if peer.engine.awaits_admission() {
            let profile = &peer.facts.profile;
            let applicant = Applicant {
                user: peer.facts.user.as_deref().unwrap_or(ANONYMOUS_USER).to_owned(),
                peer: peer.facts.host.to_string(),
                hostname: open.hostname.clone().unwrap_or_default(),
                policy_vhost: profile.access.policy_vhost.clone(),
                is_multi_tenant: profile.access.is_multi_tenant,
                is_connector: profile.is_connector,
                permissions: handshake.permissions,
            };
            peer.guard.handshake().open = Some(open);
            self.ask_control(id, AccessEvent::Admit(Box::new(applicant)));
        } else {
            self.opened(id, open, now);
        }
        if handshake.has_conversation {
            self.ask_control(id, AccessEvent::Abandon);
        }
    }

    /// Opens the connection, or closes it and logs the error.
    pub(crate) fn admission_decided(&mut self, id: ConnectionId, decision: Result<Admission, String>, now: Time) {
        let Admission { access, seat } = match decision {
            Ok(admission) => admission,
            Err(text) => {
                if let Some(engine) = self.engine(id) {
                    engine.close(Some(&connection_disallowed()));
                }
                return self.log_denial(id, format_args!("{text}"), now);
            }
        };
        let Some(engine) = self.engine(id).filter(|engine| engine.awaits_admission()) else { return };
        let group = access.group();
        engine.admit(Limits {
            max_frame_size: group.and_then(|group| group.max_frame_size),
            max_session_window_bytes: group.and_then(|group| group.max_session_window),
            max_sessions: group.and_then(|group| group.max_sessions),
            max_message_size: access.max_message_size(),
        });
        let Some(peer) = find(&mut self.peers, id) else { return };
        (peer.facts.access, peer.guard.seat) = (Some(access), seat);
        let open = peer.guard.handshake.take().and_then(|handshake| handshake.open);
        self.opened(id, open.unwrap_or_default(), now);
    }

    /// Ends a connection whose socket is gone while it still waits for the control thread.
    pub(in crate::dispatch) fn abandon_handshake(&mut self, id: ConnectionId, now: Time) {
        if find(&mut self.peers, id).is_some_and(|peer| peer.engine.awaits_driver()) {
            self.abort_login(id, "the connection was lost");
            self.pump(id, u64::MAX, now);
        }
    }

    /// Counts and logs what the engine has refused under the policy's limits.
    #[cold]
    pub(in crate::dispatch) fn report_breaches(&mut self, id: ConnectionId, now: Time) {
        let Some(breaches) = find(&mut self.peers, id).map(|peer| peer.engine.take_breaches()) else { return };
        for _ in 0..breaches.sessions {
            self.deny(id, Denied::Session, format_args!("Begin Session"), "maxSessions", now);
        }
        if breaches.message_size {
            self.deny(id, Denied::MessageSize, format_args!("Transfer"), "maxMessageSize", now);
        }
    }
}
