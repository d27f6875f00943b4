//! Turns a password into a SCRAM verifier (RFC 5802), in PostgreSQL's text form.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_sql_types::{Result, SqlError};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use ring::{hmac, pbkdf2};

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

/// A password that is already a verifier stays as it is. psql's `\password` sends those.
pub(crate) fn verifier(password: &str, salt: &[u8]) -> Result<String> {
    if is_verifier(password) {
        return Ok(password.to_owned());
    }
    let is_md5 = |hash: &str| hash.len() == 32 && hash.bytes().all(|it| it.is_ascii_hexdigit());
    if password.strip_prefix("md5").is_some_and(is_md5) {
        return Err(SqlError::unsupported("an MD5 password"));
    }
    // Clients also use the plain bytes of a password that cannot be normalised.
    let normalised = stringprep::saslprep(password).unwrap_or(password.into());
    let mut salted = [0; SHA256_OUTPUT_LEN];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        ITERATIONS,
        salt,
        normalised.as_bytes(),
        &mut salted,
    );
    let key = hmac::Key::new(hmac::HMAC_SHA256, &salted);
    let stored = BASE64_STANDARD.encode(digest(&SHA256, hmac::sign(&key, b"Client Key").as_ref()));
    let server = BASE64_STANDARD.encode(hmac::sign(&key, b"Server Key"));
    Ok(format!("SCRAM-SHA-256${ITERATIONS}:{}${stored}:{server}", BASE64_STANDARD.encode(salt)))
}

fn is_verifier(text: &str) -> bool {
    let parts = Vec::from_iter(text.splitn(3, '$').flat_map(|part| part.splitn(2, ':')));
    let ["SCRAM-SHA-256", iterations, salt, stored, server] = parts[..] else { return false };
    let is_key = |key| BASE64_STANDARD.decode(key).is_ok_and(|key| key.len() == SHA256_OUTPUT_LEN);
    iterations.parse::<NonZeroU32>().is_ok()
        && BASE64_STANDARD.decode(salt).is_ok()
        && is_key(stored)
        && is_key(server)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// PostgreSQL 18 stored this for "pen\u{a0}cil".
    const RECORDED: &str = "SCRAM-SHA-256$4096:pyjgPUouxMuEb6n0xwZgNQ==$\
        I9UZNeE5DFFobmJv9/H4dvW+scO8vzPKKQw46XI3Tek=:nQaQpW5ztwuwio/FioLLMbij1B5+kjiY+GQPH65zVYU=";

    #[test]
    fn a_verifier_equals_that_of_postgresql() {
        let salt = BASE64_STANDARD.decode(RECORDED.split([':', '$']).nth(2).unwrap()).unwrap();
        for password in ["pen\u{a0}cil", "pen cil", RECORDED] {
            assert_eq!(verifier(password, &salt).unwrap(), RECORDED);
        }
        assert!(!is_verifier(&RECORDED[..RECORDED.len() - 4]));
    }
}
