//! Latency mode: shards that poll before they sleep.

use super::echo::{Manner, Running};
use super::sockets::{echoes, pattern};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_millis(500);

fn manner() -> Manner {
    Manner { busy_poll: Duration::from_micros(500), ask_at: Some(b'?'), ..Manner::default() }
}

#[test]
fn what_comes_while_polling_is_served() {
    let running = Running::start_shards(1, 64, manner(), DEADLINE);
    let mut stream = running.connect();
    let mut byte = [0];
    for round in 0..200 {
        // Now within the time that it polls, now asleep.
        std::thread::sleep(Duration::from_micros(round % 10 * 100));
        stream.write_all(b"x").unwrap();
        stream.read_exact(&mut byte).unwrap();
        assert_eq!(byte, *b"x");
    }
    running.stop();
}

#[test]
fn parcels_reach_a_polling_shard_and_a_sleeping_one() {
    let running = Running::start_shards(2, 64, manner(), DEADLINE);
    let mut stream = running.connect();
    for round in 0..200 {
        std::thread::sleep(Duration::from_micros(round % 10 * 100));
        stream.write_all(b"?").unwrap();
        let mut answer = [0; 2];
        stream.read_exact(&mut answer).unwrap();
        assert!(answer.contains(&b'A'));
    }
    running.stop();
}

#[test]
fn a_shard_with_nothing_to_do_sleeps() {
    let deadline = Duration::from_secs(10);
    let running = Running::start_shards(1, 64, manner(), deadline);
    let stream = running.connect();
    std::thread::sleep(Duration::from_millis(300));
    drop(stream);
    let begin = Instant::now();
    let counters = running.stop_all();
    assert!(begin.elapsed() < deadline);
    // A sleep is one enter, polling some more each: not one each 50 microseconds of the whole time.
    assert!(counters[0].enters < 500, "{counters:?}");
}

#[test]
fn timers_come_on_time() {
    let silence = Duration::from_millis(20);
    let running = Running::start_shards(1, 64, Manner { silence: Some(silence), ..manner() }, DEADLINE);
    let mut stream = running.connect();
    let begin = Instant::now();
    stream.write_all(b"x").unwrap();
    // The timer starts at the accept, and may fire before the write.
    let mut byte = [0];
    while byte != *b"x" {
        stream.read_exact(&mut byte).unwrap();
    }
    stream.read_exact(&mut byte).unwrap();
    assert_eq!(byte, *b"t");
    assert!(begin.elapsed() >= silence);
    running.stop();
}

#[test]
fn few_connections_and_many_are_served() {
    let manner = Manner { busy_poll: Duration::from_millis(50), ..manner() };
    let running = Running::start_shards(1, 64, manner, DEADLINE);
    let mut streams: Vec<TcpStream> = Vec::new();
    let round = |streams: &[TcpStream]| {
        for mut stream in streams {
            // Often enough for what the ring receives to stand.
            for _ in 0..20 {
                stream.write_all(b"x").unwrap();
                stream.read_exact(&mut [0]).unwrap();
            }
        }
    };
    for _ in 0..8 {
        streams.push(running.connect());
        round(&streams);
    }
    while streams.pop().is_some() {
        round(&streams);
    }
    let counters = running.stop();
    assert_eq!(counters.bytes_received, 20 * (36 + 28));
    // Those of one to four connections, and ends.
    assert!((200..=408).contains(&counters.receives_asked), "{counters:?}");
}

#[test]
fn asked_sockets_bring_all_in_order() {
    for ranges in [false, true] {
        let running = Running::start_shards(1, 64, Manner { ranges, ..manner() }, DEADLINE);
        echoes(running.connect(), 1);
        let (one, other) = (running.connect(), running.connect());
        let thread = std::thread::spawn(|| echoes(one, 3_000_000));
        echoes(other, 3_000_000);
        thread.join().unwrap();
        running.stop();
    }
}

#[test]
fn a_socket_is_asked_again_once_input_is_wanted() {
    let running = Running::start_shards(1, 64, Manner { ranges: true, ..manner() }, DEADLINE);
    let mut stream = running.connect();
    let sent = pattern(8_000_000);
    let (mut writer, copy) = (stream.try_clone().unwrap(), sent.clone());
    let writing = std::thread::spawn(move || {
        writer.write_all(&copy).unwrap();
        writer.shutdown(Shutdown::Write).unwrap();
    });
    std::thread::sleep(Duration::from_millis(200));
    let mut back = Vec::new();
    stream.read_to_end(&mut back).unwrap();
    writing.join().unwrap();
    assert!(back == sent);
    running.stop();
}

#[test]
fn who_floods_is_not_asked_alone() {
    // Another process may take the core during one flood, but not during each.
    assert!((0..5).any(|_| longest_round_trip_beside_a_flood() < Duration::from_millis(200)));
}

fn longest_round_trip_beside_a_flood() -> Duration {
    let running = Running::start_shards(1, 64, manner(), DEADLINE);
    let (flooding, mut other) = (running.connect(), running.connect());
    let thread = std::thread::spawn(|| echoes(flooding, 20_000_000));
    let mut longest = Duration::ZERO;
    while !thread.is_finished() {
        let begin = Instant::now();
        other.write_all(b"x").unwrap();
        other.read_exact(&mut [0]).unwrap();
        longest = longest.max(begin.elapsed());
    }
    thread.join().unwrap();
    running.stop();
    longest
}

#[test]
fn a_connection_whose_socket_is_asked_moves() {
    let running = Running::start_shards(2, 64, Manner { move_at: Some(b'>'), ..manner() }, DEADLINE);
    let mut stream = running.connect();
    for _ in 0..50 {
        stream.write_all(b">x").unwrap();
        let mut back = [0; 2];
        stream.read_exact(&mut back).unwrap();
        assert_eq!(back, *b">x");
    }
    let counters = running.stop_all();
    assert!(counters.iter().all(|counters| counters.moves_in > 0), "{counters:?}");
}
