//! Warnings and errors for common mistakes, and the text output of `load`.

use crate::command::{tool, with_file};
use crate::support::pki::Pki;
use crate::support::router::Router;

const POLICY: &str = "policy {\nenableVhostPolicy: yes\n}\n";

fn vhost(hostname: &str, targets: &str, allows_replies: bool) -> String {
    let group =
        serde_json::json!({"users": "*", "remoteHosts": "*", "targets": targets, "allowDynamicSource": allows_replies});
    format!("vhost {{\nhostname: {hostname}\naliases: alias\ngroups: {{\"all\": {group}}}\n}}\n")
}

#[test]
fn settings_that_cannot_work_are_reported() {
    let with_vhost = |hostname| POLICY.to_owned() + &vhost(hostname, "*", true);
    let (edge, route) = ("router {\nmode: edge\nid: e\n}\n", "linkRoute {\nprefix: a\ndirection: in\n}\n");
    for (listener, sections, expected) in [
        ("", format!("{edge}connector {{\n}}"), Some("add a connector with 'role: edge' (warning)")),
        ("", format!("{edge}connector {{\nrole: edge\n}}\n{route}"), None),
        ("", route.into(), Some("without 'connection' or 'containerId' (warning)")),
        ("", route.replace('}', "connection: b\n}"), Some("no connector or listener 'b'")),
        ("name: b", route.replace('}', "connection: b\n}"), Some("role route-container")),
        ("", POLICY.into(), Some("add a vhost or a policyDir (warning)")),
        ("policyVhost: shop", POLICY.replace('}', "policyDir: .\n}"), None),
        ("policyVhost: shopp", with_vhost("shop"), Some("so connections are refused; did you mean 'shop'?")),
        ("policyVhost: shop", with_vhost("$default"), Some("no vhost 'shop', so '$default' applies")),
        ("policyVhost: a.shop", with_vhost("*.shop").replacen('}', "enableVhostNamePatterns: yes\n}", 1), None),
        ("policyVhost: alias\nmultiTenant: yes", with_vhost("shop"), None),
        ("multiTenant: yes", String::new(), Some("tenants are not isolated")),
        ("role: inter-router", String::new(), Some("from other routers. Set 'mode: interior' in the router section")),
        ("", "connector {\nrole: edge\n}".into(), Some("from other routers. Set 'mode: edge'")),
    ] {
        let file = format!("listener {{\nhost: 127.0.0.1\n{listener}\n}}\n{sections}");
        let output = with_file("f.conf", &file, "--check f.conf");
        let text = output.stdout + &output.stderr;
        assert!(expected.map_or(text == "OK\n", |part| text.contains(part)), "{file}\n{text}");
    }
}

#[test]
fn an_edge_without_an_uplink_says_what_it_is() {
    let router = Router::start_of("", "mode: edge", "");
    let output = tool(&router, "stat -n");
    assert!(output.stdout.contains("Router is an Edge"), "{output:?}");
    assert!(tool(&router, "stat --log").stdout.contains("has no uplink"), "{}", router.log());
}

#[test]
fn clear_text_to_a_tls_port_suggests_amqps() {
    let pki = Pki::new();
    let (certificate, key) = (pki.path("server.pem"), pki.path("server.key"));
    let profile = format!("sslProfile {{\nname: p\ncertFile: {certificate}\nprivateKeyFile: {key}\n}}");
    let output = tool(&Router::start_with("sslProfile: p\nrequireSsl: yes", &profile), "stat -g");
    assert!(output.stderr.contains("requires TLS; use amqps://"), "{output:?}");
}

#[test]
fn an_unknown_router_suggests_the_other_option() {
    let router = Router::start_of("", "mode: interior", "");
    for (line, advice) in [("stat -g -t 2 -r E", "use -d"), ("stat -g -t 2 -d A", "use -r")] {
        let output = tool(&router, line);
        assert!(output.stderr.contains(advice), "{output:?}");
    }
}

#[test]
fn a_policy_denial_names_the_permissions() {
    for vhost in [vhost("$default", "*", false), vhost("$default", "q", true)] {
        let output = tool(&Router::start(&(vhost + POLICY)), "stat -g");
        assert!(output.stderr.contains("needs allowDynamicSource and the target $management"), "{output:?}");
    }
}

#[test]
fn a_tenant_reaches_management_only_if_policy_allows_it() {
    let start = |targets| Router::start_with("multiTenant: yes", &(vhost("$default", targets, true) + POLICY));
    let output = tool(&start("$management, _local/$management"), "stat -g");
    assert!(output.stdout.contains("Router Statistics"), "{output:?}");
    let output = tool(&start("$management"), "stat -g -t 3");
    assert!(!output.success && output.stderr.contains("needs the target _local/$management"), "{output:?}");
}

#[test]
fn the_first_progress_line_spreads_its_count_over_the_warm_up() {
    let progress = tool(&Router::start(""), "load --rate 100 --warm-up 1 --duration 3").stderr;
    let numbers: Vec<u64> =
        progress.split(|c: char| !c.is_ascii_digit()).filter_map(|word| word.parse().ok()).collect();
    let [seconds, _, received, rate, ..] = numbers[..] else { panic!("{progress}") };
    assert!(seconds >= 2 && (received / (seconds + 1)..=received.div_ceil(seconds)).contains(&rate), "{progress}");
}

#[test]
fn released_messages_count_as_lost_only_in_json() {
    // One of the two addresses has no receiver.
    let (router, line) = (Router::start(""), "load --anonymous --senders 2 --receivers 1 --addresses 2 --count 100");
    let output = tool(&router, line);
    assert!(output.success && output.stdout.contains("returned    50 "), "{output:?}");
    assert!(output.stdout.contains("lost        0 of 100"), "{output:?}");
    let figures: serde_json::Value = serde_json::from_str(&tool(&router, &format!("{line} --json")).stdout).unwrap();
    assert_eq!(figures["lost"], 50);
}
