//! Broker settings that cannot work are warnings.

#[test]
fn an_autolink_that_cannot_work_gets_a_warning() {
    for (attributes, expected) in [
        ("dir: out\nconnection: broker", None),
        ("dir: in\nphase: 0\ncontainerId: any", None),
        ("dir: out\nconnection: brokr", Some("no connector or listener 'brokr'")),
        ("dir: out\nconnection: clients", Some("role route-container")),
        ("dir: out", Some("never attaches")),
        ("dir: in\nconnection: broker", Some("waypoint: yes")),
        ("dir: out\nconnection: broker\nfallback: yes", Some("enableFallback: yes")),
    ] {
        let endpoints =
            "listener {\nname: clients\nhost: 127.0.0.1\n}\nconnector {\nname: broker\nrole: route-container\n}\n";
        let text = format!("{endpoints}autoLink {{\naddress: q\n{attributes}\n}}\n").replace("dir:", "direction:");
        let warnings = ringway::config::load(&text, "f.conf").unwrap().warnings;
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{warnings:?}");
        assert!(expected.is_none_or(|text| warnings[0].text.contains(text)), "{warnings:?}");
    }
}
