//! The router's `sslProfile` entities: loading, reloading and run-time changes.
//!
//! A profile changes as a whole or not at all. Its files are read and a context is built for every endpoint that uses
//! it; only then are the contexts replaced. Open connections are not affected.

use super::log::Log;
use super::management::Management;
use super::{password, ControlError};
use crate::config::schema::Operation;
use crate::config::{tls_versions, Config, Configured};
use crate::dispatch::TransportEvent;
use crate::log::{Level, Module};
use crate::management::{Edit, Response, Status};
use crate::transport::tls::{Context, Handle, Profile, Settings, Usage};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use tokio::sync::Mutex;

/// The entities that can name a profile.
const USERS: [&str; 3] = ["listener", "connector", "authServicePlugin"];

#[derive(Default)]
pub(super) struct Profiles {
    entries: RefCell<BTreeMap<String, Entry>>,
    /// Serializes changes, so that a slow reload cannot bring back a deleted profile.
    changing: Mutex<()>,
}

struct Entry {
    section: Configured,
    /// An error only for a profile that nothing used at start-up.
    profile: Result<Profile, String>,
    /// One for each distinct usage.
    handles: Vec<Arc<Handle>>,
}

/// When the first certificate in one of a profile's files expires.
pub(super) struct Expiry {
    pub profile: String,
    pub attribute: &'static str,
    /// Seconds since 1970.
    pub at: u64,
}

impl Profiles {
    /// Loads the profiles of the configuration file. A faulty one is an error if it is used, otherwise a warning.
    pub fn load(config: &Config, log: &mut Log) -> Result<Profiles, ControlError> {
        let mut profiles = Profiles::default();
        for section in config.sections("sslProfile") {
            let (name, profile) = (name_of(section), read(section));
            match &profile {
                Err(error) if config.entities.iter().any(|user| uses(user, &name)) => {
                    return Err(ControlError::Configuration(section.line, error.clone()));
                }
                Err(error) => log.write(Module::Server, Level::Warning, format_args!("{error}")),
                Ok(profile) if has_expired(profile) => {
                    log.write(Module::Server, Level::Warning, format_args!("{}", about(&name, EXPIRED)));
                }
                Ok(_) => {}
            }
            profiles.entries.get_mut().insert(name, Entry { section: section.clone(), profile, handles: Vec::new() });
        }
        Ok(profiles)
    }

    /// Returns the TLS configuration of a listener or connector that has an `sslProfile`.
    pub fn of_endpoint(&self, section: &Configured) -> Result<Option<Arc<Handle>>, String> {
        let Some(name) = section.text("sslProfile") else { return Ok(None) };
        if section.entity == "connector" {
            return self.handle(&name, Usage::Client { verify_hostname: section.boolean("verifyHostname") }).map(Some);
        }
        let trusted_file = section.text("trustedCertsFile").map(PathBuf::from);
        let has_ca = trusted_file.is_some()
            || self.entries.borrow().get(&name).is_some_and(|entry| entry.section.text("caCertFile").is_some());
        let is_http = section.boolean("http") || section.text("httpRootDir").is_some();
        // The two cases in which qdrouterd demands a certificate.
        let requires_certificate = section.list("saslMechanisms").iter().any(|it| it.eq_ignore_ascii_case("EXTERNAL"))
            || is_http && has_ca && section.boolean("authenticatePeer");
        let is_required = section.boolean("requireSsl") || section.boolean("requireEncryption");
        self.handle(&name, Usage::Server { is_required, requires_certificate, trusted_file }).map(Some)
    }

    /// Returns the current configuration for a connection that the control thread makes itself.
    pub fn client_config(&self, name: &str, verify_hostname: bool) -> Result<Arc<rustls::ClientConfig>, String> {
        self.handle(name, Usage::Client { verify_hostname })?.current().client_config()
    }

    fn handle(&self, name: &str, usage: Usage) -> Result<Arc<Handle>, String> {
        let mut entries = self.entries.borrow_mut();
        let entry = entries.get_mut(name).ok_or_else(|| format!("there is no sslProfile '{name}'"))?;
        if let Some(handle) = entry.handles.iter().find(|handle| handle.usage == usage) {
            return Ok(handle.clone());
        }
        let handle = Handle::new(entry.profile.as_ref()?, usage).map_err(|error| about(name, &error))?;
        entry.handles.push(handle.clone());
        Ok(handle)
    }

    pub fn expiries(&self) -> Vec<Expiry> {
        let mut expiries = Vec::new();
        for (name, entry) in self.entries.borrow().iter() {
            let Ok(profile) = &entry.profile else { continue };
            for (attribute, at) in [("certFile", profile.certificate_expiry), ("caCertFile", profile.ca_expiry)] {
                expiries.extend(at.map(|at| Expiry { profile: name.clone(), attribute, at }));
            }
        }
        expiries
    }

    /// Creates or replaces a profile. The caller holds `changing`.
    async fn apply(&self, section: Configured) -> Result<(), String> {
        let name = name_of(&section);
        let reading = tokio::task::spawn_blocking(move || read(&section).map(|profile| (section, profile)));
        let (section, profile) = reading.await.map_err(|error| about(&name, &error.to_string()))??;

        let mut entries = self.entries.borrow_mut();
        let old = entries.get(&name);
        if has_expired(&profile) && old.is_some_and(|old| old.profile.as_ref().is_ok_and(|old| !has_expired(old))) {
            return Err(about(&name, EXPIRED));
        }
        // A handle that nothing else holds is built again on demand.
        let handles = old.into_iter().flat_map(|old| &old.handles);
        let is_used = |it: &&Arc<Handle>| Arc::strong_count(it) > 1 || matches!(it.usage, Usage::Client { .. });
        let handles: Vec<_> = handles.filter(is_used).cloned().collect();
        let contexts: Result<Vec<_>, _> = handles.iter().map(|handle| Context::new(&profile, &handle.usage)).collect();
        for (handle, context) in handles.iter().zip(contexts.map_err(|error| about(&name, &error))?) {
            handle.replace(context);
        }
        entries.insert(name, Entry { section, profile: Ok(profile), handles });
        Ok(())
    }
}

impl Management {
    /// Rereads every profile's files. Returns each name, or an error if the profile stays as it was.
    pub(super) async fn reload_tls(&self) -> Vec<Result<String, String>> {
        let profiles = &self.services.tls;
        let _changing = profiles.changing.lock().await;
        let sections: Vec<_> = profiles.entries.borrow().values().map(|entry| entry.section.clone()).collect();
        let mut results = Vec::new();
        for section in sections {
            let name = name_of(&section);
            let result = profiles.apply(section).await;
            let (level, text) = match &result {
                Ok(()) => (Level::Info, format!("Reloaded sslProfile '{name}'")),
                Err(error) => (Level::Error, format!("Reload failed, the previous files stay in force: {error}")),
            };
            self.reporter.borrow_mut().log().write(Module::Server, level, format_args!("{text}"));
            results.push(result.map(|()| format!("sslProfile '{name}'")));
        }
        results
    }

    pub(super) async fn edit_ssl_profile(&self, edit: &Edit) -> Result<(), Response> {
        let (profiles, name) = (&self.services.tls, name_of(&edit.section));
        let _changing = profiles.changing.lock().await;
        let exists = profiles.entries.borrow().contains_key(&name);
        let is_user = |entity: &&str| self.agent.borrow().configured(entity).any(|(_, user)| uses(user, &name));
        let result = match (edit.operation, USERS.into_iter().find(is_user)) {
            (operation, _) if exists == (operation == Operation::Create) => {
                Err(about(&name, "another request has just created or deleted it"))
            }
            (Operation::Delete, Some(user)) => Err(about(&name, &format!("delete the {user} that uses it first"))),
            (Operation::Delete, None) => {
                profiles.entries.borrow_mut().remove(&name);
                Ok(())
            }
            _ => profiles.apply(edit.section.clone()).await,
        };
        result.map_err(|text| Response::error(Status::BadRequest, text))
    }

    pub(super) fn handle_transport_event(&self, connection: u64, event: TransportEvent) {
        let mut reporter = self.reporter.borrow_mut();
        match event {
            TransportEvent::Secured { protocol } => reporter.secured(connection, protocol),
            TransportEvent::Failed { host, reason, suppressed } => {
                let text = format!("[C{connection}] {}", failure_line(&host, &reason, suppressed));
                reporter.log().write(Module::Server, Level::Warning, format_args!("{text}"));
            }
        }
    }
}

/// Words the log line for a failed handshake or upgrade.
pub(super) fn failure_line(peer: &str, reason: &str, suppressed: u64) -> String {
    match suppressed {
        0 => format!("Connection from {peer} failed: {reason}"),
        _ => format!("Connection from {peer} failed: {reason} ({suppressed} earlier failures were not logged)"),
    }
}

/// Returns the line and the problem of each profile whose files cannot be used on this machine.
pub(crate) fn check_tls_files(config: &Config) -> impl Iterator<Item = (usize, String)> + '_ {
    config.sections("sslProfile").filter_map(|section| match read(section) {
        Ok(profile) => has_expired(&profile).then(|| (section.line, about(&name_of(section), EXPIRED))),
        Err(error) => Some((section.line, error)),
    })
}

const EXPIRED: &str = "a certificate in certFile has expired";

fn has_expired(profile: &Profile) -> bool {
    profile.certificate_expiry.is_some_and(|at| at < UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())
}

fn name_of(section: &Configured) -> String {
    section.text("name").unwrap_or_default()
}

fn uses(section: &Configured, profile: &str) -> bool {
    section.text("sslProfile").as_deref() == Some(profile)
}

fn about(profile: &str, problem: &str) -> String {
    format!("sslProfile '{profile}': {problem}")
}

/// Reads a section's files. Blocks.
fn read(section: &Configured) -> Result<Profile, String> {
    let path = |attribute| section.text(attribute).map(PathBuf::from);
    let password = section.text("password").map(|setting| match setting.strip_prefix("literal:") {
        Some(text) => Ok(text.trim_start().to_owned().into()),
        None => password::resolve(&setting),
    });
    let password = password.or_else(|| section.text("passwordFile").map(|file| password::first_line(&file)));
    let profile = password.transpose().and_then(|password| {
        Profile::load(&Settings {
            ca_file: path("caCertFile"),
            certificate_file: path("certFile"),
            key_file: path("privateKeyFile"),
            password,
            ciphers: section.text("ciphers"),
            protocols: section.text("protocols").as_deref().map(tls_versions),
            uid_format: section.text("uidFormat").unwrap_or_default(),
            name_mapping_file: path("uidNameMappingFile"),
        })
    });
    profile.map_err(|error| about(&name_of(section), &error))
}
