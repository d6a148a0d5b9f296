//! Autolinks under policy and with tenants. The test plays the broker.

use super::*;

/// Returns a router whose tenants `red` and `blue` each keep `jobs` in a queue of their own, and the brokers' port.
fn start() -> (Server, u16) {
    let port = free_port();
    let mut sections =
        section("listener", &format!("host: 127.0.0.1; port: {port}; role: route-container; {NO_IDLE_TIMEOUT}"))
            + &policy("")
            + &vhost("brokers", "", json!({"all": {"users": "*", "remoteHosts": "*"}}));
    for tenant in ["red", "blue"] {
        let group = json!({"sources": "jobs", "targets": "jobs", "allowWaypointLinks": false});
        sections += &vhost(tenant, "", everybody(group));
        sections += &section("address", &format!("prefix: {tenant}/jobs; waypoint: yes"));
        for direction in ["in", "out"] {
            let queue = format!("containerId: {tenant}-broker; externalAddress: {tenant}-queue");
            sections += &section("autoLink", &format!("address: {tenant}/jobs; direction: {direction}; {queue}"));
        }
    }
    (Server::start("", "multiTenant: yes", &sections), port)
}

fn connect_broker(port: u16, tenant: &str, hostname: &str) -> Raw {
    open_at(port, open_frame(&format!("{tenant}-broker")).with(open::HOSTNAME, hostname))
}

/// Answers both of a tenant's autolinks. Returns the link on which the broker sends.
fn answer_autolinks(broker: &mut Raw, tenant: &str) -> Link {
    let (queue, mut sender, mut answered) = (format!("{tenant}-queue"), None, 0);
    while answered < 2 {
        let frame = broker.receive();
        let channel = frame.channel;
        if frame.code == BEGIN {
            broker.answer_begin(&frame);
            continue;
        }
        let (name, handle) = (frame.field(attach::NAME).text().unwrap(), frame.number(attach::HANDLE));
        let link = Link { channel, handle, peer_channel: channel, peer_handle: handle, attach: frame.clone() };
        if frame.field(attach::ROLE).is_true() {
            assert_eq!(link.source_address(), queue);
            broker.send(
                &sender_attach(name, handle, "").on(channel).with(attach::SOURCE, frame.field(attach::SOURCE).clone()),
            );
            sender = Some(link);
        } else {
            assert_eq!(frame.field(attach::TARGET).field(0).text(), Some(&*queue));
            broker.send(
                &receiver_attach(name, handle, "")
                    .on(channel)
                    .with(attach::TARGET, frame.field(attach::TARGET).clone()),
            );
            broker.credit(&link, 10);
        }
        answered += 1;
    }
    sender.unwrap()
}

#[test]
fn each_tenant_reaches_only_its_own_queue() {
    let (server, port) = start();
    let mut tenants = ["red", "blue"].map(|tenant| {
        let (mut broker, mut consumer) = (connect_broker(port, tenant, "brokers"), server.session("", tenant).unwrap());
        consumer.attach_consumer(0, "jobs", 10);
        (tenant, answer_autolinks(&mut broker, tenant), broker, consumer)
    });
    for (tenant, from_queue, broker, consumer) in &mut tenants {
        let mut producer = server.session("", tenant).unwrap();
        for address in ["red/jobs", "blue/jobs", "red-queue", "blue-queue"] {
            assert!(!may_send(&mut producer, address) && !may_receive(&mut producer, address), "{address}");
        }
        // A waypoint link would bypass the queue.
        let target = described(TARGET, Frame::new(TARGET).with(0, "jobs").with(6, symbol("qd.waypoint")).fields);
        assert!(!is_allowed(&mut producer, sender_attach("bypass", 9, "").with(attach::TARGET, target)));
        let link = producer.attach_sender(0, "jobs");
        send(&mut producer, &link, 0, &message("", "", tenant));
        expect_body(broker, tenant);
        producer.expect_outcomes(0, 0, ACCEPTED);

        // The broker's group lists no address, which does not affect autolinks. Its messages are still checked.
        send(broker, from_queue, 0, &message("root", "", "forged"));
        expect_denied(broker, 0);
        send(broker, from_queue, 1, &message("", "", "stored"));
        expect_body(consumer, "stored");
        broker.expect_outcomes(1, 1, ACCEPTED);
        assert!(!may_receive(broker, "red/jobs"));
    }
    for (_, _, broker, consumer) in tenants {
        // A stray delivery would precede the close.
        consumer.close();
        broker.close();
    }
}

#[test]
fn a_broker_that_is_not_admitted_gets_no_autolinks() {
    let (server, port) = start();
    connect_broker(port, "red", "unknown").expect_close(LIMIT_EXCEEDED);
    let statuses: Vec<Json> = server.query("autoLink").iter().map(|row| row["operStatus"].clone()).collect();
    assert_eq!(statuses, ["inactive"; 4]);
}
