use super::scram::{Client, ClientFirst, Hash, Server, Verifier};
use super::{ClientExchange, Login, PasswordCheck, Reply, Users};
use base64::prelude::{Engine as _, BASE64_STANDARD};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::num::NonZeroU32;
use std::sync::{Arc, LazyLock};

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();
const USER: &str = "a=2C,é";

static USERS: LazyLock<Arc<Users>> = LazyLock::new(|| {
    let mut users = Users::new([1; 24]);
    // SASLprep maps this Roman numeral to "IX".
    users.set(USER, "\u{2168}", [2; 24], ITERATIONS).unwrap();
    Arc::new(Users::parse(&serde_json::to_vec(&users).unwrap()).unwrap())
});

/// RFC 5802, section 5, and RFC 7677, section 3.
#[test]
fn both_sides_reproduce_the_published_examples() {
    let sha1 = [
        "fyko+d2lbbFgONRv9qkxdawL",
        "3rfcNHYJY1ZVvWVs7j",
        "QSXCR+Q6sek8bf92",
        ",p=v0X8v3Bz2T0CJGbJQyF0X+HI4Ts=",
        "v=rmF9pqV8S7suAoZWja4dJRkFsKQ=",
    ];
    let sha256 = [
        "rOprNGfwEbeRWgbNEkqO",
        "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
        "W22ZaJ0SNY7soEsUEjb6gQ==",
        ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
    ];
    for (hash, [client_nonce, server_nonce, salt, proof, signature]) in [(Hash::Sha1, sha1), (Hash::Sha256, sha256)] {
        let verifier = Verifier::new(hash, "pencil", &BASE64_STANDARD.decode(salt).unwrap(), ITERATIONS);
        let (client, first) = Client::new(hash, "user", "pencil", client_nonce.to_owned());
        let (server, challenge) = Server::new(hash, &ClientFirst::parse(&first).unwrap(), verifier, server_nonce);
        let (response, expected) = client.prove(&challenge).unwrap();
        assert!(response.ends_with(proof.as_bytes()));
        assert_eq!(expected, signature.as_bytes());
        assert_eq!(server.finish(&response), Ok(Some(expected)));
    }
}

/// Returns whether both sides accept an exchange whose numbered messages pass through `channel`.
fn succeeds(mechanism: &str, user: &str, password: &str, channel: impl Fn(usize, &mut Vec<u8>)) -> bool {
    let pass = |index, mut message| {
        channel(index, &mut message);
        message
    };
    let login = Login { mechanisms: None, user: Some(user.to_owned()), password: Some(password.to_owned()) };
    let (mut client, first) = ClientExchange::begin(&login, &[mechanism.to_owned()], Some([3; 24])).unwrap();
    let mut server = PasswordCheck::new(mechanism, USERS.clone(), [4; 24]);
    let mut reply = server.step(Some(&pass(0, first.initial_response)));
    if let Reply::Challenge(challenge) = reply {
        let Ok(response) = client.respond(&pass(1, challenge)) else { return false };
        reply = server.step(Some(&pass(2, response)));
    }
    let Reply::Accepted { data, .. } = reply else { return false };
    client.proof().check(&pass(3, data.unwrap_or_default())).is_ok()
}

#[test]
fn names_are_escaped_and_passwords_normalised() {
    for mechanism in Users::MECHANISMS {
        let results = [(USER, "IX"), (USER, "ix"), ("other", "IX")]
            .map(|(user, password)| succeeds(mechanism, user, password, |_, _| ()));
        assert_eq!(results, [true, false, false], "{mechanism}");
    }
}

#[test]
fn an_unknown_user_gets_a_stable_and_plausible_salt() {
    let [known, unknown, again, other] = [USER, "x", "x", "y"].map(|name| USERS.verifier(name, Hash::Sha1));
    assert_eq!((known.salt.len(), known.iterations), (unknown.salt.len(), unknown.iterations));
    assert!(unknown.salt == again.salt && unknown.salt != other.salt);
}

#[test]
fn a_client_refuses_weak_or_costly_parameters() {
    let (client, _) = Client::new(Hash::Sha1, "user", "pencil", "n".to_owned());
    for challenge in ["r=nx,s=AA==,i=1", "r=nx,s=AA==,i=4000000000", "r=n,s=AA==,i=4096", "m=x,r=nx,s=AA==,i=4096"] {
        assert!(client.prove(challenge.as_bytes()).is_err(), "{challenge}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(30), ..ProptestConfig::default() })]

    #[test]
    fn any_damage_fails_the_exchange(victim in 0..4usize, place: prop::sample::Index, bit in 0..9u8) {
        let damage = |index, message: &mut Vec<u8>| match (index == victim, place.index(message.len())) {
            (true, at) if bit == 8 => message.truncate(at),
            (true, at) => message[at] ^= 1 << bit,
            (false, _) => {}
        };
        prop_assert!(!succeeds("SCRAM-SHA-256", USER, "IX", damage));
    }
}
