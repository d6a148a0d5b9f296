use super::*;
use crate::routing::normalise;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{json, Value};
use std::sync::Arc;

/// Returns an enabled policy whose default vhost has these connection limits: in total, per user and per host.
pub(crate) fn policy([total, per_user, per_host]: [usize; 3], group: Value) -> Policy {
    let vhost = json!({"hostname": "$default", "maxConnections": total, "maxConnectionsPerUser": per_user,
        "maxConnectionsPerHost": per_host, "allowUnknownUser": true, "groups": {"$default": group}});
    let text = json!([["policy", {"enableVhostPolicy": true}], ["vhost", vhost]]).to_string();
    let config = crate::config::load(&text, "test.json").unwrap();
    let mut policy = Policy::new(&config.singleton("policy"));
    policy.insert(Arc::new(Vhost::new(&config.singleton("vhost"), &|_| Ok(Vec::new())).unwrap())).unwrap();
    policy
}

/// The definition of a pattern, by exhaustive search.
fn matches(pattern: &[&str], address: &[&str], user: &str) -> bool {
    match (pattern, address) {
        (["#", rest @ ..], _) => (0..=address.len()).any(|skip| matches(rest, &address[skip..], user)),
        (["${user}", rest @ ..], [token, others @ ..]) => *token == user && matches(rest, others, user),
        ([wanted, rest @ ..], [token, others @ ..]) => ["*", token].contains(wanted) && matches(rest, others, user),
        _ => pattern.is_empty() && address.is_empty(),
    }
}

fn token() -> impl Strategy<Value = &'static str> {
    prop::sample::select(&["a", "aa", "*", "#"][..])
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(30), ..ProptestConfig::default() })]

    #[test]
    fn patterns_match_their_definition(
        mut pattern in prop::collection::vec(token(), 1..5),
        address in prop::collection::vec(token(), 1..6),
        user in token(),
        user_at_end: Option<bool>,
    ) {
        if let Some(at_end) = user_at_end {
            pattern.insert(if at_end { pattern.len() } else { 0 }, "${user}");
        }
        let set = AddressSet::patterns(&[pattern.join(".")]).unwrap();
        prop_assert_eq!(set.allows(&address.join("/"), user, ""), matches(&pattern, &address, user));
    }

    #[test]
    fn a_tenant_stays_in_its_own_space(hostname in "[a_:/.]{1,4}", to in "(amqp:|[a_:/.]){1,8}") {
        let mut policy = Policy::new(&crate::config::load("[]", "test.json").unwrap().singleton("policy"));
        let applicant = Applicant { hostname: hostname.clone(), is_multi_tenant: true, ..Applicant::default() };
        let Ok(admission) = policy.admit(applicant) else { return Ok(()) };
        let mut buffer = AddressBuffer::new();
        let routed = admission.access.destination(&to, &mut buffer).map_or("", |to| normalise(normalise(to)));
        prop_assert!(routed.is_empty() || routed.split_once('/') == Some((&hostname, normalise(&to))));
    }

    #[test]
    fn names_match_their_definition(
        head in "[ab]{0,2}",
        user in prop::option::of("[ab*]{1,2}"),
        is_prefix: bool,
        address in "[ab*]{1,4}",
    ) {
        let rule = [head.as_str(), if user.is_some() { "${user}" } else { "" }, if is_prefix { "*" } else { "" }].concat();
        let literal = head + user.as_deref().unwrap_or_default();
        let expected = if is_prefix { address.starts_with(&literal) } else { address == literal };
        let set = AddressSet::names(&[rule]).unwrap();
        prop_assert_eq!(set.allows(&address, user.as_deref().unwrap_or("a"), ""), expected);
    }

    #[test]
    fn a_reply_goes_only_to_a_permitted_target(
        is_multi_tenant: bool,
        reply_to in "(amqp:/|amqp://q/|/)?(\\$default/|other/){0,2}/?[qx][/.]{0,2}",
    ) {
        let mut policy = policy([1; 3], json!({"remoteHosts": "*", "targets": "q"}));
        let access = policy.admit(Applicant { is_multi_tenant, ..Applicant::default() }).unwrap().access;
        let permitted = if is_multi_tenant { "$default/q" } else { "q" };
        prop_assert_eq!(access.may_reply_to(&reply_to), normalise(&reply_to) == permitted);
    }

    #[test]
    fn admission_follows_the_counts(steps in prop::collection::vec((0..4i32, 0..4i32, 0..12usize), 0..300)) {
        let mut policy = policy([6, 2, 3], json!({"remoteHosts": "127.0.0.0-127.0.0.2"}));
        let mut open: Vec<(i32, i32, Admission)> = Vec::new();
        for (user, host, closing) in steps {
            if closing < open.len() {
                open.remove(closing);
            }
            let has_room = open.len() < 6
                && open.iter().filter(|other| other.0 == user).count() < 2
                && open.iter().filter(|other| other.1 == host).count() < 3;
            let peer = if closing % 2 == 0 { format!("127.0.0.{host}:1") } else { format!("[::ffff:127.0.0.{host}]:1") };
            let decision = policy.admit(Applicant { user: user.to_string(), peer, ..Applicant::default() });
            prop_assert_eq!(decision.is_ok(), has_room && host < 3);
            open.extend(decision.map(|admission| (user, host, admission)));
        }
        prop_assert_eq!(&policy.vhost_statistics().next().unwrap()["connectionsCurrent"], open.len());
    }
}
