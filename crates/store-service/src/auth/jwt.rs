//! JSON web tokens (RFC 7519) with the claims of etcd: `username`, `revision` and `exp`.

use std::fmt;

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, EncodingKey};
use quorate_kv::auth::Requester;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::RSAPublicKey;

use super::signatures::{self, signed_claims};

/// Why keys cannot be used for tokens.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum JwtError {
    /// The method does not exist, or is not supported.
    #[error(
        "sign-method {0:?} is not supported: use RS256, RS384, RS512, PS256, PS384, PS512, ES256, \
         ES384, EdDSA, HS256, HS384 or HS512"
    )]
    Method(String),
    /// Neither key is given.
    #[error("{0:?} needs a key: add priv-key=FILE, or pub-key=FILE to only verify tokens")]
    NoKey(Algorithm),
    /// A method with a shared secret has no `priv-key`.
    #[error("{0:?} needs a secret: add priv-key=FILE")]
    NoSecret(Algorithm),
    /// `priv-key` has no private key for the method.
    #[error("priv-key has no private key for {0:?}: use a PEM file with a key of that kind")]
    PrivateKey(Algorithm),
    /// `pub-key` has no public key for the method.
    #[error("pub-key has no public key for {0:?}: use a PEM file with a key or certificate")]
    PublicKey(Algorithm),
    /// The keys do not belong together.
    #[error("pub-key and priv-key do not match: use the two keys of one pair")]
    Mismatch,
}

/// The keys that sign and verify tokens. `Debug` shows only the method.
pub struct JwtKeys {
    method: Algorithm,
    /// Seconds for which a new token is valid.
    ttl_s: u64,
    /// Missing on members that only verify tokens.
    private: Option<EncodingKey>,
    public: DecodingKey,
}

impl fmt::Debug for JwtKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("JwtKeys").field(&self.method).finish()
    }
}

/// Tokens of other issuers may have further claims, and fractions of seconds.
#[derive(Serialize, Deserialize)]
struct Claims {
    username: String,
    revision: serde_json::Number,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exp: Option<serde_json::Number>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    nbf: Option<serde_json::Number>,
}

impl JwtKeys {
    /// Reads the content of the key files, in the formats that etcd accepts: PEM, or for the methods
    /// `HS...` any secret.
    ///
    /// # Errors
    /// See [`JwtError`].
    pub fn new(
        method: &str,
        public: Option<&[u8]>,
        private: Option<&[u8]>,
        ttl_s: u64,
    ) -> Result<Self, JwtError> {
        let method: Algorithm = method.parse().map_err(|_| JwtError::Method(method.to_owned()))?;
        if method.family() == AlgorithmFamily::Hmac {
            // The library refuses only an empty secret.
            let (secret, missing) = (private.unwrap_or_default(), |_| JwtError::NoSecret(method));
            let private = Some(EncodingKey::from_secret(secret).map_err(missing)?);
            let public = DecodingKey::from_secret(secret).map_err(missing)?;
            return Ok(Self { method, ttl_s, private, public });
        }
        let [public, private] = [public, private].map(|pem| pem.filter(|pem| !pem.is_empty()));
        let pair = private.map(|pem| Self::of_private_key(pem, method, ttl_s));
        let pair = pair.map(|pair| pair.ok_or(JwtError::PrivateKey(method))).transpose()?;
        let Some(pem) = public else { return pair.ok_or(JwtError::NoKey(method)) };
        let public = public_key(pem).filter(|key| fits(key, method));
        let public = public.ok_or(JwtError::PublicKey(method))?;
        let keys = Self { method, ttl_s, private: pair.and_then(|pair| pair.private), public };
        if keys.private.is_some() && !keys.verifies_itself() {
            return Err(JwtError::Mismatch);
        }
        Ok(keys)
    }

    fn of_private_key(pem: &[u8], method: Algorithm, ttl_s: u64) -> Option<Self> {
        let der = PrivateKeyDer::from_pem_slice(pem).ok()?;
        let public = signatures::public_half(&der).filter(|key| fits(key, method))?;
        let private = Some(match method.family() {
            AlgorithmFamily::Rsa => EncodingKey::from_rsa_der(der.secret_der()),
            AlgorithmFamily::Ec => EncodingKey::from_ec_der(der.secret_der()),
            _ => EncodingKey::from_ed_der(der.secret_der()),
        });
        Some(Self { method, ttl_s, private, public })
    }

    fn verifies_itself(&self) -> bool {
        let token = self.sign(&Requester { user: String::new(), auth_revision: 0 }, 0);
        token.is_some_and(|token| self.claims(&token).is_some())
    }

    fn claims(&self, token: &str) -> Option<Claims> {
        signed_claims(token, self.method, &self.public).ok()
    }

    /// Signs a token for a user at this time, in seconds since 1970. `None` without a private key.
    pub(crate) fn sign(&self, requester: &Requester, now_s: u64) -> Option<String> {
        let claims = Claims {
            username: requester.user.clone(),
            revision: requester.auth_revision.into(),
            exp: Some(now_s.saturating_add(self.ttl_s).into()),
            nbf: None,
        };
        signatures::sign(&claims, self.method, self.private.as_ref()?).ok()
    }

    /// The user of a valid token at this time, in seconds since 1970.
    pub(crate) fn verify(&self, token: &str, now_s: u64) -> Option<Requester> {
        let claims = self.claims(token)?;
        let is_over = claims.exp.is_some_and(|at| whole(&at) <= now_s);
        let is_early = claims.nbf.is_some_and(|at| whole(&at) > now_s);
        let requester = Requester { user: claims.username, auth_revision: whole(&claims.revision) };
        (!is_over && !is_early).then_some(requester)
    }
}

/// A number of a claim without its fraction; 0 if it is negative.
fn whole(number: &serde_json::Number) -> u64 {
    number.as_u64().or_else(|| Some(number.as_f64()? as u64)).unwrap_or(0)
}

/// Also reads PKCS #1, as etcd does.
fn public_key(pem: &[u8]) -> Option<DecodingKey> {
    signatures::public_key(pem).or_else(|| {
        let mut sections = Pem::iter_from_buffer(pem).map_while(Result::ok);
        let section = sections.find(|section| section.label == "RSA PUBLIC KEY")?;
        let (_, key) = RSAPublicKey::from_der(&section.contents).ok()?;
        Some(DecodingKey::from_rsa_raw_components(key.modulus, key.exponent))
    })
}

fn fits(key: &DecodingKey, method: Algorithm) -> bool {
    // A point has a byte for its form, and two numbers.
    let is_point = |bytes| key.try_get_as_bytes().is_ok_and(|point| point.len() == 1 + 2 * bytes);
    key.family() == method.family() && signatures::number_bytes(method).is_none_or(is_point)
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
    use ring::hmac;

    use super::*;

    const NOW_S: u64 = 1_700_000_000;
    const TTL_S: u64 = 300;

    fn alice() -> Requester {
        Requester { user: "alice".to_owned(), auth_revision: 7 }
    }

    fn check_method(method: &str, private: &[u8], public: Option<&[u8]>) {
        let keys = JwtKeys::new(method, public, Some(private), TTL_S).expect("good keys");
        let token = keys.sign(&alice(), NOW_S).expect("a private key");
        assert_eq!(keys.verify(&token, NOW_S + TTL_S - 1), Some(alice()), "{method}");
        assert_eq!(keys.verify(&token, NOW_S + TTL_S), None, "{method}: expired");
        let (signed, signature) = token.rsplit_once('.').expect("three parts");
        let other = keys.sign(&alice(), NOW_S + 1).expect("a private key");
        let (other, _) = other.rsplit_once('.').expect("three parts");
        assert_eq!(keys.verify(&format!("{other}.{signature}"), NOW_S), None, "{method}");
        assert_eq!(keys.verify(&format!("{signed}."), NOW_S), None, "{method}");
        if public.is_some() {
            let only_public = JwtKeys::new(method, public, None, TTL_S).expect("a good key");
            assert_eq!(only_public.verify(&token, NOW_S), Some(alice()), "{method}");
            assert_eq!(only_public.sign(&alice(), NOW_S), None, "{method}");
        }
    }

    #[test]
    fn tokens_of_each_method_are_verified() {
        for method in ["HS256", "HS384", "HS512"] {
            check_method(method, b"a secret", None);
        }
        // From OpenSSL: both keys in PKCS #1; a key in SEC 1 with its certificate.
        let (rsa, p256) = (include_bytes!("samples/rsa.pem"), include_bytes!("samples/p256.pem"));
        for method in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"] {
            check_method(method, rsa, Some(rsa));
        }
        check_method("RS256", rsa, None);
        check_method("ES256", p256, Some(p256));
        let pairs = [
            ("ES256", &rcgen::PKCS_ECDSA_P256_SHA256),
            ("ES384", &rcgen::PKCS_ECDSA_P384_SHA384),
            ("EdDSA", &rcgen::PKCS_ED25519),
        ];
        for (method, algorithm) in pairs {
            // Some signatures have a shorter number.
            for _ in 0..20 {
                let pair = rcgen::KeyPair::generate_for(algorithm).expect("a new pair");
                let (private, public) = (pair.serialize_pem(), pair.public_key_pem());
                check_method(method, private.as_bytes(), Some(public.as_bytes()));
            }
        }
    }

    #[test]
    fn wrong_keys_are_refused_with_the_cause() {
        let pair =
            || rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a new pair");
        let (one, other) = (pair(), pair());
        let (private, public) = (one.serialize_pem(), other.public_key_pem());
        let new = |method, public: Option<&str>, private: Option<&str>| {
            let (public, private) = (public.map(str::as_bytes), private.map(str::as_bytes));
            JwtKeys::new(method, public, private, TTL_S).map(drop)
        };
        assert_eq!(new("none", None, None), Err(JwtError::Method("none".to_owned())));
        assert_eq!(new("ES256", None, None), Err(JwtError::NoKey(Algorithm::ES256)));
        assert_eq!(new("HS256", Some(&public), None), Err(JwtError::NoSecret(Algorithm::HS256)));
        assert_eq!(new("RS256", None, Some(&private)), Err(JwtError::PrivateKey(Algorithm::RS256)));
        assert_eq!(new("ES256", Some(&private), None), Err(JwtError::PublicKey(Algorithm::ES256)));
        let other_curve = Algorithm::ES384;
        assert_eq!(new("ES384", None, Some(&private)), Err(JwtError::PrivateKey(other_curve)));
        assert_eq!(new("ES384", Some(&public), None), Err(JwtError::PublicKey(other_curve)));
        assert_eq!(new("ES256", Some(&public), Some(&private)), Err(JwtError::Mismatch));
    }

    #[test]
    fn a_token_of_another_issuer_is_valid_from_nbf_until_before_exp() {
        let keys = JwtKeys::new("HS256", None, Some(b"a secret"), TTL_S).expect("a good key");
        let valid_at = |times: &str| {
            let claims = format!(r#"{{"username":"alice","revision":7{times}}}"#);
            let signed = [r#"{"alg":"HS256"}"#, &claims].map(|part| BASE64.encode(part)).join(".");
            let signature =
                hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"a secret"), signed.as_bytes());
            let token = format!("{signed}.{}", BASE64.encode(signature));
            [99, 100, 199, 200].map(|now_s| keys.verify(&token, now_s).is_some())
        };
        assert_eq!(valid_at(r#","nbf":100,"exp":200"#), [false, true, true, false]);
        assert_eq!(valid_at(r#","nbf":100.0,"exp":2e2"#), [false, true, true, false]);
        assert_eq!(valid_at(r#","nbf":100"#), [false, true, true, true]);
        assert_eq!(valid_at(r#","aud":["a"],"iss":"b","sub":1"#), [true; 4]);
        assert_eq!(valid_at(r#","exp":-1"#), [false; 4]);
        assert_eq!(valid_at(r#","exp":"never""#), [false; 4]);
    }

    /// A public key is no secret, so a token signed with it as if it were one is invalid.
    #[test]
    fn a_token_cannot_choose_its_method() {
        let pair =
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a new pair");
        let (private, public) = (pair.serialize_pem(), pair.public_key_pem());
        let keys = JwtKeys::new("ES256", None, Some(private.as_bytes()), TTL_S).expect("good");
        let forger = JwtKeys::new("HS256", None, Some(public.as_bytes()), TTL_S).expect("good");
        let forged = forger.sign(&alice(), NOW_S).expect("a secret");
        assert_eq!(keys.verify(&forged, NOW_S), None);
    }

    #[test]
    fn fuzz_tokens() {
        let keys = JwtKeys::new("HS256", None, Some(b"secret"), TTL_S).expect("a good key");
        let token = keys.sign(&alice(), NOW_S).expect("a private key");
        quorate_fuzz::fuzz(5, &[&token], |input| {
            let is_valid = keys.verify(&String::from_utf8_lossy(input), NOW_S).is_some();
            assert_eq!(is_valid, input == token.as_bytes());
            is_valid
        });
    }
}
