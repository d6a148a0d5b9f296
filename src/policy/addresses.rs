//! The addresses that a group may use: `sources` and `targets`, or `sourcePattern` and `targetPattern`.

use crate::routing::normalise;

const USER: &str = "${user}";
const SEPARATORS: [char; 2] = ['.', '/'];

/// An allow list. The empty list allows nothing.
#[derive(Debug, Default)]
pub(crate) struct AddressSet {
    rules: Vec<Rule>,
    has_patterns: bool,
}

/// The text of a rule, split at `${user}` if it has one.
#[derive(Debug)]
struct Rule {
    head: String,
    tail: Option<String>,
}

impl AddressSet {
    /// Each rule is an address, or a prefix followed by `*`.
    pub fn names(rules: &[String]) -> Result<AddressSet, String> {
        let rules = rules.iter().map(|rule| Rule::new(rule)).collect::<Result<_, _>>()?;
        Ok(AddressSet { rules, has_patterns: false })
    }

    /// In each rule `*` is one token and `#` any number of tokens.
    pub fn patterns(rules: &[String]) -> Result<AddressSet, String> {
        let set = AddressSet { has_patterns: true, ..AddressSet::names(rules)? };
        let is_embedded =
            |rule: &Rule| !rule.head.is_empty() && rule.tail.as_ref().is_some_and(|tail| !tail.is_empty());
        match set.rules.iter().position(is_embedded) {
            Some(index) => Err(format!("'{}': {USER} must be at the start or the end of a pattern", rules[index])),
            None => Ok(set),
        }
    }

    pub(super) fn has_patterns(&self) -> bool {
        self.has_patterns
    }

    /// Checks a normalised address against the rules that start with `scope`.
    pub(super) fn allows(&self, address: &str, user: &str, scope: &str) -> bool {
        let mut rules = self.rules.iter().filter(|rule| rule.head.starts_with(scope) && rule.applies_to(user));
        match self.has_patterns {
            true => rules.any(|rule| rule.matches_pattern(address, user)),
            false => rules.any(|rule| rule.matches_name(address, user)),
        }
    }
}

impl Rule {
    fn new(text: &str) -> Result<Rule, String> {
        let mut parts = normalise(text.trim()).split(USER).map(str::to_owned);
        let rule = Rule { head: parts.next().unwrap_or_default(), tail: parts.next() };
        match parts.next() {
            Some(_) => Err(format!("'{text}' contains {USER} more than once")),
            None => Ok(rule),
        }
    }

    /// A user's name must not widen a rule to all addresses or to the router's own.
    fn applies_to(&self, user: &str) -> bool {
        self.tail.is_none() || !(user.is_empty() || self.head.is_empty() && user.starts_with(['_', '$']))
    }

    fn matches_name(&self, address: &str, user: &str) -> bool {
        let matches =
            |rule: &str, text: &str| rule.strip_suffix('*').map_or(rule == text, |start| text.starts_with(start));
        let Some(tail) = &self.tail else { return matches(&self.head, address) };
        address
            .strip_prefix(&self.head)
            .and_then(|rest| rest.strip_prefix(user))
            .is_some_and(|rest| matches(tail, rest))
    }

    fn matches_pattern(&self, address: &str, user: &str) -> bool {
        // What remains of the token that holds the name is compared literally.
        fn beside_user<'a, I: Iterator<Item = &'a str> + Clone>(mut pattern: I, mut address: I) -> bool {
            pattern.next() == address.next() && matches_tokens(pattern, address)
        }
        match &self.tail {
            None => matches_tokens(self.head.split(SEPARATORS), address.split(SEPARATORS)),
            Some(tail) if self.head.is_empty() => address
                .strip_prefix(user)
                .is_some_and(|rest| beside_user(tail.split(SEPARATORS), rest.split(SEPARATORS))),
            Some(_) => address
                .strip_suffix(user)
                .is_some_and(|rest| beside_user(self.head.rsplit(SEPARATORS), rest.rsplit(SEPARATORS))),
        }
    }
}

/// Backtracks only to the latest `#`, so the work is at most the product of the two lengths.
fn matches_tokens<'a, I: Iterator<Item = &'a str> + Clone>(mut pattern: I, mut address: I) -> bool {
    let mut retry = None;
    loop {
        let wanted = pattern.next();
        if wanted == Some("#") {
            retry = Some((pattern.clone(), address.clone()));
            continue;
        }
        match (wanted, address.next()) {
            (None, None) => return true,
            (Some(wanted), Some(token)) if wanted == "*" || wanted == token => {}
            _ => {
                let Some((after_hash, unmatched)) = &mut retry else { return false };
                if unmatched.next().is_none() {
                    return false;
                }
                (pattern, address) = (after_hash.clone(), unmatched.clone());
            }
        }
    }
}
