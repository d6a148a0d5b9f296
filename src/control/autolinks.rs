//! Autolinks and address phases on the control thread: from configuration and management to the shards, and their
//! status back.

use super::management::Management;
use crate::config::schema::Operation;
use crate::config::Configured;
use crate::dispatch::autolink::{AutoLink, LinkStatus, StatusChange};
use crate::dispatch::link_route::Selector;
use crate::link::Direction;
use crate::log::{Level, Module};
use crate::management::{Datum, Edit, Entity};
use crate::routing::Phases;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// Autolinks that one task on a shard adds.
const BATCH: usize = 128;

struct Tracked {
    label: String,
    address: String,
    /// By connection number.
    statuses: BTreeMap<u64, LinkStatus>,
}

#[derive(Default)]
pub(super) struct AutoLinks {
    tracked: RefCell<BTreeMap<u64, Tracked>>,
    /// Held while the configured autolinks go out, so that no deletion overtakes them.
    starting: Arc<tokio::sync::Mutex<()>>,
}

impl AutoLinks {
    fn track(&self, entity: &Entity, section: &Configured) -> Arc<AutoLink> {
        let label = entity.name.clone().unwrap_or_else(|| entity.identity.clone());
        self.tracked.borrow_mut().insert(
            entity.number,
            Tracked { label, address: section.text("address").unwrap_or_default(), statuses: BTreeMap::new() },
        );
        let (is_incoming, is_fallback) =
            (section.text("direction").as_deref() == Some("in"), section.boolean("fallback"));
        Arc::new(AutoLink {
            number: entity.number,
            address: section.text("address").unwrap_or_default(),
            external_address: section.text("externalAddress"),
            direction: if is_incoming { Direction::Incoming } else { Direction::Outgoing },
            phase: section.integer("phase").map_or(u8::from(is_incoming && !is_fallback), |phase| phase as u8),
            is_fallback,
            selector: Selector::of(section.text("connection"), section.text("containerId")),
        })
    }
}

/// Returns the phases of an `address` section.
pub(super) fn phases(section: &Configured) -> Phases {
    Phases {
        ingress: section.integer("ingressPhase").unwrap_or(0) as u8,
        egress: section.integer("egressPhase").map_or(section.boolean("waypoint").into(), |phase| phase as u8),
        has_fallback: section.boolean("enableFallback"),
    }
}

impl Management {
    pub(super) fn start_autolinks(self: &Rc<Self>) {
        let autolinks = &self.services.autolinks;
        let all: Vec<_> = self
            .agent
            .borrow()
            .configured("autoLink")
            .map(|(entity, section)| autolinks.track(entity, section))
            .collect();
        let (shards, starting) = (self.shards.clone(), autolinks.starting.clone().try_lock_owned());
        tokio::task::spawn_local(async move {
            for batch in all.chunks(BATCH).map(<[_]>::to_vec) {
                shards.run_all(|dispatch, now| batch.into_iter().for_each(|one| dispatch.add_autolink(one, now))).await;
            }
            drop(starting);
        });
    }

    pub(super) async fn edit_autolink(&self, edit: &mut Edit) {
        let (autolinks, number) = (&self.services.autolinks, edit.entity.number);
        drop(autolinks.starting.lock().await);
        if edit.operation == Operation::Delete {
            for shard in 0..self.shards.len() {
                self.shards.call(shard, move |dispatch, _| dispatch.remove_autolink(number)).await;
            }
            autolinks.tracked.borrow_mut().remove(&number);
            return;
        }
        let autolink = autolinks.track(&edit.entity, &edit.section);
        self.shards.run_all(|dispatch, now| dispatch.add_autolink(autolink, now)).await;
        // A shard may have reported before the entity is stored.
        let attributes = autolinks.tracked.borrow().get(&number).map(Tracked::attributes).unwrap_or_default();
        edit.entity.attributes.extend(attributes.into_iter().map(|(name, value)| (name.to_owned(), value)));
    }

    pub(super) fn handle_autolink_status(&self, StatusChange { autolink, container, status }: StatusChange) {
        let mut tracked = self.services.autolinks.tracked.borrow_mut();
        let Some(tracked) = tracked.get_mut(&autolink) else { return };
        let event = match &status {
            LinkStatus::Inactive => Some("Deactivated".to_owned()),
            LinkStatus::Failed(error) => Some(format!("Activation Failed. {error}")),
            LinkStatus::Attaching => None,
            LinkStatus::Active(_) => Some("Activated".to_owned()),
        };
        if let Some(event) = event {
            let Tracked { label, address, .. } = &tracked;
            self.reporter.borrow_mut().log().write(
                Module::RouterCore,
                Level::Info,
                format_args!("Auto Link {event} '{label}' on {container}, address {address}"),
            );
        }
        match status {
            LinkStatus::Inactive => tracked.statuses.remove(&container.number),
            status => tracked.statuses.insert(container.number, status),
        };
        for (name, value) in tracked.attributes() {
            self.agent.borrow_mut().set_attribute(autolink, name, value);
        }
    }
}

impl Tracked {
    /// Returns the status on the best connection, and the error of a connection on which the link has failed.
    fn attributes(&self) -> Vec<(&'static str, Datum)> {
        let (status, link) = match self.statuses.values().max() {
            None | Some(LinkStatus::Inactive) => ("inactive", Datum::null()),
            Some(LinkStatus::Failed(_)) => ("failed", Datum::null()),
            Some(LinkStatus::Attaching) => ("attaching", Datum::null()),
            Some(LinkStatus::Active(link)) => ("active", Datum::text(&link.to_string())),
        };
        let mut attributes = vec![("operStatus", Datum::text(status)), ("linkRef", link)];
        if let Some(LinkStatus::Failed(error)) = self.statuses.values().min() {
            attributes.push(("lastError", Datum::text(error)));
        }
        attributes
    }
}
