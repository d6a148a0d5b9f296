//! Files as those who run such routers write them: each loads without `--allow-unsupported`.

use ringway::config::*;

fn loaded(name: &str, text: &str) -> Config {
    load(text, name).unwrap_or_else(|error| panic!("{error}"))
}

fn warnings(config: &Config) -> Vec<String> {
    config.warnings.iter().map(|warning| format!("{}: {}", warning.line, warning.text)).collect()
}

#[test]
fn telemetry_of_a_compute_node() {
    let config = loaded("edge.conf", include_str!("../configurations/telemetry-edge.conf"));
    assert_eq!(
        warnings(&config),
        ["16: sslProfile: '#' starts a comment, so the value of 'password' ends in front of it"]
    );
    assert_eq!(
        config.listeners.iter().map(|l| (l.port, l.link_capacity)).collect::<Vec<_>>(),
        [(5666, 25_000), (5667, 250)]
    );
    let prefixes: Vec<_> = config.addresses.iter().map(|address| (&address.matches, address.distribution)).collect();
    let prefix = |text: &str| AddressMatch::Prefix(text.to_string());
    assert_eq!(
        prefixes,
        [
            (&prefix("collectd"), Distribution::Multicast),
            (&prefix("ceilometer/"), Distribution::Multicast),
            (&prefix("anycast."), Distribution::Closest),
        ]
    );
}

#[test]
fn rpc_between_controllers() {
    let config = loaded("rpc.conf", include_str!("../configurations/rpc.conf"));
    assert_eq!(warnings(&config), ["6: router: debugDumpFile has no effect: Ringway writes no allocator dump"]);
    assert_eq!((config.listeners.len(), config.addresses.len()), (2, 6));
    assert_eq!(config.logs[0].output, Some(LogOutput::Syslog));
}

#[test]
fn devices_in_json() {
    let config = loaded("devices.json", include_str!("../configurations/devices.json"));
    assert_eq!(warnings(&config), [] as [String; 0]);
    assert_eq!(
        config.listeners.iter().map(|l| (l.port, l.http)).collect::<Vec<_>>(),
        [(5671, true), (5672, false), (5673, false)]
    );
    assert_eq!(config.addresses[1].priority, Some(9));
}

#[test]
fn brokers_of_two_sites() {
    let config = loaded("sites.conf", include_str!("../configurations/sites.conf"));
    assert_eq!(
        warnings(&config),
        ["75: vhost: vhosts are not enforced unless the policy section sets enableVhostPolicy"]
    );
    assert_eq!(config.listeners.iter().map(|l| l.idle_timeout_seconds).collect::<Vec<_>>(), [120, 16]);
}

#[test]
fn a_fixture_of_a_test_suite_is_served_whole() {
    let config = loaded("fixture.conf", include_str!("../configurations/fixture.conf"));
    assert_eq!(warnings(&config), [] as [String; 0]);
    assert_eq!((config.listeners.len(), config.addresses.len()), (1, 3));
}
