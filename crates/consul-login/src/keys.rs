//! The public keys of an issuer, from PEM or from a JSON Web Key Set (RFC 7517).

use std::ops::RangeInclusive;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, KeyAlgorithm, KeyOperations, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Header};
use quorate_consul_catalog::formats::json;
use quorate_store_service::auth::signatures::{public_key, signed_claims, significant};
use serde::Deserialize;
use serde_json::Value;

use crate::claims::JwtError;

/// Keys of one issuer. A JWT without a key ID is tried with each.
pub(crate) const KEYS_MAX: usize = 128;
/// The lengths of a modulus that ring takes: 2048 to 8192 bits.
const RSA_BYTES: RangeInclusive<usize> = 256..=1024;

pub(crate) struct Key {
    id: Option<String>,
    /// The only algorithm for this key, if the issuer names one.
    algorithm: Option<KeyAlgorithm>,
    material: DecodingKey,
}

impl Key {
    /// Reads a public key or a certificate. `None` unless it can verify a supported algorithm.
    pub(crate) fn from_pem(pem: &str) -> Option<Self> {
        let material = public_key(pem.as_bytes()).filter(is_usable)?;
        Some(Self { id: None, algorithm: None, material })
    }

    fn from_jwk(fields: Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(fields).ok()?;
        let material = DecodingKey::from_jwk(&jwk).ok().filter(is_usable)?;
        let common = jwk.common;
        let verifies = common.public_key_use.is_none_or(|usage| usage == PublicKeyUse::Signature)
            && common.key_operations.is_none_or(|all| all.contains(&KeyOperations::Verify));
        verifies.then_some(Self { id: common.key_id, algorithm: common.key_algorithm, material })
    }

    fn fits(&self, header: &Header) -> bool {
        self.material.family() == header.alg.family()
            && self.algorithm.is_none_or(|only| only == KeyAlgorithm::from(header.alg))
            && (self.id.is_none() || header.kid.is_none() || self.id == header.kid)
    }
}

/// With HMAC, every reader of the key could also sign.
pub(crate) fn is_supported(algorithm: Algorithm) -> bool {
    algorithm.family() != AlgorithmFamily::Hmac
}

fn is_usable(key: &DecodingKey) -> bool {
    match key.kind() {
        DecodingKeyKind::RsaModulusExponent { n, .. } => RSA_BYTES.contains(&significant(n).len()),
        DecodingKeyKind::SecretOrDer(_) => key.family() != AlgorithmFamily::Hmac,
    }
}

#[derive(Default)]
pub(crate) struct KeySet(pub(crate) Vec<Key>);

impl KeySet {
    /// Leaves out keys of other kinds and uses, as RFC 7517 asks. `None` if the text is no key set,
    /// or has too many keys.
    pub(crate) fn from_jwks(text: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct Listed {
            keys: Vec<Value>,
        }
        if json::count_values(text) > json::VALUES_MAX {
            return None;
        }
        let Listed { keys } = serde_json::from_slice(text).ok()?;
        (keys.len() <= KEYS_MAX).then(|| Self(keys.into_iter().filter_map(Key::from_jwk).collect()))
    }

    /// The claims of a JWT that one of the keys has signed. An empty `allowed` permits every
    /// supported algorithm. Keys and URLs in the JWT's own header are ignored.
    pub(crate) fn verify(&self, jwt: &str, allowed: &[Algorithm]) -> Result<Value, JwtError> {
        let header = jsonwebtoken::decode_header(jwt).map_err(|_| JwtError::Malformed)?;
        if !is_supported(header.alg) || !(allowed.is_empty() || allowed.contains(&header.alg)) {
            return Err(JwtError::Algorithm(header.alg));
        }
        for key in self.0.iter().filter(|key| key.fits(&header)) {
            match signed_claims::<Value>(jwt, header.alg, &key.material) {
                Ok(claims) if claims.is_object() => return Ok(claims),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
                _ => return Err(JwtError::Malformed),
            }
        }
        Err(JwtError::Signature)
    }
}
