//! Signatures and claims.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use jiff::Timestamp;
use jsonwebtoken::Algorithm;
use serde_json::{Value, json};

use super::{config, samples};
use crate::claims::{JwtError, check};
use crate::keys::{Key, KeySet};

fn key_set(keys: &[Value]) -> KeySet {
    KeySet::from_jwks(json!({"keys": keys}).to_string().as_bytes()).unwrap()
}

fn with_part(jwt: &str, place: usize, text: &str) -> String {
    let (mut parts, encoded) = (Vec::from_iter(jwt.split('.')), BASE64.encode(text));
    parts[place] = &encoded;
    parts.join(".")
}

#[test]
fn each_algorithm_accepts_only_the_signed_claims() {
    let pems = KeySet(samples().map(|sample| Key::from_pem(&sample.pem).unwrap()).into());
    let jwts = samples().map(|sample| sample.jwts).concat();
    assert_eq!(jwts.len(), 9);
    for keys in [pems, key_set(&samples().map(|sample| sample.jwk))] {
        for jwt in &jwts {
            assert_eq!(keys.verify(jwt, &[]), Ok(json!({"sub": "web"})), "{jwt}");
            for changed in [with_part(jwt, 1, r#"{"sub":"db"}"#), with_part(jwt, 2, "")] {
                assert_eq!(keys.verify(&changed, &[]), Err(JwtError::Signature), "{jwt}");
            }
        }
    }
}

#[test]
fn the_header_cannot_choose_another_algorithm() {
    let [rsa, ..] = samples();
    let (keys, jwt) = (key_set(&[rsa.jwk]), &rsa.jwts[0]);
    assert!(keys.verify(jwt, &[Algorithm::ES256, Algorithm::RS256]).is_ok());
    assert_eq!(keys.verify(jwt, &[Algorithm::PS256]), Err(JwtError::Algorithm(Algorithm::RS256)));
    for (header, error) in [
        (r#"{"alg":"none"}"#, JwtError::Malformed),
        (r#"{"alg":"HS256"}"#, JwtError::Algorithm(Algorithm::HS256)),
        (r#"{"alg":"RS256","crit":["unknown"]}"#, JwtError::Malformed),
    ] {
        assert_eq!(keys.verify(&with_part(jwt, 0, header), &[]), Err(error), "{header}");
    }
}

#[test]
fn a_key_serves_only_its_declared_purpose_and_does_not_spoil_its_set() {
    let [rsa, ..] = samples();
    for (field, value) in [
        ("use", json!("enc")),
        ("key_ops", json!(["encrypt"])),
        ("alg", json!("PS256")),
        ("kid", json!("other")),
        ("kty", json!("future")),
    ] {
        let mut keys = vec![rsa.jwk.clone(); 2];
        keys[0][field] = value;
        assert_eq!(
            key_set(&keys[..1]).verify(&rsa.jwts[0], &[]),
            Err(JwtError::Signature),
            "{field}"
        );
        assert!(key_set(&keys).verify(&rsa.jwts[0], &[]).is_ok(), "{field}");
    }
    let weak = json!({"kty": "RSA", "n": BASE64.encode([255; 128]), "e": "AQAB"});
    assert!(key_set(&[weak, json!({"kty": "oct", "k": "AQAB"})]).0.is_empty());
}

/// Settings, claims, and the verdict at the time 1000.
const VERDICTS: &str = r#"
{} | {"exp": 940.5} | Ok(())
{} | {"exp": 940} | Err(Expired)
{} | {"exp": "2000"} | Err(Malformed)
{} | {} | Err(Timeless)
{} | {"nbf": 1060, "exp": 9000} | Ok(())
{} | {"nbf": 1061, "exp": 9000} | Err(Early)
{} | {"nbf": 1, "iat": 1061, "exp": 9000} | Err(Early)
{} | {"iat": 791} | Ok(())
{} | {"iat": 790} | Err(Expired)
{} | {"exp": 1211} | Err(Undated)
{"NotBeforeLeeway": 151000000000} | {"exp": 1211} | Ok(())
{"ExpirationLeeway": "1h"} | {"iat": 1} | Ok(())
{"ExpirationLeeway": "1h"} | {"exp": 940} | Err(Expired)
{"ClockSkewLeeway": 0} | {"exp": 999} | Ok(())
{"ClockSkewLeeway": -1} | {"exp": 999} | Err(Expired)
{"ClockSkewLeeway": "-1"} | {"exp": 999} | Err(Expired)
{} | {"exp": 999, "aud": "a"} | Err(Audience)
{"BoundAudiences": ["a", "b"]} | {"exp": 999, "aud": ["c", "b"]} | Ok(())
{"BoundAudiences": "a"} | {"exp": 999, "aud": "ab"} | Err(Audience)
{"BoundAudiences": "a"} | {"exp": 999} | Err(Audience)
{"BoundIssuer": "i"} | {"exp": 999, "iss": "i"} | Ok(())
{"BoundIssuer": "i"} | {"exp": 999} | Err(Issuer)
{"OIDCDiscoveryURL": "i"} | {"exp": 9000, "iss": "i", "aud": "any"} | Err(Audience)
{"OIDCDiscoveryURL": "i", "BoundAudiences": "a"} | {"exp": 9000, "iss": "i", "aud": "a"} | Ok(())
{"OIDCDiscoveryURL": "i"} | {"exp": 9000, "iss": "j"} | Err(Issuer)
{"OIDCDiscoveryURL": "i"} | {"iat": 1000, "iss": "i"} | Err(Timeless)
"#;

#[test]
fn times_issuer_and_audience_must_fit() {
    let now = Timestamp::from_second(1000).unwrap();
    for line in VERDICTS.trim().lines() {
        let [settings, claims, expected] = Vec::from_iter(line.split(" | "))[..] else {
            panic!("{line}")
        };
        let verdict = check(&config(settings.parse().unwrap()), &claims.parse().unwrap(), now);
        assert_eq!(format!("{verdict:?}"), expected, "{line}");
    }
}
