//! Typed access to checked sections, with the schema's defaults filled in.

use super::{schema, value, Config, Configured, ListenerConfig, Value};

impl Config {
    /// Returns the sections of one entity, such as `"connector"`, in file order.
    pub(crate) fn sections<'a>(&'a self, entity: &'a str) -> impl Iterator<Item = &'a Configured> {
        self.entities.iter().filter(move |section| section.entity == entity)
    }

    /// Returns the section that `self.listeners[index]` was built from, or all defaults for one that a program added.
    /// Returns `None` if the section cannot be told from that of a listener which a program removed.
    pub(crate) fn listener_section(&self, index: usize) -> Option<Configured> {
        let listener = &self.listeners[index];
        // In the JSON form several sections can share a line.
        let is_source = |section: &Configured, listener: &ListenerConfig| {
            section.line == listener.line && section.text("name") == listener.name
        };
        let is_twin = |other: &&ListenerConfig| other.line == listener.line && other.name == listener.name;
        let twins = self.listeners.iter().filter(is_twin).count();
        let earlier = self.listeners[..index].iter().filter(is_twin).count();
        let sections: Vec<_> = self.sections("listener").filter(|section| is_source(section, listener)).collect();
        match sections[..] {
            [] => Some(Configured { entity: "listener", line: listener.line, values: Vec::new() }),
            [only] => Some(only.clone()),
            _ => (sections.len() == twins).then(|| sections[earlier].clone()),
        }
    }

    /// Returns the section of a singleton entity, or one with all defaults if the file has none.
    pub(crate) fn singleton(&self, entity: &'static str) -> Configured {
        self.sections(entity).next().cloned().unwrap_or(Configured { entity, line: 0, values: Vec::new() })
    }
}

impl Configured {
    /// Returns an attribute only if the section sets it.
    pub(crate) fn explicit(&self, name: &str) -> Option<&Value> {
        self.values.iter().find(|(given, _)| *given == name).map(|(_, value)| value)
    }

    /// Returns an attribute or its default.
    pub(crate) fn value(&self, name: &str) -> Option<Value> {
        self.explicit(name).cloned().or_else(|| {
            let attribute = schema::find(self.entity)?.attribute(name)?;
            value::parse_text(attribute, attribute.default?).ok()
        })
    }

    /// Returns a text, path, choice or port name. An empty text counts as unset.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        match self.value(name)? {
            Value::Text(text) | Value::Port { name: text, .. } if !text.is_empty() => Some(text),
            Value::Choice(word) => Some(word.to_owned()),
            _ => None,
        }
    }

    pub(crate) fn boolean(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Boolean(true))
    }

    pub(crate) fn integer(&self, name: &str) -> Option<u64> {
        match self.value(name)? {
            Value::Integer(number) => Some(number),
            _ => None,
        }
    }

    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Some(Value::List(items)) => items,
            _ => Vec::new(),
        }
    }
}
