//! Builds a shard's [`Endpoint`] from a `listener` or `connector` section, at start-up and at run time.

use super::services::Services;
use crate::config::Configured;
use crate::dispatch::Profile;
use crate::link::Role;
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
        };
        Ok(Endpoint { profile: Arc::new(profile) })
    }
}
