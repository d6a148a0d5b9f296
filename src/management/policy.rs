//! The `policy`, `vhost` and `vhostStats` entities, as far as they do not come from the configuration file.

use super::agent::Agent;
use super::datum::Datum;
use super::message::Request;
use super::store::{self, Entity};
use crate::config::Configured;
use serde_json::Value;

impl Agent {
    /// Adds a vhost from `policyDir`.
    pub(crate) fn add_vhost(&mut self, section: Configured) {
        let Some(kind) = self.schema.find("vhost") else { return };
        let (name, attributes) = store::values(&section);
        let entity = self.store.make(&self.schema, kind, name, attributes);
        self.store.keep(Entity { section: Some(section), ..entity });
    }

    /// Returns whether a request may show entities of a type.
    pub(crate) fn may_read(&self, request: &Request, entity: &str) -> bool {
        let property = match request.text("operation").map(str::to_ascii_uppercase).as_deref() {
            Some("QUERY") => "entityType",
            Some("READ") => "type",
            _ => return false,
        };
        let wanted = request.text(property).and_then(|name| self.schema.find(name));
        wanted.zip(self.schema.find(entity)).is_none_or(|(wanted, kind)| self.schema.is_a(kind, wanted))
    }

    pub(crate) fn set_policy_statistics(&mut self, statistics: &Value) {
        let number = self.schema.find("policy").and_then(|kind| Some(self.store.of(kind).next()?.number));
        if let Some(entity) = number.and_then(|number| self.store.get_mut(number)) {
            entity.attributes.extend(attributes(statistics));
        }
    }

    /// Replaces all `vhostStats` entities.
    pub(crate) fn set_vhost_statistics(&mut self, vhosts: impl Iterator<Item = Value>) {
        let Some(kind) = self.schema.find("vhostStats") else { return };
        for number in self.store.of(kind).map(|entity| entity.number).collect::<Vec<_>>() {
            self.store.remove(number);
        }
        for statistics in vhosts {
            let entity = self.store.make(&self.schema, kind, None, attributes(&statistics).collect());
            self.store.keep(entity);
        }
    }
}

fn attributes(object: &Value) -> impl Iterator<Item = (String, Datum)> + '_ {
    object.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), Datum::json(value)))
}
