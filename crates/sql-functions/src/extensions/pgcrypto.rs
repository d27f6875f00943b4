//! `pgcrypto`: digests, HMAC and random bytes.

use quorate_sql_types::{Result, SqlError, SqlState, Value};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::Extension;
use crate::call::Call;
use crate::registry::scalar;
use crate::scalar::random::random_bytes;

const RANDOM_BYTES_MAX: i64 = 1024;

pub(super) const EXTENSION: Extension = Extension {
    name: "pgcrypto",
    version: "1.4",
    comment: "cryptographic functions",
    signatures: &[
        "armor;bytea;text;fi!;0;15032",
        "armor;bytea _text _text;text;fi!;0;15033",
        "crypt;text text;text;fi!;0;15005",
        "dearmor;text;bytea;fi!;0;15034",
        "decrypt;bytea bytea text;bytea;fi!;0;15009",
        "decrypt_iv;bytea bytea bytea text;bytea;fi!;0;15011",
        "digest;bytea text;bytea;fi!;0;15002",
        "digest;text text;bytea;fi!;0;15001",
        "encrypt;bytea bytea text;bytea;fi!;0;15008",
        "encrypt_iv;bytea bytea bytea text;bytea;fi!;0;15010",
        "fips_mode;;bool;fv!;0;15036",
        "gen_random_bytes;int4;bytea;fv!;0;15012",
        "gen_random_uuid;;uuid;fv;0;15050",
        "gen_salt;text;text;fv!;0;15006",
        "gen_salt;text int4;text;fv!;0;15007",
        "hmac;bytea bytea text;bytea;fi!;0;15004",
        "hmac;text text text;bytea;fi!;0;15003",
        "pgp_armor_headers;text;record;si!;0;15035;;;key:25 value:25",
        "pgp_key_id;bytea;text;fi!;0;15031",
        "pgp_pub_decrypt;bytea bytea;text;fi!;0;15025",
        "pgp_pub_decrypt;bytea bytea text;text;fi!;0;15027",
        "pgp_pub_decrypt;bytea bytea text text;text;fi!;0;15029",
        "pgp_pub_decrypt_bytea;bytea bytea;bytea;fi!;0;15026",
        "pgp_pub_decrypt_bytea;bytea bytea text;bytea;fi!;0;15028",
        "pgp_pub_decrypt_bytea;bytea bytea text text;bytea;fi!;0;15030",
        "pgp_pub_encrypt;text bytea;bytea;fv!;0;15021",
        "pgp_pub_encrypt;text bytea text;bytea;fv!;0;15023",
        "pgp_pub_encrypt_bytea;bytea bytea;bytea;fv!;0;15022",
        "pgp_pub_encrypt_bytea;bytea bytea text;bytea;fv!;0;15024",
        "pgp_sym_decrypt;bytea text;text;fi!;0;15017",
        "pgp_sym_decrypt;bytea text text;text;fi!;0;15019",
        "pgp_sym_decrypt_bytea;bytea text;bytea;fi!;0;15018",
        "pgp_sym_decrypt_bytea;bytea text text;bytea;fi!;0;15020",
        "pgp_sym_encrypt;text text;bytea;fv!;0;15013",
        "pgp_sym_encrypt;text text text;bytea;fv!;0;15015",
        "pgp_sym_encrypt_bytea;bytea text;bytea;fv!;0;15014",
        "pgp_sym_encrypt_bytea;bytea text text;bytea;fv!;0;15016",
    ],
    definitions: &[
        scalar("digest", |c| Ok(digest(c.text(1)?, c.bytes(0)?)?.into())),
        scalar("hmac", hmac),
        scalar("gen_random_bytes", |c| match c.int(0)? {
            count @ 1..=RANDOM_BYTES_MAX => Ok(random_bytes(c, count as usize)?.into()),
            _ => Err(SqlError::new(
                SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                "Length not in range",
            )),
        }),
    ],
    ..Extension::EMPTY
};

fn digest(algorithm: &str, bytes: &[u8]) -> Result<Vec<u8>> {
    Ok(match &*algorithm.to_ascii_lowercase().replace("sha-", "sha") {
        "md5" => md5::Md5::digest(bytes).to_vec(),
        "sha1" => <sha1::Sha1 as sha1::Digest>::digest(bytes).to_vec(),
        "sha224" => Sha224::digest(bytes).to_vec(),
        "sha256" => Sha256::digest(bytes).to_vec(),
        "sha384" => Sha384::digest(bytes).to_vec(),
        "sha512" => Sha512::digest(bytes).to_vec(),
        _ => return Err(SqlError::unsupported(format_args!("hash algorithm \"{algorithm}\""))),
    })
}

/// RFC 2104. Our hashes come from two generations of crates, and no crate for HMAC takes both.
fn hmac(call: &mut Call<'_>) -> Result<Value> {
    let (message, key, algorithm) = (call.bytes(0)?, call.bytes(1)?, call.text(2)?);
    let hashed = digest(algorithm, key)?;
    let block_bytes = if hashed.len() > 32 { 128 } else { 64 };
    let mut key = if key.len() > block_bytes { hashed } else { key.to_vec() };
    key.resize(block_bytes, 0);
    let round = |pad: u8, bytes: &[u8]| {
        digest(algorithm, &[&Vec::from_iter(key.iter().map(|byte| byte ^ pad)), bytes].concat())
    };
    Ok(round(0x5C, &round(0x36, message)?)?.into())
}
