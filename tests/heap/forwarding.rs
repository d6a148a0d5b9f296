//! Ingress, transit and egress routers do not allocate per message.

use crate::counting::ALLOCATIONS;
use ringway::sim::network::{Network, Receiver, Sender};
use std::cell::Cell;
use std::time::Duration;

thread_local! {
    static IN_SHARDS: Cell<i64> = const { Cell::new(0) };
}

#[test]
fn forwarding_does_not_allocate_per_message() {
    const COUNT: usize = 20_000;
    let plain = Sender::new("work", usize::MAX);
    for (shards, sender) in [
        (1, plain.clone()),
        (3, plain.clone()),
        (1, Sender { is_presettled: true, priority: Some(7), ..plain.clone() }),
        (3, Sender { is_anonymous: true, ..plain }),
        (1, Sender::new("multicast", usize::MAX)),
    ] {
        let mut network = Network::new(1);
        network.line(&[shards; 3], 1);
        network.observe_shards(|enters| {
            IN_SHARDS.set(IN_SHARDS.get() + ALLOCATIONS.get() as i64 * if enters { -1 } else { 1 })
        });
        let receiver = network.add_receiver(2, Receiver::new(&sender.address, 500));
        network.advance(Duration::from_secs(2));
        network.add_sender(0, sender.clone());
        for count in [COUNT, 2 * COUNT] {
            IN_SHARDS.set(0);
            assert!(network
                .advance_until(Duration::from_secs(60), |network| network.clients[receiver].receipts.len() >= count));
        }
        // HELLOs and frames that span two reads allocate.
        assert!(IN_SHARDS.get() < COUNT as i64 / 50, "{} allocations on {shards} shards: {sender:?}", IN_SHARDS.get());
    }
}
