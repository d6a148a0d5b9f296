//! Loads the policy, admits connections, and connects the policy to management.

use super::management::Management;
use super::services::Services;
use super::ControlError;
use crate::config::schema::Operation;
use crate::config::{self, Config, Configured};
use crate::dispatch::AccessRules;
use crate::ids::{ConnectionId, ShardId};
use crate::link::Role;
use crate::log::{Level, Module};
use crate::management::{Edit, Request, Response, RowUpdate, Status};
use crate::policy::{Applicant, Group, Policy, Vhost};
use std::cell::{Cell, RefCell};
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

pub(super) struct PolicyService {
    policy: RefCell<Policy>,
    /// The vhosts of `policyDir`, until management has them.
    from_directory: Cell<Vec<Configured>>,
    /// Some connection has been admitted with restrictions.
    has_admitted: Cell<bool>,
}

impl PolicyService {
    pub fn new(config: &Config) -> Result<PolicyService, ControlError> {
        let settings = config.singleton("policy");
        let mut policy = Policy::new(&settings);
        let mut add = |section: &Configured| policy.insert(compile(section)?);
        for section in config.sections("vhost") {
            add(section).map_err(|error| ControlError::Configuration(section.line, error))?;
        }
        let invalid = |error| ControlError::Configuration(settings.line, format!("policyDir: {error}"));
        let mut from_directory = Vec::new();
        for path in settings.text("policyDir").map_or(Ok(Vec::new()), |path| policy_files(&path)).map_err(invalid)? {
            let name = path.display().to_string();
            let text = std::fs::read(&path)
                .map(|bytes| config::decode(&bytes))
                .map_err(|error| invalid(format!("{name}: {error}")))?;
            for section in config::load(&text, &name).map_err(|error| invalid(error.to_string()))?.entities {
                let added = if section.entity == "vhost" { add(&section) } else { Err("expected a vhost".to_owned()) };
                added.map_err(|error| invalid(format!("{name}:{}: {error}", section.line)))?;
                from_directory.push(section);
            }
        }
        Ok(PolicyService { policy: policy.into(), from_directory: from_directory.into(), has_admitted: false.into() })
    }
}

fn policy_files(directory: &str) -> Result<Vec<PathBuf>, String> {
    let paths = std::fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = paths.map_err(|error| format!("{directory}: {error}"))?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    paths.sort();
    Ok(paths)
}

/// May block: it resolves the names in `remoteHosts`.
fn compile(section: &Configured) -> Result<Arc<Vhost>, String> {
    let resolve = |host: &str| match (host, 0).to_socket_addrs() {
        Ok(addresses) => Ok(addresses.map(|address| address.ip()).collect()),
        Err(error) => Err(error.to_string()),
    };
    Vhost::new(section, &resolve).map(Arc::new)
}

impl Services {
    /// Returns how a listener or connector authenticates and restricts its connections.
    pub(super) fn access_rules(&self, section: &Configured) -> Result<AccessRules, String> {
        let policy = self.policy.policy.borrow();
        let role = section.text("role").and_then(|role| Role::from_name(&role)).unwrap_or_default();
        let policy_vhost = section.text("policyVhost");
        if section.entity == "connector" {
            let is_client = matches!(role, Role::Normal | Role::RouteContainer);
            let needs_admission = is_client && policy_vhost.is_some() && policy.restricts_clients();
            return Ok(AccessRules { needs_admission, policy_vhost, ..AccessRules::default() });
        }
        let is_multi_tenant = section.boolean("multiTenant");
        let is_restricted = policy.restricts_clients() || is_multi_tenant || section.text("saslPlugin").is_some();
        Ok(AccessRules {
            authenticator: Some(self.auth.authenticator(section)?),
            totals: Some(policy.totals().clone()),
            needs_admission: is_restricted && role != Role::InterRouter,
            policy_vhost,
            is_multi_tenant,
        })
    }
}

impl Management {
    pub(super) fn start_policy(&self) {
        let mut agent = self.agent.borrow_mut();
        self.services.policy.from_directory.take().into_iter().for_each(|section| agent.add_vhost(section));
        agent.configured("vhost").for_each(|(_, section)| self.log_vhost("Created", section));
    }

    fn log_vhost(&self, action: &str, section: &Configured) {
        let name = section.text("hostname").unwrap_or_default();
        let mut reporter = self.reporter.borrow_mut();
        reporter.log().write(Module::Policy, Level::Info, format_args!("{action} policy rules for vhost {name}"));
    }

    pub(super) fn admit(self: &Rc<Self>, shard: ShardId, id: ConnectionId, applicant: Applicant) {
        self.services.policy.has_admitted.set(true);
        let decision = self.services.policy.policy.borrow_mut().admit(applicant);
        let shards = self.shards.clone();
        tokio::task::spawn_local(async move {
            shards.run(usize::from(shard.0), move |dispatch, now| dispatch.admission_decided(id, decision, now)).await
        });
    }

    pub(super) async fn edit_vhost(&self, edit: &Edit) -> Result<(), Response> {
        // The status and the prefix are qdrouterd's.
        let refuse = |error: String| Response::error(Status::InternalError, format!("PolicyError: {error}"));
        let policy = &self.services.policy.policy;
        let action = if edit.operation == Operation::Delete {
            policy.borrow_mut().remove(&edit.section.text("hostname").unwrap_or_default());
            "Deleted"
        } else {
            let section = edit.section.clone();
            let vhost = tokio::task::spawn_blocking(move || compile(&section)).await;
            let vhost = vhost.unwrap_or_else(|error| Err(error.to_string())).map_err(refuse)?;
            match edit.operation {
                Operation::Create => policy.borrow_mut().insert(vhost).map(|()| "Created").map_err(refuse)?,
                _ => policy.borrow_mut().replace(vhost).map(|()| "Updated").map_err(refuse)?,
            }
        };
        self.log_vhost(action, &edit.section);
        Ok(())
    }

    /// Brings the statistics up to date that a request may read.
    pub(super) fn refresh_policy_statistics(&self, request: &Request) {
        let (mut agent, policy) = (self.agent.borrow_mut(), self.services.policy.policy.borrow());
        if agent.may_read(request, "policy") {
            agent.set_policy_statistics(&policy.totals().statistics());
        }
        if agent.may_read(request, "vhostStats") {
            agent.set_vhost_statistics(policy.vhost_statistics());
        }
    }

    /// Closing a connection or a link needs `allowAdminStatusUpdate`.
    pub(super) async fn authorize_row_change(&self, connection: u64, update: &RowUpdate) -> Result<(), Response> {
        if !matches!(update, RowUpdate::Connection { close: true, .. } | RowUpdate::Link { detach: true }) {
            return Ok(());
        }
        self.require(connection, "allowAdminStatusUpdate", |group| group.allows_admin_status_update).await
    }

    /// Refuses a management request of connection `[Cn]` unless its group has the permission named `setting`.
    pub(super) async fn require(
        &self,
        connection: u64,
        setting: &'static str,
        allows: fn(&Group) -> bool,
    ) -> Result<(), Response> {
        if !self.services.policy.has_admitted.get() {
            return Ok(());
        }
        for shard in 0..self.shards.len() {
            let ask = self
                .shards
                .call(shard, move |dispatch, now| dispatch.authorize_request(connection, setting, allows, now));
            if ask.await == Some(true) {
                return Ok(());
            }
        }
        // This includes a connection that has closed meanwhile, whose group is no longer known.
        Err(Response::error(Status::Forbidden, "You are not allowed to perform this operation."))
    }
}
