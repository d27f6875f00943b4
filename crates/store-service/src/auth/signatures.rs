//! Lets `jsonwebtoken` sign and verify with ring, for the store's tokens and Consul's logins.
//!
//! The library's own providers would add a second implementation of each algorithm to the build.

use jsonwebtoken::crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::signature::{Error as BadSignature, Signer, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, EncodingKey, Header, Validation};
use ring::hmac;
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::crypto::ring::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer};
use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_SIG_ED25519};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::PublicKey;
use x509_parser::signature_value::EcdsaSigValue;

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |algorithm, key| Ok(Box::new(Ring::new(*algorithm, key)?)),
    verifier_factory: |algorithm, key| Ok(Box::new(Ring::new(*algorithm, key)?)),
    // These derive JWKs from other keys, which we never do.
    key_utils: KeyUtils::new_unimplemented(),
};

/// Makes a JWT. A private key is in DER: PKCS #8, PKCS #1 or SEC 1.
pub(super) fn sign(
    claims: &impl Serialize,
    algorithm: Algorithm,
    key: &EncodingKey,
) -> Result<String, Error> {
    // Only the first call has an effect.
    let _ = PROVIDER.install_default();
    jsonwebtoken::encode(&Header::new(algorithm), claims, key)
}

/// The claims of a JWT that this key has signed with this algorithm. Judges no claim, because the
/// library would read the clock.
pub fn signed_claims<T: DeserializeOwned>(
    jwt: &str,
    algorithm: Algorithm,
    key: &DecodingKey,
) -> Result<T, Error> {
    let _ = PROVIDER.install_default();
    let mut validation = Validation::new(algorithm);
    validation.required_spec_claims.clear();
    validation.validate_exp = false;
    validation.validate_aud = false;
    // Without this, a public key could serve as the secret of an HMAC.
    if key.family() != algorithm.family() {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ok(jsonwebtoken::decode(jwt, key, &validation)?.claims)
}

/// Reads a public key or a certificate in PEM: RSA, P-256, P-384 or Ed25519.
pub fn public_key(pem: &[u8]) -> Option<DecodingKey> {
    if let Ok(der) = SubjectPublicKeyInfoDer::from_pem_slice(pem) {
        return key_of(&SubjectPublicKeyInfo::from_der(&der).ok()?.1);
    }
    let der = CertificateDer::from_pem_slice(pem).ok()?;
    key_of(X509Certificate::from_der(&der).ok()?.1.public_key())
}

/// The public half of a private key.
pub(super) fn public_half(private: &PrivateKeyDer<'_>) -> Option<DecodingKey> {
    let pair = any_supported_type(private).ok()?;
    key_of(&SubjectPublicKeyInfo::from_der(&pair.public_key()?).ok()?.1)
}

fn key_of(info: &SubjectPublicKeyInfo<'_>) -> Option<DecodingKey> {
    if info.algorithm.algorithm == OID_SIG_ED25519 {
        return Some(DecodingKey::from_ed_der(&info.subject_public_key.data));
    }
    match info.parsed().ok()? {
        PublicKey::RSA(key) => {
            Some(DecodingKey::from_rsa_raw_components(key.modulus, key.exponent))
        }
        PublicKey::EC(point) => {
            let curve = info.algorithm.parameters.as_ref()?.as_oid().ok()?;
            let is_known = curve == OID_EC_P256 || curve == OID_NIST_EC_P384;
            is_known.then(|| DecodingKey::from_ec_der(point.data()))
        }
        _ => None,
    }
}

/// The length of each number in a signature or point of an elliptic curve.
pub(super) fn number_bytes(algorithm: Algorithm) -> Option<usize> {
    match algorithm {
        Algorithm::ES256 => Some(32),
        Algorithm::ES384 => Some(48),
        _ => None,
    }
}

/// Pairs of keys sign through rustls, which reads all formats of private keys.
#[derive(Clone, Copy)]
enum Scheme {
    Secret(hmac::Algorithm),
    Rsa(SignatureScheme, &'static RsaParameters),
    Curve(SignatureScheme, &'static dyn VerificationAlgorithm),
}

/// A signer or a verifier, depending on its key.
struct Ring<Key> {
    algorithm: Algorithm,
    scheme: Scheme,
    key: Key,
}

impl<Key: Clone> Ring<Key> {
    fn new(algorithm: Algorithm, key: &Key) -> Result<Self, Error> {
        use Scheme::{Curve, Rsa, Secret};
        use SignatureScheme as Tls;
        let scheme = match algorithm {
            Algorithm::HS256 => Secret(hmac::HMAC_SHA256),
            Algorithm::HS384 => Secret(hmac::HMAC_SHA384),
            Algorithm::HS512 => Secret(hmac::HMAC_SHA512),
            Algorithm::RS256 => Rsa(Tls::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256),
            Algorithm::RS384 => Rsa(Tls::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::RS512 => Rsa(Tls::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512),
            Algorithm::PS256 => Rsa(Tls::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
            Algorithm::PS384 => Rsa(Tls::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
            Algorithm::PS512 => Rsa(Tls::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
            Algorithm::ES256 => {
                Curve(Tls::ECDSA_NISTP256_SHA256, &signature::ECDSA_P256_SHA256_FIXED)
            }
            Algorithm::ES384 => {
                Curve(Tls::ECDSA_NISTP384_SHA384, &signature::ECDSA_P384_SHA384_FIXED)
            }
            Algorithm::EdDSA => Curve(Tls::ED25519, &signature::ED25519),
            _ => return Err(ErrorKind::InvalidAlgorithm.into()),
        };
        Ok(Self { algorithm, scheme, key: key.clone() })
    }
}

impl JwtSigner for Ring<EncodingKey> {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Signer<Vec<u8>> for Ring<EncodingKey> {
    fn try_sign(&self, message: &[u8]) -> Result<Vec<u8>, BadSignature> {
        let key = self.key.as_bytes();
        let with_pair = |scheme| {
            let pair = any_supported_type(&PrivateKeyDer::try_from(key).ok()?).ok()?;
            let signature = pair.choose_scheme(&[scheme])?.sign(message).ok()?;
            match number_bytes(self.algorithm) {
                Some(bytes) => fixed_length(&signature, bytes),
                None => Some(signature),
            }
        };
        match self.scheme {
            Scheme::Secret(hash) => {
                Ok(hmac::sign(&hmac::Key::new(hash, key), message).as_ref().into())
            }
            Scheme::Rsa(scheme, _) | Scheme::Curve(scheme, _) => {
                with_pair(scheme).ok_or_else(BadSignature::new)
            }
        }
    }
}

impl JwtVerifier for Ring<DecodingKey> {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for Ring<DecodingKey> {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), BadSignature> {
        let verified = match (self.scheme, self.key.kind()) {
            (Scheme::Secret(hash), DecodingKeyKind::SecretOrDer(secret)) => {
                hmac::verify(&hmac::Key::new(hash, secret), message, signature)
            }
            (Scheme::Rsa(_, parameters), DecodingKeyKind::RsaModulusExponent { n, e }) => {
                let key = RsaPublicKeyComponents { n: significant(n), e: significant(e) };
                key.verify(parameters, message, signature)
            }
            (Scheme::Curve(_, curve), DecodingKeyKind::SecretOrDer(point)) => {
                UnparsedPublicKey::new(curve, point).verify(message, signature)
            }
            _ => return Err(BadSignature::new()),
        };
        verified.map_err(|_| BadSignature::new())
    }
}

/// Converts the signature of an elliptic curve from a DER sequence of two numbers to their bytes in
/// a row, which is the form in tokens (RFC 7518, section 3.4).
fn fixed_length(der: &[u8], number_bytes: usize) -> Option<Vec<u8>> {
    let (_, EcdsaSigValue { r, s }) = EcdsaSigValue::from_der(der).ok()?;
    let mut signature = Vec::new();
    for number in [significant(r.as_ref()), significant(s.as_ref())] {
        signature.extend(std::iter::repeat_n(0, number_bytes.checked_sub(number.len())?));
        signature.extend(number);
    }
    Some(signature)
}

/// A number without leading zeros. DER and some issuers write one, and ring refuses it.
pub fn significant(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|&&byte| byte == 0).count()..]
}
