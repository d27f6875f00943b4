//! Changed identities, certificates, keys and stored states.

use quorate_fuzz::fuzz;

use super::*;
use crate::{Handover, ServiceId};

#[test]
fn fuzz_identities() {
    fuzz(1, &["spiffe://a.consul/ap/default/ns/default/dc/dc1/svc/a%20b"], |bytes| {
        let parsed = String::from_utf8_lossy(bytes).parse::<ServiceId>();
        parsed.inspect(|id| assert_eq!(id.to_string().parse().as_ref(), Ok(id))).is_ok()
    });
    let leaf = certificates(&sign(&generated(), NOW).chain);
    fuzz(20, &leaf, |der| ServiceId::of_certificate(der).is_ok());
}

#[test]
fn fuzz_supplied_roots() {
    let first = generated();
    fuzz(200, &[format!("{EC_KEY}|{EC_ROOT}")], |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let (key, root) = text.split_once('|').unwrap_or((&text, ""));
        first.clone().configured(&supplying(key, root), Handover::CrossSigned, NOW).is_ok()
    });
}

#[test]
fn fuzz_stored_authorities() {
    let rotated = generated().rotated(Handover::CrossSigned, NOW).unwrap();
    fuzz(100, &[serde_json::to_vec(&rotated).unwrap()], |bytes| {
        let Ok(stored) = serde_json::from_slice::<Authority>(bytes) else { return false };
        stored.roots().is_ok() && stored.maintained(NOW).is_ok()
    });
}
