//! The functions that PostgreSQL has in the extensions `pgcrypto` and `uuid-ossp`.

use quorate_sql_types::{Result, SqlError, SqlState, Timestamp, Value};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::bytes::MICROS_FROM_1582_TO_1970;
use crate::Fact;
use crate::call::{Call, Scalar};

const RANDOM_BYTES_MAX: i64 = 1024;

pub(super) fn find(name: &str) -> Option<Scalar> {
    Some(match name {
        "digest" => |c| Ok(digest(c.text(1)?, c.bytes(0)?)?.into()),
        "hmac" => hmac,
        "gen_random_bytes" => |c| match c.int(0)? {
            count @ 1..=RANDOM_BYTES_MAX => Ok(random_bytes(c, count as usize)?.into()),
            _ => Err(SqlError::new(
                SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION,
                "Length not in range",
            )),
        },
        "uuid_nil" => |_| Ok(Value::Uuid([0; 16])),
        "uuid_ns_dns" => |_| Ok(namespace(0)),
        "uuid_ns_url" => |_| Ok(namespace(1)),
        "uuid_ns_oid" => |_| Ok(namespace(2)),
        "uuid_ns_x500" => |_| Ok(namespace(4)),
        "uuid_generate_v1" | "uuid_generate_v1mc" => uuid_with_time,
        "uuid_generate_v3" => {
            |c| Ok(uuid(3, &digest("md5", &[c.bytes(0)?, c.bytes(1)?].concat())?))
        }
        "uuid_generate_v4" => |c| Ok(uuid(4, &random_bytes(c, 16)?)),
        "uuid_generate_v5" => {
            |c| Ok(uuid(5, &digest("sha1", &[c.bytes(0)?, c.bytes(1)?].concat())?))
        }
        _ => return None,
    })
}

pub(super) fn digest(algorithm: &str, bytes: &[u8]) -> Result<Vec<u8>> {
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

fn random_bytes(call: &mut Call<'_>, count: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while bytes.len() < count {
        bytes.extend(call.context.random()?.to_le_bytes());
    }
    bytes.truncate(count);
    Ok(bytes)
}

fn namespace(number: u128) -> Value {
    Value::Uuid((0x6BA7B810_9DAD_11D1_80B4_00C04FD430C8 + (number << 96)).to_be_bytes())
}

/// Marks the first 16 bytes with a version, and with the variant of RFC 9562.
fn uuid(version: u8, bytes: &[u8]) -> Value {
    Value::Uuid(std::array::from_fn(|place| match place {
        6 => bytes[6] & 0x0F | version << 4,
        8 => bytes[8] & 0x3F | 0x80,
        _ => bytes[place],
    }))
}

/// The node is a random multicast address, which no network card has.
fn uuid_with_time(call: &mut Call<'_>) -> Result<Value> {
    let Value::TimestampTz(now) = call.context.fact(Fact::ClockTime)? else {
        return Err(call.function.misused());
    };
    let ticks = ((now.0 - Timestamp::UNIX_EPOCH.0 + MICROS_FROM_1582_TO_1970) * 10).to_be_bytes();
    let rest = (call.context.random()? | 3 << 40).to_be_bytes();
    Ok(uuid(1, &[&ticks[4..], &ticks[2..4], &ticks[..2], &rest].concat()))
}
