//! `pgcrypto`: digests, HMAC, hashes of passwords and random bytes.

mod crypt;

use hmac::{EagerHash, Hmac, KeyInit, Mac};
use quorate_sql_types::{Result, SqlError, SqlState, work};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::Extension;
use crate::registry::scalar;
use crate::scalar::bytes::digest;
use crate::scalar::random::random_bytes;

const RANDOM_BYTES_MAX: i64 = 1024;

pub(super) const EXTENSION: Extension = Extension {
    name: "pgcrypto",
    version: "1.4",
    comment: "digests, password hashes and random bytes",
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
        scalar("digest", |c| Ok((Algorithm::named(c.text(1)?)?.digest)(c.bytes(0)?).into())),
        scalar("hmac", |c| {
            Ok((Algorithm::named(c.text(2)?)?.hmac)(c.bytes(0)?, c.bytes(1)?).into())
        }),
        scalar("crypt", |c| Ok(crypt::crypt(c.text(0)?, c.text(1)?)?.into())),
        scalar("gen_salt", crypt::gen_salt),
        scalar("fips_mode", |_| Ok(false.into())),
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

struct Algorithm {
    digest: fn(&[u8]) -> Vec<u8>,
    /// Takes the message, and then the key.
    hmac: fn(&[u8], &[u8]) -> Vec<u8>,
}

impl Algorithm {
    fn named(name: &str) -> Result<Self> {
        Ok(match &*name.to_ascii_lowercase().replace("sha-", "sha") {
            "md5" => Self::of::<md5::Md5>(),
            "sha1" => Self::of::<sha1::Sha1>(),
            "sha224" => Self::of::<Sha224>(),
            "sha256" => Self::of::<Sha256>(),
            "sha384" => Self::of::<Sha384>(),
            "sha512" => Self::of::<Sha512>(),
            _ => return Err(SqlError::unsupported(format_args!("hash algorithm \"{name}\""))),
        })
    }

    fn of<Hash: Digest + EagerHash>() -> Self {
        Self { digest: |bytes| digest::<Hash>(bytes).to_vec(), hmac: hmac::<Hash> }
    }
}

fn hmac<Hash: Digest + EagerHash>(message: &[u8], key: &[u8]) -> Vec<u8> {
    // HMAC replaces a long key with its hash. The library would do that without a checkpoint.
    let key = if key.len() > work::PIECE_BYTES { &digest::<Hash>(key)[..] } else { key };
    let keyed = Hmac::<Hash>::new_from_slice(key).expect("HMAC takes keys of any length");
    work::pieces(message).fold(keyed, Mac::chain_update).finalize().into_bytes().to_vec()
}
