//! Run-time changes to configuration entities that one of the control thread's services applies.

use super::agent::{no_content, Agent, Step};
use super::datum::Datum;
use super::message::{Response, Status};
use super::store::Entity;
use crate::config::schema::Operation;
use crate::config::Configured;

/// What a request needs from the control thread.
pub(crate) enum Plan {
    Step(Step),
    Edit(Edit),
    /// Reread certificates and users, as on SIGHUP.
    Reload,
}

/// A validated change. Apply it, then pass it to [`Agent::commit`].
pub(crate) struct Edit {
    pub operation: Operation,
    /// The entity as created or updated, or as it is before its deletion.
    pub entity: Entity,
    /// The same as a configuration section.
    pub section: Configured,
}

impl Response {
    /// The response to RELOAD, given the name or the error of each item.
    pub(crate) fn reloaded(results: &[Result<String, String>]) -> Response {
        let reloaded: Vec<&str> = results.iter().flatten().map(String::as_str).collect();
        let errors: Vec<String> = results.iter().cloned().filter_map(Result::err).collect();
        if !errors.is_empty() {
            let others = if reloaded.is_empty() { "nothing".to_owned() } else { reloaded.join(", ") };
            return Response::error(Status::InternalError, format!("{}; reloaded: {others}", errors.join("; ")));
        }
        let mut body = super::out::Out::default();
        body.json(&serde_json::json!({ "reloaded": reloaded }));
        Response::ok(body)
    }
}

impl Agent {
    /// Records an applied change and returns the response to its request.
    pub(crate) fn commit(&mut self, edit: Edit) -> Response {
        let Edit { operation, mut entity, section } = edit;
        self.store.remove(entity.number);
        let response = match operation {
            Operation::Delete => return no_content(),
            Operation::Create => self.show(&entity, Status::Created),
            Operation::Read | Operation::Update => self.show(&entity, Status::Ok),
        };
        entity.section = Some(section);
        self.store.keep(entity);
        response
    }

    /// Returns the stored entities of a configuration entity, such as `"autoLink"`, with their sections.
    pub(crate) fn configured<'a>(&'a self, entity: &str) -> impl Iterator<Item = (&'a Entity, &'a Configured)> {
        let kind = crate::config::schema::find(entity).and_then(|entity| self.schema().find(entity.type_name));
        let entities = kind.into_iter().flat_map(|kind| self.store.of(kind));
        entities.filter_map(|entity| Some((entity, entity.section.as_ref()?)))
    }

    /// Makes the entities that are scoped to connection `[Cn]` visible, and hides those of other connections.
    pub(crate) fn for_connection(&mut self, connection: u64) -> &mut Agent {
        self.store.viewer = connection;
        self
    }

    /// Removes an entity that has ended by itself.
    pub(crate) fn forget(&mut self, number: u64) {
        self.store.remove(number);
    }

    /// Sets a status attribute of a stored entity. Does nothing if the entity has been deleted.
    pub(crate) fn set_attribute(&mut self, number: u64, name: &str, value: Datum) {
        if let Some(entity) = self.store.get_mut(number) {
            entity.attributes.insert(name.to_owned(), value);
        }
    }
}
