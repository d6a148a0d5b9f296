//! Units, one-sided runs and traffic shapes of `ringway load`.

use crate::fixture::{assert_fails, output, wait_until, Deployment};

#[test]
fn sizes_and_times_take_units_and_totals_are_labelled() {
    let router = Deployment::new("").start(&[], "");
    let arguments = "--duration 0.25s --warm-up 100ms --body 1k --rate 1k";
    let figures = router.load(&[], arguments);
    assert!(figures["seconds"] == 0.25 && figures["load"]["body_bytes"] == 1024 && figures["load"]["rate"] == 1000.0);
    let load =
        |arguments| router.command(&[], &format!("load -t 60 --patience 60 -b 127.0.0.1:{} {arguments}", router.port));
    assert!(output(&mut load(arguments)).contains("accepted (including the warm-up)"));
    assert!(!output(&mut load("--count 10")).contains("warm-up"));
    assert_fails(load("--body 1x"), "such as 100, 4k or 1M");
    assert_fails(load("--senders 0 --receivers 0"), "cannot both be 0");
}

#[test]
fn senders_and_receivers_can_be_separate_processes() {
    for settlement in ["", "--settled"] {
        let router = Deployment::new("").start(&[], "");
        std::thread::scope(|scope| {
            let receiver = scope.spawn(|| router.load(&[], "--senders 0 --count 300"));
            let sender = router.load(&[], &format!("--receivers 0 --count 300 {settlement}"));
            assert!(sender["messages"] == 300 && sender["lost"] == 0, "{sender}");
            let receiver = receiver.join().unwrap();
            assert!(receiver["messages"] == 300 && receiver["latency_microseconds"].is_null(), "{receiver}");
        });
    }
}

#[test]
fn every_link_and_address_of_a_shape_carries_messages() {
    for shape in ["--links 10", "--anonymous --addresses 10", "--anonymous --addresses 10 --jms"] {
        let router = Deployment::new("").start(&[], "");
        let arguments =
            format!("load -q -t 60 -b 127.0.0.1:{} --links 10 --rate 200 --duration 60 {shape}", router.port);
        let mut load = router.command(&[], &arguments).spawn().unwrap();
        wait_until(|| {
            let samples = router.metrics().samples;
            let accepted = samples.iter().filter(|(name, _)| name.starts_with("ringway_address_accepted_total"));
            accepted.filter(|(name, count)| name.contains("load") && **count > 0.0).count() == 10
        });
        load.kill().unwrap();
        load.wait().unwrap();
        router.assert_routes(&[], &format!("--address other --links 10 --body 70k {shape}"));
    }
}

#[test]
fn receivers_connect_to_the_receiver_bus() {
    let [first, second] = ["", ""].map(|attributes| Deployment::new(attributes).start(&[], ""));
    // The routers are not connected, so the first has no consumer.
    let figures = first.load(&[], &format!("--anonymous --count 5 --receiver-bus 127.0.0.1:{}", second.port));
    assert!(figures["outcomes"]["released"] == 5 && figures["received"] == 0, "{figures}");
}
