//! Bursts that interleave links and addresses: each message reaches its consumers in order and gets its own outcome.

use crate::support::client::{source, target, Client};
use crate::support::mesh::{message_to, Mesh};
use ringway::sim::random::Random;
use ringway::wire::performative::{Attach, Disposition, Performative, Role};
use ringway::wire::state::{ACCEPTED, RELEASED};
use std::collections::BTreeMap;

/// A link's handle is the index of its address. The last address has no consumer, and its handle is the anonymous link.
const ADDRESSES: [&str; 7] =
    ["multicast/a", "multicast/b", "a", "b", "c", "an/address/that/is/too/long/to/be/stored/inline", "nobody"];
const TOPICS: u32 = 2;
const ANONYMOUS: u32 = 6;
const MESSAGES: u32 = 200;
const HEADER: &[u8] = b"\x00\x53\x70\x45";

struct Sent {
    handle: u32,
    address: u32,
    bytes: Vec<u8>,
}

fn is_released(number: u32) -> bool {
    number % 32 >= 29
}

/// Sends runs of random length, each with one link, address and header.
fn send_burst(client: &mut Client, random: &mut Random) -> Vec<Sent> {
    let (mut handle, mut address, mut header) = (ANONYMOUS, 0, HEADER);
    let change = *random.pick(&[10, 90]);
    let send = |number: u32| {
        if random.percent(change) {
            address = random.below(ADDRESSES.len() as u64) as u32;
            handle = if random.percent(70) { ANONYMOUS } else { address };
            header = if random.percent(10) { HEADER } else { &[] };
        }
        let bytes = [header, &message_to(ADDRESSES[address as usize], number.into())].concat();
        client.send(0, handle, number, &bytes);
        Sent { handle, address, bytes }
    };
    (0..MESSAGES).map(send).collect()
}

/// Settles what has arrived in ranges, and adds each message's number to the list of its link.
fn consume(client: &mut Client, sent: &[Sent], links: &mut [Vec<u32>]) {
    let mut outcomes = Vec::new();
    for frame in client.frames() {
        let Performative::Transfer(transfer) = frame.performative() else { continue };
        let number = u32::from_be_bytes(*frame.payload().last_chunk().unwrap());
        assert_eq!(frame.payload(), sent[number as usize].bytes);
        links[transfer.handle as usize].push(number);
        outcomes.push((transfer.delivery_id.unwrap(), is_released(number)));
    }
    for range in outcomes.chunk_by(|a, b| a.1 == b.1) {
        let (first, last) = (range[0].0, range.last().map(|outcome| outcome.0));
        let state = Some(if range[0].1 { &RELEASED[..] } else { &ACCEPTED[..] });
        client
            .disposition(0, Disposition { role: Role::Receiver, first, last, settled: true, state, batchable: false });
    }
}

fn attach_senders(client: &mut Client) {
    for (handle, name) in (0..).zip(ADDRESSES) {
        let (source, target) = (source(None), target(Some(name).filter(|_| handle != ANONYMOUS)));
        let attach = Attach { name, handle, role: Role::Sender, initial_delivery_count: Some(0), ..Attach::default() };
        client.attach(0, Attach { source: Some(&source), target: Some(&target), ..attach });
    }
}

fn check_outcomes(client: &mut Client, sent: &[Sent]) {
    let mut released = BTreeMap::new();
    for frame in client.frames() {
        let Performative::Disposition(said) = frame.performative() else { continue };
        for number in said.first..=said.last.unwrap_or(said.first) {
            assert_eq!(released.insert(number, said.state != Some(&ACCEPTED[..])), None);
        }
    }
    let expected = (0..).zip(sent).map(|(number, sent)| (number, is_released(number) || sent.address == ANONYMOUS));
    assert_eq!(released, expected.collect());
}

fn run(seed: u64) {
    let random = &mut Random::new(seed);
    let shards = random.between(1, 3);
    let mut mesh = Mesh::new(shards as u16).stay();
    let [producer, first, second] = [(); 3].map(|()| mesh.connect(random.below(shards) as usize));
    let mut consumers =
        [(first, ANONYMOUS), (second, TOPICS)].map(|(id, links)| (id, vec![Vec::new(); links as usize]));
    for (id, links) in &consumers {
        for (handle, address) in (0..).zip(&ADDRESSES[..links.len()]) {
            mesh.client(*id).attach_receiver(0, handle, address, address);
            mesh.client(*id).credit(0, handle, 0, 1000);
            mesh.pump();
        }
    }
    attach_senders(mesh.client(producer));
    mesh.pump();
    let sent = send_burst(mesh.client(producer), random);
    // Credit shrinks and grows while batches are between shards.
    for round in 0..10 {
        for (id, links) in &mut consumers {
            consume(mesh.client(*id), &sent, links);
            for (handle, received) in (0..).zip(links) {
                let credit = if round < 8 { random.below(12) as u32 } else { MESSAGES };
                mesh.client(*id).credit(0, handle, received.len() as u32, credit);
            }
        }
        mesh.pump_by(*random.pick(&[1000, 65_536]));
    }
    for (address, mut received) in consumers.into_iter().flat_map(|(_, links)| (0..).zip(links)) {
        let mut expected: Vec<u32> = (0..MESSAGES).filter(|number| sent[*number as usize].address == address).collect();
        for numbers in [&mut received, &mut expected] {
            numbers.sort_by_key(|number| sent[*number as usize].handle);
        }
        assert_eq!(received, expected, "address {address}");
    }
    check_outcomes(mesh.client(producer), &sent);
    mesh.end();
}

#[test]
fn interleaved_messages_keep_their_order_and_outcomes() {
    for seed in 0..100 {
        println!("seed {seed}");
        run(seed);
    }
}
