//! What a server stores in place of a password.

use std::fmt;
use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_sql_types::work;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use ring::hmac;

use crate::{MECHANISM, preparations};

/// The rounds of hashing in a new verifier.
pub const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();
/// A user can store any verifier, and a server can ask for any number. We hash this often at most.
pub const ITERATIONS_MAX: u32 = 1_000_000;
const STEPS_PER_ITERATION: usize = 8;

pub(crate) type Key = [u8; SHA256_OUTPUT_LEN];

/// Checks proofs of a password. Its text is that of `pg_authid`.
#[derive(Clone)]
pub struct Verifier {
    pub(crate) iterations: NonZeroU32,
    pub(crate) salt: Vec<u8>,
    pub(crate) stored_key: Key,
    pub(crate) server_key: Key,
}

/// What only the owner of a password can compute.
pub(crate) struct Secrets {
    pub(crate) client_key: Key,
    pub(crate) server_key: Key,
}

impl Verifier {
    /// Hashes a [prepared](crate::prepare) password.
    pub fn derive(prepared: &str, salt: &[u8], iterations: NonZeroU32) -> Self {
        let Secrets { client_key, server_key } = Secrets::derive(prepared, salt, iterations);
        Self { iterations, salt: salt.into(), stored_key: hash(&client_key), server_key }
    }

    /// Looks like a new verifier, but fits no password if the key is random.
    pub fn decoy(salt: &[u8], key: [u8; 32]) -> Self {
        Self { iterations: ITERATIONS, salt: salt.into(), stored_key: key, server_key: key }
    }

    /// `None` if the text has another form.
    pub fn parse(text: &str) -> Option<Self> {
        let parts = Vec::from_iter(text.splitn(3, '$').flat_map(|part| part.splitn(2, ':')));
        let [MECHANISM, iterations, salt, stored_key, server_key] = parts[..] else { return None };
        Some(Self {
            iterations: iterations.parse().ok()?,
            salt: BASE64_STANDARD.decode(salt).ok()?,
            stored_key: decode_key(stored_key)?,
            server_key: decode_key(server_key)?,
        })
    }

    /// Checks a password as its owner types it. False beyond [`ITERATIONS_MAX`].
    pub fn accepts(&self, password: &str) -> bool {
        self.iterations.get() <= ITERATIONS_MAX
            && preparations(password).iter().any(|prepared| {
                self.fits(&Secrets::derive(prepared, &self.salt, self.iterations).client_key)
            })
    }

    pub(crate) fn fits(&self, client_key: &Key) -> bool {
        are_equal(&hash(client_key), &self.stored_key)
    }
}

impl fmt::Display for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [salt, stored_key, server_key] = [&self.salt[..], &self.stored_key, &self.server_key]
            .map(|bytes| BASE64_STANDARD.encode(bytes));
        write!(f, "{MECHANISM}${}:{salt}${stored_key}:{server_key}", self.iterations)
    }
}

impl Secrets {
    /// RFC 5802, sections 2.2 and 3. The library's PBKDF2 would have no checkpoints.
    pub(crate) fn derive(prepared: &str, salt: &[u8], iterations: NonZeroU32) -> Self {
        let password = hmac::Key::new(hmac::HMAC_SHA256, prepared.as_bytes());
        let mut round = to_key(hmac::sign(&password, &[salt, &1_u32.to_be_bytes()].concat()));
        let mut salted = round;
        for _ in 1..iterations.get() {
            work::spend(STEPS_PER_ITERATION);
            round = to_key(hmac::sign(&password, &round));
            salted = xor(salted, &round);
        }
        Self { client_key: sign(&salted, "Client Key"), server_key: sign(&salted, "Server Key") }
    }
}

pub(crate) fn sign(key: &Key, text: &str) -> Key {
    to_key(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()))
}

pub(crate) fn hash(key: &Key) -> Key {
    to_key(digest(&SHA256, key))
}

pub(crate) fn xor(mut key: Key, other: &Key) -> Key {
    key.iter_mut().zip(other).for_each(|(byte, other)| *byte ^= other);
    key
}

/// The time of a comparison of hashes says nothing about the keys.
pub(crate) fn are_equal(one: &Key, other: &Key) -> bool {
    hash(one) == hash(other)
}

pub(crate) fn decode_key(text: &str) -> Option<Key> {
    BASE64_STANDARD.decode(text).ok()?.try_into().ok()
}

fn to_key(output: impl AsRef<[u8]>) -> Key {
    output.as_ref().try_into().expect("it comes from SHA-256")
}
