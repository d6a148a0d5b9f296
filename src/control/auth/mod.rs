//! Authentication off the shards: the users file, libsasl2 and remote authentication services.
//!
//! Each login that needs one of them is a task (`conversation`). Hashing and library calls run on other threads,
//! behind a bounded `queue`, so neither a shard nor the control thread ever waits for them.

mod conversation;
mod cyrus;
mod pace;
mod queue;
mod remote;

use super::management::Management;
use super::ControlError;
use crate::config::schema::Operation;
use crate::config::{Config, Configured};
use crate::dispatch::{Authenticator, SaslMessage};
use crate::log::{Level, Module};
use crate::management::{Edit, Response, Status};
use crate::security::{Entropy, Users};
use cyrus::Cyrus;
use queue::Queue;
use remote::Service;
use ring::rand::{SecureRandom, SystemRandom};
use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Password checks that run at the same time.
const CHECKS_RUNNING_MAX: usize = 2;
/// Where qdrouterd's packages install its libsasl2 configuration.
const PACKAGED_CONFIGURATION: &str = "/etc/sasl2/qdrouterd.conf";

/// Returns random bytes from the operating system.
pub(crate) fn entropy() -> io::Result<Entropy> {
    let mut bytes = Entropy::default();
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system provides no random numbers"))?;
    Ok(bytes)
}

/// Where passwords are checked.
enum Passwords {
    None,
    File {
        path: String,
        users: RefCell<Arc<Users>>,
        reloading: tokio::sync::Mutex<()>,
    },
    /// Loaded when the first listener needs it.
    Library {
        directories: Option<String>,
        name: String,
        loaded: OnceCell<Result<Cyrus, String>>,
    },
}

pub(super) struct Auth {
    passwords: Passwords,
    checks: Queue,
    services: RefCell<HashMap<String, Rc<Service>>>,
    /// Logins in progress, by connection number.
    conversations: RefCell<HashMap<u64, mpsc::Sender<SaslMessage>>>,
}

impl Auth {
    pub fn new(config: &Config) -> Result<Auth, ControlError> {
        let router = config.singleton("router");
        let directories = router.text("saslConfigDir");
        let passwords = if let Some(path) = router.text("saslUsersFile") {
            let users = read_users(&path).map_err(|error| ControlError::Configuration(router.line, error))?;
            Passwords::File { path, users: RefCell::new(users), reloading: Default::default() }
        } else if directories.is_some() || router.explicit("saslConfigName").is_some() || needs_packaged(config) {
            let name = router.text("saslConfigName").unwrap_or_default();
            Passwords::Library { directories, name, loaded: OnceCell::new() }
        } else {
            Passwords::None
        };
        let checks = Queue::new(CHECKS_RUNNING_MAX);
        let auth = Auth { passwords, checks, services: RefCell::default(), conversations: RefCell::default() };
        for section in config.sections("authServicePlugin") {
            auth.add_service(section).map_err(|error| ControlError::Configuration(section.line, error))?;
        }
        Ok(auth)
    }

    fn add_service(&self, section: &Configured) -> Result<(), String> {
        let service = Rc::new(Service::new(section)?);
        self.services.borrow_mut().insert(section.text("name").unwrap_or_default(), service);
        Ok(())
    }

    /// Returns how a listener authenticates its peers.
    pub fn authenticator(&self, listener: &Configured) -> Result<Authenticator, String> {
        let mut allowed = listener.sasl_mechanisms();
        if let Some(name) = listener.text("saslPlugin") {
            return match self.services.borrow().contains_key(&name) {
                true => Ok(Authenticator::Service { name, allowed }),
                false => Err(format!("saslPlugin: there is no authServicePlugin '{name}'")),
            };
        }
        let around =
            |names: &[&str]| [&["EXTERNAL"], names, &["ANONYMOUS"]].concat().into_iter().map(str::to_owned).collect();
        let available: Vec<String> = match &self.passwords {
            Passwords::File { .. } => around(&Users::MECHANISMS),
            Passwords::Library { directories, name, loaded } if allowed.is_empty() || listener.asks_for_passwords() => {
                loaded.get_or_init(|| Cyrus::load(directories.clone(), name.clone())).as_ref()?.mechanisms().to_vec()
            }
            Passwords::Library { .. } | Passwords::None => around(&[]),
        };
        if allowed.is_empty() {
            return Ok(Authenticator::Local(available));
        }
        allowed.retain(|name| available.contains(name));
        Ok(Authenticator::Local(allowed))
    }
}

/// qdrouterd finds its packaged configuration without being told.
fn needs_packaged(config: &Config) -> bool {
    config.sections("listener").any(Configured::asks_for_passwords) && Path::new(PACKAGED_CONFIGURATION).exists()
}

fn read_users(path: &str) -> Result<Arc<Users>, String> {
    let users = std::fs::read(path).map_err(|error| error.to_string()).and_then(|bytes| Users::parse(&bytes));
    users.map(Arc::new).map_err(|error| format!("saslUsersFile {path}: {error}"))
}

impl Management {
    /// Rereads the users file, if there is one. On error the previous users stay in force.
    pub(super) async fn reload_users(&self) -> Option<Result<String, String>> {
        let Passwords::File { path, users, reloading } = &self.services.auth.passwords else { return None };
        // An older read must not finish after a newer one.
        let _turn = reloading.lock().await;
        let file = path.clone();
        let read = tokio::task::spawn_blocking(move || read_users(&file)).await;
        let result = read.unwrap_or_else(|error| Err(error.to_string())).map(|fresh| drop(users.replace(fresh)));
        let (level, text) = match &result {
            Ok(()) => (Level::Info, format!("Reloaded {} users from {path}", users.borrow().names().len())),
            Err(error) => (Level::Error, format!("{error}; the previous users stay in force")),
        };
        self.reporter.borrow_mut().log().write(Module::Server, level, format_args!("{text}"));
        Some(result.map(|()| "saslUsersFile".to_owned()))
    }

    pub(super) fn edit_auth_service(&self, edit: &Edit) -> Result<(), Response> {
        let refuse = |text: String| Response::error(Status::BadRequest, text);
        if edit.operation != Operation::Delete {
            return self.services.auth.add_service(&edit.section).map_err(refuse);
        }
        let name = edit.section.text("name");
        let agent = self.agent.borrow();
        if let Some((listener, _)) =
            agent.configured("listener").find(|(_, section)| section.text("saslPlugin") == name)
        {
            return Err(refuse(format!("the authServicePlugin is in use by {}", listener.identity)));
        }
        self.services.auth.services.borrow_mut().remove(&name.unwrap_or_default());
        Ok(())
    }
}
