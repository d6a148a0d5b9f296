//! Outgoing connections, and the attributes that they share with listeners.

use crate::harness::Program::Ringway;
use crate::harness::{connector, eventually, listener, message, section, Clients, Node};
use crate::support::router::free_port;
use ringway::client::management::Request;
use serde_json::json;

fn standalone(id: &str, sections: &str) -> Node {
    Node::start(Ringway(2), "standalone", id, sections)
}

fn wait_for_connection(node: &Node, to: &str) {
    eventually("the connector is connected", || {
        let status = &node.query("connector")[0];
        status["connectionStatus"] == "SUCCESS" && status["connectionMsg"].as_str().unwrap().ends_with(to)
    });
}

#[test]
fn reconnects_and_reports_its_status() {
    let port = free_port();
    let client = standalone("client", &connector(port, "route-container"));
    client.wait_for_log("Connection refused");
    assert_eq!(client.query("connector")[0]["connectionStatus"], "CONNECTING");
    let mut server = standalone("server", &listener(port, "normal"));
    wait_for_connection(&client, "server");
    assert_eq!(client.log().matches("Connection refused").count(), 1);
    let connection = client.find("connection", "dir", "out");
    assert_eq!(
        (&connection["role"], &connection["host"]),
        (&json!("route-container"), &json!(format!("127.0.0.1:{port}")))
    );

    server.kill();
    eventually("the loss shows", || client.query("connector")[0]["connectionStatus"] == "CONNECTING");
    server.restart(Ringway(1));
    wait_for_connection(&client, "server");
}

#[test]
fn follows_the_failover_list_of_its_peer_if_allowed() {
    let (port, backup) = (free_port(), standalone("backup", ""));
    let mut primary =
        standalone("primary", &listener(port, &format!("normal; failoverUrls: 127.0.0.1:{}", backup.port)));
    let follower = standalone("follower", &connector(port, "normal"));
    let loyal = standalone("loyal", &connector(port, "normal; allowRedirect: no"));
    wait_for_connection(&follower, "primary");
    wait_for_connection(&loyal, "primary");
    primary.kill();
    wait_for_connection(&follower, "backup");
    assert_eq!(
        follower.query("connector")[0]["failoverUrls"],
        format!("amqp://127.0.0.1:{}, amqp://127.0.0.1:{port}", backup.port)
    );
    assert_eq!(loyal.query("connector")[0]["failoverUrls"], format!("amqp://127.0.0.1:{port}"));
}

#[test]
fn is_created_and_deleted_at_run_time() {
    let (server, client) = (standalone("server", ""), standalone("client", ""));
    let call = |operation, body| {
        client.call(&Request { body, ..Request::new(operation).with("type", "connector").with("name", "c") }).status
    };
    assert_eq!(call("CREATE", json!({"port": server.port.to_string(), "role": "inter-router"})), 400);
    assert_eq!(call("CREATE", json!({"port": server.port.to_string(), "openProperties": {"site": ["a", 1]}})), 201);
    wait_for_connection(&client, "server");
    assert_eq!(server.find("connection", "container", "client")["properties"]["site"], json!(["a", 1]));
    assert_eq!(call("DELETE", json!({})), 204);
    eventually("the connection closes", || server.find("connection", "container", "client").is_null());
}

#[test]
fn logs_the_chosen_message_components_once_in_each_direction() {
    let port = free_port();
    let sections = listener(port, "normal; messageLoggingComponents: to, subject")
        + &section("log", "module: MESSAGE; enable: trace+");
    let (node, mut clients) = (standalone("A", &sections), Clients::default());
    clients.receiver(port, Some("q"), 10);
    let sender = clients.sender(port, Some("q"));
    clients[sender].queue.extend([message(Some("large"), 0, 100_000), message(Some("small"), 1, 0)]);
    clients.flush(sender);
    node.wait_for_log("Sent Message{to=\"small\"} on link 'link-0'");
    node.wait_for_log("Received Message{to=\"small\"} on link 'link-1'");
    assert_eq!(node.log().matches("Message{to=\"large\"}").count(), 2);
}
