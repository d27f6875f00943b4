//! Options, the operator's own roots, and what is stored.

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, KeyUsagePurpose, date_time_ymd};
use serde_json::json;

use super::*;
use crate::{AuthorityError, Handover, KeyKind, Lifetimes, ServiceId};

fn configure(authority: &Authority, new: &Configuration) -> Result<Authority, AuthorityError> {
    authority.clone().configured(new, Handover::CrossSigned, NOW)
}

fn own_root(key: &KeyPair, change: fn(&mut CertificateParams)) -> Configuration {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    supplying(&key.serialize_pem(), &params.self_signed(key).unwrap().pem())
}

#[test]
fn a_leaf_has_one_identity_and_a_limited_life() {
    let authority = generated();
    let (leaf, roots) = (sign(&authority, NOW), authority.roots().unwrap().pem());
    let id = ServiceId::of_certificate(&certificates(&leaf.chain)[0]).unwrap();
    assert_eq!(id.to_string(), format!("spiffe://{CLUSTER}.consul/ns/default/dc/dc1/svc/web"));
    let is_valid = |age: Seconds| verify(&leaf.chain, &roots, NOW + age).is_ok();
    assert_eq!([-301, -300, 72 * 3600, 72 * 3600 + 1].map(is_valid), [false, true, true, false]);
    assert_eq!([0, u64::MAX].map(|random| leaf.renewal_age(random).as_secs() / 3600), [43, 64]);
    assert!(!accepts(&generated(), &authority));
    assert_eq!(
        authority.sign("dc1", Bearer::Service("web"), &[], &[4; 64], NOW).err(),
        Some(AuthorityError::LeafKey)
    );
    assert!(authority.sign("dc1", Bearer::Service("*"), &[], &[4; 65], NOW).is_err());
}

#[test]
fn each_kind_of_root_takes_over_once() {
    let mut states = vec![generated()];
    for (configuration, kind) in [
        (
            Configuration { key_kind: Some(KeyKind::Ec(384)), ..Default::default() },
            KeyKind::Ec(384),
        ),
        (supplying(RSA_KEY, RSA_ROOT), KeyKind::Rsa(2048)),
        (supplying(EC_KEY, EC_ROOT), KeyKind::Ec(384)),
        (
            supplying(
                &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
                "",
            ),
            KeyKind::Ec(256),
        ),
    ] {
        let next = configure(states.last().unwrap(), &configuration).unwrap();
        assert_eq!(
            (next.key_kind(), next.roots().unwrap().roots.len()),
            (Ok(kind), states.len() + 1)
        );
        assert!(states.iter().all(|old| accepts(old, &next) && accepts(&next, old)));
        // Clients send back what they have read, which lacks the key.
        let read_back = Configuration { private_key: None, ..configuration.clone() };
        for repeated in [configuration, read_back] {
            assert_eq!(configure(&next, &repeated).as_ref(), Ok(&next));
        }
        states.push(next);
    }
    assert_eq!(configure(&states[4], &supplying(RSA_KEY, "")), Err(AuthorityError::KeyInUse));
}

#[test]
fn an_own_root_can_be_extended_and_is_replaced_only_at_its_end() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let short = own_root(&key, |params| params.not_after = date_time_ymd(2031, 1, 1));
    let first = Authority::new(CLUSTER, &short, NOW).unwrap();
    let extended = configure(&first, &own_root(&key, |_| ())).unwrap();
    assert!(extended != first && accepts(&first, &extended) && accepts(&extended, &first));
    assert_eq!(extended.roots().unwrap().roots.len(), 1);
    let end = date_time_ymd(2031, 1, 1).unix_timestamp();
    let is_kept = |hours: Seconds| first.clone().maintained(end - hours * 3600).unwrap() == first;
    assert_eq!([73, 72, -1].map(is_kept), [true, false, false]);
    assert_eq!(sign(&first, end - 1).not_after, end);
}

#[test]
fn what_would_fail_later_is_refused() {
    let (first, key) =
        (generated(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let lasting =
        |leaf, root| Configuration { lifetimes: Lifetimes { leaf, root }, ..Default::default() };
    for (configuration, reason) in [
        (lasting(9, 3600), "LeafCertTTL must"),
        (lasting(Seconds::MAX, Seconds::MAX), "LeafCertTTL must"),
        (lasting(3600, 7200), "RootCertTTL must"),
        (Configuration { key_kind: Some(KeyKind::Rsa(2048)), ..Default::default() }, "for rsa"),
        (supplying("text", ""), "unencrypted key"),
        (supplying("", EC_ROOT), "its own key"),
        (supplying(RSA_KEY, EC_ROOT), "its own key"),
        (supplying(EC_KEY, &format!("{EC_ROOT}{EC_KEY}")), "one certificate"),
        (supplying(EC_KEY, &format!("{EC_ROOT}{EC_KEY}{EC_ROOT}")), "one certificate"),
        (own_root(&key, |root| root.is_ca = IsCa::ExplicitNoCa), "CA:TRUE"),
        (
            own_root(&key, |root| root.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))),
            "path length",
        ),
        (own_root(&key, |root| root.key_usages.push(KeyUsagePurpose::CrlSign)), "keyCertSign"),
        (own_root(&key, |root| root.not_after = date_time_ymd(2030, 3, 19)), "valid now"),
        (own_root(&key, |root| root.not_before = date_time_ymd(2040, 1, 1)), "valid now"),
    ] {
        let error = configure(&first, &configuration).unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn debug_output_has_no_key() {
    let (authority, key) = (generated(), LeafKey::generate().unwrap());
    let leaf = key.into_leaf("web", &sign(&authority, NOW), 1);
    let shown = format!("{authority:?} {leaf:?} {:?}", supplying(EC_KEY, ""));
    assert!(!shown.contains("PRIVATE KEY"), "{shown}");
}

#[test]
fn the_forms_of_level_5_stay_readable() {
    let stored = json!({
        "cluster_id": CLUSTER,
        "lifetimes": {"leaf": 3600, "root": 36000},
        "active": {"certificate": EC_ROOT, "key": EC_KEY, "is_supplied": true, "trusted_until": 0},
        "retired": [{"certificate": RSA_ROOT, "successor": null, "trusted_until": NOW}],
    });
    let authority: Authority = serde_json::from_value(stored.clone()).unwrap();
    assert!(accepts(&authority, &authority));
    assert_eq!(json!(authority), stored);
    let sent = r#"{"root_id":"r","chain":"c","serial_number":"40","uri":"u","signed_at":2,"not_before":1,"not_after":3}"#;
    assert_eq!(
        serde_json::to_string(&serde_json::from_str::<Signed>(sent).unwrap()).unwrap(),
        sent
    );
}

#[test]
fn version_1_of_the_former_keys_keeps_its_form() {
    let authority = Authority::new(CLUSTER, &supplying(EC_KEY, EC_ROOT), NOW).unwrap();
    let mut former = crate::FormerKeys::default();
    former.note(Some(&authority), None, crate::Handover::DropOldRoots);
    assert_eq!(
        json!(former),
        json!({"ended": [], "dropped": ["1c:f7:c6:f5:9e:9d:c9:73:39:a7:c4:d5:0b:0f:f0:11"]})
    );
}

#[test]
fn settings_may_name_an_expired_root_but_not_a_foreign_one() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let expired = own_root(&key, |params| params.not_after = date_time_ymd(2020, 1, 1));
    assert!(Authority::new(CLUSTER, &expired, NOW).is_err());
    assert_eq!(Authority::check(&expired, NOW), Ok(()));
    let refusal = AuthorityError::RootCert("needs its own key in PrivateKey");
    assert_eq!(Authority::check(&supplying(RSA_KEY, EC_ROOT), NOW), Err(refusal));
}
