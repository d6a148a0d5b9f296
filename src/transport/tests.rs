//! Seeded properties of two TLS transports that are joined in memory.

use super::tls::{Context, Profile, Settings, Usage};
use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use std::process::Command;
use std::sync::LazyLock;

/// A client's and a server's context for each TLS version, with mutual authentication.
static CONTEXTS: LazyLock<[[Context; 2]; 2]> = LazyLock::new(|| {
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout -";
    let file = std::env::temp_dir().join(format!("ringway-transport-{}.pem", std::process::id()));
    std::fs::write(&file, Command::new("openssl").args(request.split(' ')).output().unwrap().stdout).unwrap();
    let contexts = ["TLSv1.2", "TLSv1.3"].map(|version| {
        let (ca_file, certificate_file) = (Some(file.clone()), Some(file.clone()));
        let settings = Settings { ca_file, certificate_file, protocols: Some(vec![version]), ..Settings::default() };
        let profile = Profile::load(&settings).unwrap();
        let server = Usage::Server { is_required: true, requires_certificate: true, trusted_file: None };
        [Usage::Client { verify_hostname: true }, server].map(|usage| Context::new(&profile, &usage).unwrap())
    });
    std::fs::remove_file(file).unwrap();
    contexts
});

fn encode(transport: &mut Transport, bytes: &[u8], is_last: bool) -> Vec<u8> {
    let (mut data, mut wire) = (Transmit::default(), Vec::new());
    data.bytes.extend_from_slice(bytes);
    transport.send(&data, is_last, &mut wire);
    wire
}

/// Returns what was decoded before the first error.
fn decode(transport: &mut Transport, wire: &[u8], read_bytes: usize) -> (Vec<u8>, Result<(), Error>) {
    let mut decoded = Vec::new();
    let mut sink = |bytes: &[u8]| decoded.extend_from_slice(bytes);
    let result = wire.chunks(read_bytes).try_for_each(|read| transport.receive(read, &mut sink));
    (decoded, result)
}

fn connected(version: usize, read_bytes: usize) -> [Transport; 2] {
    let [client, server] = &CONTEXTS[version];
    let mut ends = [Transport::connect(client, "localhost").unwrap(), Transport::accept(server).unwrap()];
    for from in [0, 1, 0, 1] {
        let flight = encode(&mut ends[from], &[], false);
        let (decoded, result) = decode(&mut ends[1 - from], &flight, read_bytes);
        assert!(decoded.is_empty() && result.is_ok(), "{result:?}");
    }
    assert_eq!(ends[1].tls_info().unwrap().user.as_deref(), Some("CN=localhost"));
    ends
}

fn content(length: usize) -> Vec<u8> {
    (0..=250).cycle().take(length).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(30), ..ProptestConfig::default() })]

    #[test]
    fn data_survives_any_segmentation(
        version in 0..2usize,
        read_bytes in prop_oneof![1..40usize, 1..70_000usize],
        writes in vec((0..2usize, prop_oneof![0..100usize, 16_380..16_390usize, 0..70_000usize]), 1..5),
    ) {
        let mut ends = connected(version, read_bytes);
        for (index, &(from, length)) in writes.iter().enumerate() {
            let is_last = index + 1 == writes.len();
            let wire = encode(&mut ends[from], &content(length), is_last);
            let (decoded, result) = decode(&mut ends[1 - from], &wire, read_bytes);
            prop_assert!(result.is_ok() && decoded == content(length));
            prop_assert_eq!(ends[1 - from].is_input_closed(), is_last);
        }
    }

    #[test]
    fn a_damaged_stream_yields_only_a_prefix(version in 0..2usize, length in 1..40_000usize, at: Index, bit in 0..8u8) {
        let [mut client, mut server] = connected(version, usize::MAX);
        let (sent, mut wire) = (content(length), encode(&mut client, &content(length), false));
        *at.get_mut(&mut wire) ^= 1u8 << bit;
        let (decoded, _) = decode(&mut server, &wire, 1500);
        prop_assert!(sent.starts_with(&decoded));
    }

    #[test]
    fn no_data_passes_without_a_handshake(version in 0..2usize, records in vec((20..24u8, vec(any::<u8>(), 0..200)), 1..6)) {
        let mut server = Transport::accept(&CONTEXTS[version][1]).unwrap();
        let record = |(kind, body): &(u8, Vec<u8>)| [&[*kind, 3, 3, 0, body.len() as u8], &body[..]].concat();
        let wire: Vec<u8> = records.iter().flat_map(record).collect();
        prop_assert!(decode(&mut server, &wire, 64).0.is_empty() && server.tls_info().is_none());
    }
}
