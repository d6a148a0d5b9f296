//! Checks of the authentication and policy settings, and the groups of a vhost.

use super::check::Checked;
use super::problem::{closest, Report};
use super::{schema, value, Configured, Raw, Value};

/// qdrouterd ignores this attribute in a group, and existing files have it.
const IGNORED_IN_GROUP: &str = "maxConnections";

impl Configured {
    /// Returns `saslMechanisms` in upper case.
    pub(crate) fn sasl_mechanisms(&self) -> Vec<String> {
        self.list("saslMechanisms").iter().map(|name| name.to_ascii_uppercase()).collect()
    }

    /// Returns whether a listener's settings call for passwords that this router checks.
    pub(crate) fn asks_for_passwords(&self) -> bool {
        let mechanisms = self.sasl_mechanisms();
        let is_named = mechanisms.iter().any(|name| name != "ANONYMOUS" && name != "EXTERNAL");
        self.text("saslPlugin").is_none() && (is_named || mechanisms.is_empty() && self.boolean("authenticatePeer"))
    }

    /// Returns a vhost's groups by name, each as a section of its own.
    pub(crate) fn groups(&self) -> Result<Vec<(String, Configured)>, String> {
        let Some(Value::Map(groups)) = self.explicit("groups") else { return Ok(Vec::new()) };
        let named =
            |(name, settings): (&String, _)| Ok((name.clone(), group(name, settings).map_err(|all| all.join("; "))?));
        groups.iter().map(named).collect()
    }
}

/// Cuts a malformed line after the word "password", so that an error can quote it.
pub(super) fn hide_password(line: &str) -> String {
    match line.to_ascii_lowercase().find("password") {
        Some(start) => format!("{}…", &line[..start + "password".len()]),
        None => line.to_owned(),
    }
}

fn group(name: &str, settings: &serde_json::Value) -> Result<Configured, Vec<String>> {
    let (Some(entity), Some(settings)) = (schema::find("vhostUserGroupSettings"), settings.as_object()) else {
        return Err(vec![format!("groups: '{name}' is not a map of attributes")]);
    };
    let (mut values, mut problems) = (Vec::new(), Vec::new());
    for (key, value) in settings.iter().filter(|(key, _)| *key != IGNORED_IN_GROUP) {
        let parsed = schema::attribute_of(entity, key).and_then(|attribute| {
            let raw = Raw::from_json(value).ok_or_else(|| format!("'{key}' can't be a list of lists or of maps"))?;
            Ok(value::parse(attribute, &raw)?.map(|value| (attribute.name, value)))
        });
        match parsed {
            Ok(value) => values.extend(value),
            Err(problem) => problems.push(format!("groups: {name}: {problem}")),
        }
    }
    problems.is_empty().then_some(Configured { entity: entity.name, line: 0, values }).ok_or(problems)
}

pub(super) fn check(sections: &[Checked], report: &mut Report) {
    let of = |entity: &'static str| sections.iter().filter(move |section| section.entity.name == entity);
    let has_users_file = of("router").any(|router| router.stated_text("saslUsersFile").is_some());
    let library = of("router")
        .find(|router| router.stated_text("saslConfigDir").or(router.stated_text("saslConfigName")).is_some());
    if let (true, Some(router)) = (has_users_file, library) {
        router.error("saslUsersFile", "saslUsersFile cannot be combined with a libsasl2 configuration", report);
    }
    for listener in of("listener") {
        check_listener(listener, has_users_file || library.is_some(), report);
    }
    for section in sections {
        let is_exempt = matches!(
            (section.entity.name, section.stated_choice("role")),
            (_, Some("inter-router")) | ("connector", Some("edge"))
        );
        if is_exempt && section.stated_text("policyVhost").is_some() {
            section.warning("policyVhost", "policyVhost has no effect with this role", report);
        }
        let is_bare = |text: &str| !matches!(text.split_once(':'), Some(("env" | "file" | "pass", _)));
        if section.stated_text("saslPassword").is_some_and(is_bare) {
            section.warning(
                "saslPassword",
                "saslPassword is used as it stands; prefix it with file:, env: or pass:",
                report,
            );
        }
    }
    of("vhost").for_each(|vhost| check_groups(vhost, report));
    let uses_vhosts = |section: &&Checked| {
        section.entity.name == "vhost"
            || section.stated_text("policyVhost").or(section.stated_text("policyDir")).is_some()
    };
    let is_enabled = of("policy").any(|policy| policy.boolean("enableVhostPolicy"));
    if let Some(section) = sections.iter().find(uses_vhosts).filter(|_| !is_enabled) {
        section.warning("", "vhosts are not enforced unless the policy section sets enableVhostPolicy", report);
    }
    for listener in of("listener").filter(|listener| !is_enabled && listener.boolean("multiTenant")) {
        let text = "tenants are not isolated unless the policy section sets enableVhostPolicy";
        listener.warning("multiTenant", text, report);
    }
    // The vhosts of a policyDir are not known until start-up.
    if let Some(policy) = of("policy").find(|policy| is_enabled && policy.stated_text("policyDir").is_none()) {
        check_vhost_names(policy, sections, report);
    }
}

fn check_vhost_names(policy: &Checked, sections: &[Checked], report: &mut Report) {
    let vhosts: Vec<_> = sections.iter().filter(|section| section.entity.name == "vhost").collect();
    if vhosts.is_empty() {
        return policy.warning("enableVhostPolicy", "no client can connect: add a vhost or a policyDir", report);
    }
    let names: Vec<String> = vhosts
        .iter()
        .flat_map(|vhost| vhost.text("hostname").into_iter().chain(vhost.configured().list("aliases")))
        .collect();
    if let Some(default) = policy.text("defaultVhost").filter(|name| !names.contains(name)) {
        let similar = closest(&default, names.iter().map(String::as_str));
        // Having no default vhost is a valid choice, unless the file seems to name one.
        if similar.is_some() || default != "$default" {
            let text = format!("defaultVhost: there is no vhost '{default}', so other host names are refused");
            policy.warning("defaultVhost", text + &schema::did_you_mean(similar), report);
        }
    }
    if policy.boolean("enableVhostNamePatterns") && names.iter().any(|name| name.contains(['*', '#'])) {
        return;
    }
    let effect = match policy.text("defaultVhost").filter(|name| names.contains(name)) {
        Some(default) => format!("'{default}' applies"),
        None => "connections are refused".to_owned(),
    };
    for section in sections {
        if let Some(name) = section.stated_text("policyVhost").filter(|name| !names.iter().any(|known| known == name)) {
            let suggestion = schema::did_you_mean(closest(name, names.iter().map(String::as_str)));
            let text = format!("policyVhost: there is no vhost '{name}', so {effect}{suggestion}");
            section.warning("policyVhost", text, report);
        }
    }
}

fn check_listener(listener: &Checked, has_passwords: bool, report: &mut Report) {
    let settings = listener.configured();
    let mechanisms = settings.sasl_mechanisms();
    let has_plugin = listener.stated_text("saslPlugin").is_some();
    let may_use_certificates = mechanisms.is_empty() && listener.stated_text("sslProfile").is_some();
    if settings.asks_for_passwords() && !has_passwords && !may_use_certificates {
        let text = "passwords need the router's saslUsersFile or saslConfigDir, or /etc/sasl2/qdrouterd.conf";
        listener.warning("saslMechanisms", text, report);
    }
    if settings.boolean("authenticatePeer") {
        if mechanisms == ["ANONYMOUS"] {
            listener.warning("saslMechanisms", "nobody can connect: authenticatePeer rules out ANONYMOUS", report);
        }
    } else if has_plugin || !mechanisms.is_empty() && !mechanisms.iter().any(|name| name == "ANONYMOUS") {
        listener.warning("saslMechanisms", "clients can skip SASL unless authenticatePeer is set", report);
    }
    if settings.boolean("multiTenant") && matches!(listener.stated_choice("role"), Some("inter-router" | "edge")) {
        listener.error("multiTenant", "multiTenant needs role normal or route-container", report);
    }
}

fn check_groups(vhost: &Checked, report: &mut Report) {
    let Some(Value::Map(groups)) = vhost.stated("groups") else { return };
    for (name, settings) in groups {
        if settings.get(IGNORED_IN_GROUP).is_some() {
            vhost.warning(
                "groups",
                format!("groups: {name}: {IGNORED_IN_GROUP} is ignored; set it on the vhost"),
                report,
            );
        }
        match group(name, settings) {
            Ok(group) => {
                let warn = |text: &str, report: &mut Report| {
                    vhost.warning("groups", format!("groups: {name}: {text}"), report)
                };
                if group.list("remoteHosts").is_empty() && name != "$connector" {
                    warn("without remoteHosts its users cannot connect", report);
                }
                suspicious_rules(&group).iter().for_each(|text| warn(text, report));
            }
            Err(problems) => problems.into_iter().for_each(|problem| vhost.error("groups", problem, report)),
        }
    }
}

/// Describes the address rules in which an apparent wildcard or variable is plain text.
fn suspicious_rules(group: &Configured) -> Vec<String> {
    let mut found = Vec::new();
    for (names, patterns) in [("sources", "sourcePattern"), ("targets", "targetPattern")] {
        for rule in group.list(names).iter().filter(|rule| rule.strip_suffix('*').unwrap_or(rule).contains('*')) {
            found.push(format!("'{rule}': in {names}, * is a wildcard only at the end; use {patterns}"));
        }
        for rule in [names, patterns].into_iter().flat_map(|attribute| group.list(attribute)) {
            if rule.replace("${user}", "").contains("${") {
                found.push(format!("'{rule}': the only variable is ${{user}}"));
            }
        }
    }
    found
}
