//! Changed settings, rules, keys and claims.

use jiff::Timestamp;
use quorate_fuzz::fuzz;
use serde_json::json;

use crate::identity::Identity;
use crate::keys::KeySet;
use crate::tests::{mapping_config, samples};
use crate::{Config, claims};

#[test]
fn fuzz_auth_methods() {
    let settings = samples().map(|sample| {
        json!({"JWTValidationPubKeys": [sample.pem], "ClockSkewLeeway": "-1s"}).to_string()
    });
    fuzz(5, &settings, |bytes| {
        serde_json::from_slice(bytes).is_ok_and(|fields| Config::parse(fields).is_ok())
    });
}

#[test]
fn fuzz_bound_names() {
    let config = mapping_config();
    let identity = Identity::example(&config);
    fuzz(2, &["a-${value.name}${ value.uid }-b"], |bytes| {
        identity.fill_in(&String::from_utf8_lossy(bytes)).is_ok()
    });
}

#[test]
fn fuzz_key_sets_and_jwts() {
    let text = json!({"keys": samples().map(|sample| sample.jwk)}).to_string();
    let jwts = samples().map(|sample| sample.jwts).concat();
    fuzz(10, &[&text], |bytes| {
        KeySet::from_jwks(bytes).is_some_and(|keys| keys.verify(&jwts[0], &[]).is_ok())
    });
    let keys = KeySet::from_jwks(text.as_bytes()).unwrap();
    fuzz(10, &jwts, |bytes| keys.verify(&String::from_utf8_lossy(bytes), &[]).is_ok());
}

#[test]
fn fuzz_claims() {
    let config = mapping_config();
    fuzz(
        2,
        &[r#"{"exp":1.5,"iat":0,"aud":[],"sub":"a","pod":{"uid":1},"groups":["b"]}"#],
        |bytes| {
            serde_json::from_slice(bytes).is_ok_and(|claims| {
                claims::check(&config, &claims, Timestamp::UNIX_EPOCH).is_ok()
                    && Identity::of(&config, &claims).is_ok()
            })
        },
    );
}
