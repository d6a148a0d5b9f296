//! The task that conducts one connection's login.

use super::{entropy, pace, Passwords};
use crate::control::management::Management;
use crate::control::password;
use crate::dispatch::{AccessEvent, Conversation, Dispatch, SaslMessage};
use crate::ids::{ConnectionId, ShardId};
use crate::log::{Level, Module};
use crate::security::{ClientExchange, Login, PasswordCheck, Reply};
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;
use zeroize::Zeroizing;

const GONE: &str = "the connection is closed";

impl Management {
    pub(in crate::control) fn handle_access(
        self: &Rc<Self>,
        shard: ShardId,
        id: ConnectionId,
        number: u64,
        event: AccessEvent,
    ) {
        let mut conversations = self.services.auth.conversations.borrow_mut();
        match event {
            AccessEvent::Begin(conversation) => {
                let (sender, messages) = mpsc::channel(1);
                conversations.insert(number, sender);
                tokio::task::spawn_local(Party { management: self.clone(), shard, id, messages }.conduct(conversation));
            }
            // If the task has ended, it has also ended the login.
            AccessEvent::Sasl(message) => drop(conversations.get(&number).map(|sender| sender.try_send(message))),
            AccessEvent::Abandon => drop(conversations.remove(&number)),
            AccessEvent::Admit(applicant) => self.admit(shard, id, *applicant),
            AccessEvent::Log(module, level, text) => {
                self.reporter.borrow_mut().log().write(module, level, format_args!("[C{number}] {text}"))
            }
        }
    }
}

/// The connection that is logging in.
pub(super) struct Party {
    pub management: Rc<Management>,
    shard: ShardId,
    id: ConnectionId,
    messages: mpsc::Receiver<SaslMessage>,
}

impl Party {
    pub async fn receive(&mut self) -> Result<SaslMessage, String> {
        self.messages.recv().await.ok_or_else(|| GONE.to_owned())
    }

    /// Gives up on `work` if the connection closes. Only for times at which the peer waits for us.
    pub async fn unless_gone<T>(&mut self, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        tokio::select! {
            biased;
            _ = self.messages.recv() => Err(GONE.to_owned()),
            result = work => result,
        }
    }

    pub async fn on_shard(&self, action: impl FnOnce(&mut Dispatch, ConnectionId) + Send + 'static) {
        let id = self.id;
        self.management.shards.run(usize::from(self.shard.0), move |dispatch, _| action(dispatch, id)).await
    }

    /// Returns whether the login is over.
    pub async fn reply(&self, reply: Reply) -> bool {
        let is_over = !matches!(reply, Reply::Challenge(_));
        self.on_shard(|dispatch, id| dispatch.login_reply(id, reply)).await;
        is_over
    }

    async fn conduct(mut self, conversation: Conversation) {
        let result = match conversation {
            Conversation::Password => self.check_password().await,
            Conversation::Service(name) => {
                let service = self.management.services.auth.services.borrow().get(&name).cloned();
                let result = async { service.ok_or("it has been deleted")?.relay(&mut self).await }.await;
                result.map_err(|error| format!("authServicePlugin '{name}': {error}"))
            }
            Conversation::Connector { login, offered } => {
                if let Err(reason) = self.log_in(*login, &offered).await {
                    self.on_shard(move |dispatch, id| dispatch.abort_login(id, &reason)).await;
                }
                return;
            }
        };
        if let Err(reason) = result {
            self.reply(Reply::Unavailable(reason)).await;
        }
    }

    /// Returns a counter that changes while the connection's shard carries messages.
    async fn deliveries(&self) -> Option<u64> {
        let shards = &self.management.shards;
        shards.call(usize::from(self.shard.0), |dispatch, _| dispatch.deliveries_in + dispatch.deliveries_out).await
    }

    async fn check_password(&mut self) -> Result<(), String> {
        let management = self.management.clone();
        let auth = &management.services.auth;
        let (mut check, mut session) = (None, None);
        loop {
            let message = self.receive().await?;
            let turn = self.unless_gone(auth.checks.enter()).await?;
            let mut pause = Duration::ZERO;
            let reply = match &auth.passwords {
                Passwords::File { users, .. } => {
                    let entropy = entropy().map_err(|error| error.to_string())?;
                    let new = || PasswordCheck::new(&message.mechanism, users.borrow().clone(), entropy);
                    let mut current = check.take().unwrap_or_else(new);
                    // With SCRAM, the client does the hashing.
                    let before = if message.mechanism == "PLAIN" { self.deliveries().await } else { None };
                    let step = move || (current.step(message.data.as_deref().map(Vec::as_slice)), current);
                    let ((reply, current), cpu) = blocking(|| pace::timed(step)).await?;
                    if before.is_some() && self.deliveries().await != before {
                        pause = pace::pause(cpu, management.shards.len());
                    }
                    check = Some(current);
                    reply
                }
                Passwords::Library { loaded, .. } => {
                    let library = loaded.get().ok_or("libsasl2 is not loaded")?.as_ref()?;
                    session.get_or_insert_with(|| library.session()).step(message).await?
                }
                Passwords::None => return Err("no passwords are configured".to_owned()),
            };
            let is_over = self.reply(reply).await;
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            drop(turn);
            if is_over {
                return Ok(());
            }
        }
    }

    /// Bypasses the queue: clients must not be able to keep the router's own connectors out.
    async fn log_in(&mut self, mut login: Login, offered: &[String]) -> Result<(), String> {
        let begin = |login: &Login| {
            let entropy = entropy().map_err(|error| error.to_string())?;
            ClientExchange::begin(login, offered, Some(entropy)).map_err(|error| error.to_string())
        };
        let mechanism = begin(&login)?.1.mechanism;
        let failed = |reason: &str| format!("Authentication failed [mech={mechanism}]: {reason}");
        // The password is resolved for each attempt, so that it can be rotated.
        let setting = Zeroizing::new(login.password.take().unwrap_or_default());
        let password = blocking(move || password::resolve(&setting)).await?.map_err(|error| {
            let mut reporter = self.management.reporter.borrow_mut();
            reporter.log().write(Module::ConnMgr, Level::Error, format_args!("saslPassword: {error}"));
            failed(&error)
        })?;
        login.password = Some(password.to_string());
        let (mut exchange, step) = begin(&login)?;
        let mut response = step.initial_response;
        loop {
            let (data, proof) = (Zeroizing::new(response), exchange.proof());
            self.on_shard(move |dispatch, id| dispatch.connector_login_step(id, mechanism, &data, proof)).await;
            let Ok(challenge) = self.receive().await else { return Ok(()) };
            let (answer, next) =
                blocking(move || (exchange.respond(&challenge.data.unwrap_or_default()), exchange)).await?;
            (response, exchange) = (answer.map_err(failed)?, next);
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())
}
