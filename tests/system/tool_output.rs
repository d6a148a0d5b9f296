//! What the tools print: escaped names, suggestions, and current values in `top`.

use crate::command::{tool, with_file};
use crate::support::amqp::{
    accepted, attach, data_message, dynamic_source, receiver_attach, transfer_frame, DISPOSITION, TRANSFER,
};
use crate::support::raw::Raw;
use crate::support::router::Router;
use serde_json::Value;
use std::time::{Duration, Instant};

fn start() -> Router {
    Router::start_with("idleTimeoutSeconds: 0", "")
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn names_cannot_control_the_terminal() {
    const NAME: &str = "é\u{1b}[2J\nnext\u{202e}\u{9b}\u{7f}";
    let is_text = |text: &str| !text.contains(['\u{1b}', '\u{202e}', '\u{9b}', '\u{7f}']) && !text.contains("\nnext");
    let router = start();
    let mut peer = Raw::session(&router, NAME);
    peer.attach_consumer(0, NAME, 1);
    for line in
        ["stat -a", "stat -c", "stat -l -v", "stat -a --csv", "stat -c --json", "manage query --type=connection"]
    {
        let text = tool(&router, line).stdout;
        assert!(is_text(&text) && text.contains(r"é\u001b[2J\nnext\u202e\u009b\u007f"), "{line}: {text:?}");
    }
    wait_until("the log line", || router.log().contains("next"));
    assert!(is_text(&router.log()));
    for line in ["stat --log", "stat --all-entities", "manage get-log", "top --once -i 0.1"] {
        let text = tool(&router, line).stdout;
        assert!(is_text(&text) && text.contains("é\\"), "{line}: {text:?}");
    }
    let error = tool(&router, "manage read --type=listener --name=a\u{1b}\u{202e}").stderr;
    assert!(is_text(&error) && error.contains(r"a\u001b\u202e"), "{error:?}");
    let rows: Vec<Value> = serde_json::from_str(&tool(&router, "manage query --type=connection").stdout).unwrap();
    assert!(rows.iter().any(|row| row["container"] == NAME));
}

#[test]
fn csv_contains_no_formulas() {
    let router = Router::start_of("idleTimeoutSeconds: 0", "id: =A1", "");
    for name in ["=1+1", "+A1", "-1+A1", "@SUM(A1)", " =A1"] {
        let mut peer = Raw::session(&router, name);
        peer.attach_consumer(0, name, 1);
        for line in ["stat -a --csv", "stat -c --csv"] {
            let text = tool(&router, line).stdout;
            assert!(text.contains(&format!(",\"'{name}\",")) && text.contains("\n\"'=A1\"\n"), "{text}");
        }
    }
    assert!(tool(&router, "stat -a --csv").stdout.contains(",\"-\","));
    let _peer = Raw::session(&router, "a,=B2");
    wait_until("the log line", || router.log().contains("a,=B2"));
    let log = tool(&router, "stat --log --csv").stdout;
    assert!(log.lines().find(|line| line.contains("a,=B2")).unwrap().starts_with('"'), "{log}");
}

#[test]
fn mistakes_get_a_suggestion_or_the_valid_values() {
    assert!(with_file("unused", "", "stats").stderr.contains("'stat'"));
    let router = start();
    for (line, advice) in [
        ("stat --adress", "'--address'"),
        ("manage qurey", "did you mean 'QUERY'?"),
        ("manage frobnicate", "valid operations: "),
        ("manage query listener", "did you mean --type=listener?"),
        ("manage query links", "did you mean --type=router.link?"),
        ("manage query address", "--type=router.address"),
        ("manage create address prefix=a", "--type=router.config.address"),
        ("manage read listener", "use --type"),
        ("manage query --type=listner", "did you mean --type=listener?"),
        ("manage query --type=nonsense", "valid types: "),
        ("manage query --type=listener prot", "did you mean 'port'?"),
        ("manage create --type=address prefx=a", "did you mean 'prefix'?"),
        ("manage create --type=address prefix=a distribution=multcast", "did you mean 'multicast'?"),
        ("manage create --type=address prefix=a distribution=fanout", "balanced, closest, multicast, unavailable"),
        ("manage create --type=address prefix=a priority=high", "'priority' takes an integer"),
        ("manage update --type=connection --identity=1 adminStatus=delete", "did you mean 'deleted'?"),
    ] {
        let output = tool(&router, line);
        assert!(output.stderr.contains(advice), "{line}: {output:?}");
    }
}

#[test]
fn top_shows_no_traffic_on_an_idle_router() {
    let screen = tool(&start(), "top --once -i 0.2").stdout;
    assert!(screen.contains("in 0/s  out 0/s"), "{screen}");
    for name in ["$management  ", "temp."] {
        let row = screen.lines().find(|line| line.starts_with(name)).unwrap().replace("(local)", "");
        assert_eq!(row.split_whitespace().skip(1).take(2).collect::<Vec<_>>(), ["0", "0"], "{screen}");
    }
}

#[test]
fn stuck_clears_when_the_deliveries_are_settled() {
    let router = start();
    let top = || tool(&router, "top --once -i 0.1").stdout;
    let on_links = || -> u64 {
        let links: Vec<Value> = serde_json::from_str(&tool(&router, "manage query --type=link").stdout).unwrap();
        links.iter().map(|link| link["deliveriesStuck"].as_u64().unwrap()).sum()
    };
    let mut consumer = Raw::session(&router, "consumer");
    let output = consumer.attach_consumer(0, "slow", 1);
    let mut sender = Raw::session(&router, "sender");
    let input = sender.attach_sender(0, "slow");
    for id in 0..2 {
        sender.wait_for_limit(&input, id + 1);
        sender.send(&transfer_frame(0, id, &data_message(b"x")));
    }
    let first = consumer.expect(TRANSFER);
    wait_until("two incoming deliveries and one outgoing", || top().contains("stuck 3"));
    assert_eq!(on_links(), 3);
    consumer.settle(&first, accepted());
    sender.expect(DISPOSITION);

    // The second delivery was stuck before it had a consumer.
    consumer.credit(&output, 1);
    let second = consumer.expect(TRANSFER);
    wait_until("one stuck delivery on both links", || on_links() == 2);
    consumer.settle(&second, accepted());
    sender.expect(DISPOSITION);
    assert!(top().contains("stuck 0"));
    assert_eq!(on_links(), 0);
}

#[test]
fn a_reply_link_between_requests_is_not_blocked() {
    let router = start();
    let query = |kind: &str| -> Vec<Value> {
        serde_json::from_str(&tool(&router, &format!("manage query --type={kind}")).stdout).unwrap()
    };
    let mut client = Raw::session(&router, "client");
    let replies = client.attach(receiver_attach("replies", 0, "").with(attach::SOURCE, dynamic_source()));
    client.credit(&replies, 1);
    let links = query("link");
    let key = links.iter().find(|link| link["linkName"] == "replies").unwrap()["owningAddr"].as_str().unwrap();
    let mut server = Raw::session(&router, "server");
    let input = server.attach_sender(0, &format!("_local/{}", &key[1..]));
    server.wait_for_limit(&input, 1);
    server.send(&transfer_frame(0, 0, &data_message(b"x")));
    let reply = client.expect(TRANSFER);
    client.settle(&reply, accepted());
    drop(server);

    // This one never grants credit, so it is blocked.
    client.attach(receiver_attach("unused", 1, "").with(attach::SOURCE, dynamic_source()));
    let is_dry = |link: &&Value| link["zeroCreditSeconds"].as_u64() >= Some(10);
    wait_until("two links without credit", || query("link").iter().filter(is_dry).count() == 2);
    assert_eq!(query("router")[0]["linksBlocked"], 1);
}
