//! Recorded values of PostgreSQL, and the refusals of both sides.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_sql_scram::{
    BOUND_MECHANISM, Challenge, Claim, ITERATIONS, MECHANISM, Malformed, Verifier, preparations,
    prepare,
};

#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

/// PostgreSQL 18 stored this for "pen\u{a0}cil".
const RECORDED: &str = "SCRAM-SHA-256$4096:pyjgPUouxMuEb6n0xwZgNQ==$\
    I9UZNeE5DFFobmJv9/H4dvW+scO8vzPKKQw46XI3Tek=:nQaQpW5ztwuwio/FioLLMbij1B5+kjiY+GQPH65zVYU=";

fn cheap(password: &str) -> Verifier {
    Verifier::derive(password, b"salt", NonZeroU32::MIN)
}

#[test]
fn a_verifier_equals_that_of_postgresql() {
    let salt = BASE64_STANDARD.decode(RECORDED.split([':', '$']).nth(2).unwrap()).unwrap();
    for password in ["pen\u{a0}cil", "pen cil"] {
        assert_eq!(Verifier::derive(&prepare(password), &salt, ITERATIONS).to_string(), RECORDED);
    }
    let stored = Verifier::parse(RECORDED).unwrap();
    assert!(stored.accepts("pen\u{2003}cil") && !stored.accepts("pencil"));
    assert!(Verifier::parse(&RECORDED[..RECORDED.len() - 4]).is_none());
    let costly = Verifier::parse(&RECORDED.replace("4096", "4000000000")).unwrap();
    assert!(!costly.accepts("pen cil"));
}

#[test]
fn a_password_is_prepared_as_libpq_does() {
    for (password, expected) in [
        ("gru\u{308}n\u{ad}", "gr\u{fc}n"),
        ("a\u{200b}b", "a b"),
        // The rule on directions sees the characters before their normalisation.
        ("\u{5d0}\u{2122}\u{5d0}", "\u{5d0}TM\u{5d0}"),
        ("\u{fb1d}", "\u{5d9}\u{5b4}"),
        // Braille had no direction in Unicode 3.2.
        ("\u{5d0}\u{2800}\u{a0}\u{5d0}", "\u{5d0}\u{2800} \u{5d0}"),
    ] {
        assert_eq!(prepare(password), expected);
    }
    for unchanged in [
        "pass\u{32ff}",
        "a\u{340}",
        "\u{ad}",
        "\u{a0}\u{7}",
        "\u{5d0}\u{a0}1",
        "\u{5d0}\u{17b4}\u{a0}\u{5d0}",
    ] {
        assert_eq!(prepare(unchanged), unchanged);
    }
}

#[test]
fn a_verifier_of_the_first_release_still_accepts_its_password() {
    assert!(cheap("pass\u{4ee4}\u{548c}").accepts("pass\u{32ff}"));
    assert!(cheap("pass\u{32ff}").accepts("pass\u{32ff}"));
    assert_eq!(preparations("gru\u{308}n").len(), 1);
}

#[test]
fn the_client_and_the_server_convince_each_other() {
    let (verifier, claim) = (cheap("pencil"), Claim::new(b"one"));
    let challenge = |random| {
        Challenge::new(MECHANISM, claim.message().as_bytes(), None, &verifier, random).unwrap()
    };
    let (first, second) = (challenge(b"two"), challenge(b"six"));
    let prove = |password| claim.prove(first.message().as_bytes(), password).unwrap();
    let (right, wrong) = (prove("pencil"), prove("pen"));
    let signature = first.check(right.message().as_bytes(), &verifier).unwrap();
    assert!(right.is_confirmed_by(signature.as_bytes()));
    assert!(!wrong.is_confirmed_by(signature.as_bytes()));
    assert_eq!(first.check(wrong.message().as_bytes(), &verifier), None);
    assert_eq!(second.check(right.message().as_bytes(), &verifier), None, "a replay");

    let refusal = |challenge: &str| claim.prove(challenge.as_bytes(), "pencil").err();
    assert_eq!(refusal("r=other,s=c2FsdA==,i=1"), Some(Malformed::Syntax));
    assert_eq!(refusal("r=b25l,s=c2FsdA==,i=1000001"), Some(Malformed::Iterations));
}

#[test]
fn a_proof_holds_only_for_its_binding() {
    let (verifier, claim) = (cheap("pencil"), Claim::new(b"one"));
    let bound = claim.message().replacen('n', "p=tls-server-end-point", 1);
    let challenge =
        Challenge::new(BOUND_MECHANISM, bound.as_bytes(), Some(b"hash"), &verifier, b"two")
            .unwrap();
    let unbound = claim.prove(challenge.message().as_bytes(), "pencil").unwrap();
    assert_eq!(challenge.check(unbound.message().as_bytes(), &verifier), None);
}

#[test]
fn a_claim_must_fit_the_offer() {
    let (verifier, offer) = (cheap("pencil"), Some(&b"hash"[..]));
    for (mechanism, claim, offer, expected) in [
        (MECHANISM, "n,,n=*,r=x,e=1", offer, None),
        (MECHANISM, "y,,n=,r=x", None, None),
        (MECHANISM, "y,,n=,r=x", offer, Some(Malformed::Downgrade)),
        (MECHANISM, "p=tls-server-end-point,,n=,r=x", offer, Some(Malformed::Mechanism)),
        (BOUND_MECHANISM, "p=tls-server-end-point,,n=,r=x", None, Some(Malformed::Mechanism)),
        (BOUND_MECHANISM, "p=tls-unique,,n=,r=x", offer, Some(Malformed::Mechanism)),
        (BOUND_MECHANISM, "n,,n=,r=x", offer, Some(Malformed::Mechanism)),
        (MECHANISM, "n,a=other,n=,r=x", None, Some(Malformed::Syntax)),
        (MECHANISM, "n,,m=1,n=,r=x", None, Some(Malformed::Syntax)),
        (MECHANISM, "n,,n=,r=x y", None, Some(Malformed::Syntax)),
    ] {
        let challenge = Challenge::new(mechanism, claim.as_bytes(), offer, &verifier, b"two");
        assert_eq!(challenge.err(), expected, "{claim}");
    }
}

#[test]
fn fuzz_messages_of_clients() {
    let (verifier, claim) = (cheap("pencil"), Claim::new(b"one"));
    let begin = |claim: &[u8]| Challenge::new(MECHANISM, claim, None, &verifier, b"two");
    let challenge = begin(claim.message().as_bytes()).unwrap();
    let proof = claim.prove(challenge.message().as_bytes(), "pencil").unwrap();
    quorate_fuzz::fuzz(10, &[&claim.message(), proof.message()], |input| {
        let is_proof = challenge.check(input, &verifier).is_some();
        assert_eq!(is_proof, input == proof.message().as_bytes());
        is_proof || begin(input).is_ok()
    });
}

#[test]
fn fuzz_messages_of_servers_and_stored_verifiers() {
    let (verifier, claim) = (cheap("pencil"), Claim::new(b"one"));
    let challenge = Challenge::new(MECHANISM, claim.message().as_bytes(), None, &verifier, b"two");
    let challenge = challenge.unwrap();
    let proof = claim.prove(challenge.message().as_bytes(), "pencil").unwrap();
    let signature = challenge.check(proof.message().as_bytes(), &verifier).unwrap();
    quorate_fuzz::fuzz(10, &[challenge.message(), &signature, RECORDED], |input| {
        assert_eq!(proof.is_confirmed_by(input), input == signature.as_bytes());
        // A high count of iterations would only take time.
        let is_cheap = !input.windows(4).any(|part| part.iter().all(u8::is_ascii_digit));
        proof.is_confirmed_by(input)
            || str::from_utf8(input).ok().and_then(Verifier::parse).is_some()
            || (is_cheap && claim.prove(input, "pencil").is_ok())
    });
}
