//! Builds a shard's [`Endpoint`] from a `listener` or `connector` section, at start-up and at run time.

use super::connectors::failover;
use super::services::Services;
use crate::config::{Configured, FailoverUrl, Value};
use crate::dispatch::Profile;
use crate::engine::OpenProperties;
use crate::link::Role;
use crate::management::Datum;
use crate::security::Login;
use crate::shard::Endpoint;
use std::sync::Arc;

impl Services {
    /// Returns the endpoint, or the reason why the section cannot be served.
    pub(super) fn endpoint(&self, section: &Configured) -> Result<Endpoint, String> {
        let profile = Profile {
            name: section.text("name"),
            role: section.text("role").and_then(|role| Role::from_name(&role)).unwrap_or_default(),
            cost: section.integer("cost").map_or(1, |cost| cost as u32),
            is_connector: section.entity == "connector",
            access: self.access_rules(section)?,
            connector: None,
            logged_components: section
                .list("messageLoggingComponents")
                .into_iter()
                .filter(|name| name != "none")
                .collect(),
            login: (section.entity == "connector").then(|| login(section)),
            open_properties: open_properties(section)?,
        };
        Ok(Endpoint { profile: Arc::new(profile), tls: self.tls.of_endpoint(section)? })
    }
}

fn login(section: &Configured) -> Login {
    let mechanisms = Some(section.list("saslMechanisms")).filter(|names| !names.is_empty());
    Login { mechanisms, user: section.text("saslUsername"), password: section.text("saslPassword") }
}

fn open_properties(section: &Configured) -> Result<OpenProperties, String> {
    let mut properties = OpenProperties::default();
    let urls = section.list("failoverUrls").iter().map(|url| FailoverUrl::parse(url)).collect::<Result<Vec<_>, _>>()?;
    if !urls.is_empty() {
        failover::encode(properties.add(failover::PROPERTY), &urls);
    }
    if let Some(Value::Map(map)) = section.explicit("openProperties") {
        for (key, value) in map {
            properties.add(key).extend_from_slice(Datum::json(value).bytes());
        }
    }
    Ok(properties)
}
