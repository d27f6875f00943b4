//! Methods, rules, JWTs and issuers, without a server.

mod definitions;
mod issuers;
mod jwts;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::Config;

/// A key in both forms, and a JWT with the claim `{"sub":"web"}` for each of its algorithms.
#[derive(Deserialize)]
pub(crate) struct Sample {
    pub(crate) pem: String,
    pub(crate) jwk: Value,
    pub(crate) jwts: Vec<String>,
}

/// RSA, P-256, P-384 in a certificate, and Ed25519. OpenSSL made the keys and signatures.
pub(crate) fn samples() -> [Sample; 4] {
    serde_json::from_str(include_str!("samples.json")).unwrap()
}

/// These settings, with a source of keys if they have none.
pub(crate) fn config(mut fields: Value) -> Config {
    if fields.get("OIDCDiscoveryURL").is_none() {
        fields["JWKSURL"] = "https://issuer.invalid".into();
    }
    Config::parse(fields).unwrap()
}

pub(crate) fn mapping_config() -> Config {
    config(json!({
        "ClaimMappings": {"sub": "name", "/pod/uid": "uid", "absent": "absent"},
        "ListClaimMappings": {"groups": "groups", "sub": "names"},
    }))
}
