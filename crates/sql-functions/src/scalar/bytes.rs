//! Functions of `bytea` and `uuid`, hashes, and encodings.

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use md5::Md5;
use quorate_sql_types::work::{self, stepping};
use quorate_sql_types::{Encoding, Result, SqlError, SqlState, Timestamp, Value, text};
use sha2::digest::Output;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::string::{length, overlay_range, substring_range};
use crate::call::Call;
use crate::registry::{Definition, scalar};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);
/// So many bytes fill a line of 76 characters.
const BASE64_LINE_BYTES: usize = 57;
pub(crate) const MICROS_FROM_1582_TO_1970: i64 = 12_219_292_800_000_000;

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("length(bytea); octet_length(bytea|string)", |c| Ok((c.bytes(0)?.len() as i64).into()))
        .cheap(),
    scalar("length(bytea, name)", |c| Ok(length(&encoding(c, 1)?.decode(c.bytes(0)?)?).into())),
    scalar("bit_length(bytea|text)", |c| Ok((c.bytes(0)?.len() as i64 * 8).into())),
    scalar("bit_count(bytea)", |c| {
        Ok(c.bytes(0)?.iter().map(|byte| i64::from(byte.count_ones())).sum::<i64>().into())
    }),
    scalar("substring, substr(bytea, ..)", |c| {
        let range = substring_range(c)?;
        Ok(split(split(c.bytes(0)?, range.end).0, range.start).1.into())
    }),
    scalar("overlay(bytea, ..)", |c| {
        let (bytes, new) = (c.bytes(0)?, c.bytes(1)?);
        let cut = overlay_range(c, new.len() as i64)?;
        Ok([split(bytes, cut.start).0, new, split(bytes, cut.end).1].concat().into())
    }),
    scalar("position(bytea, ..)", |c| {
        let (whole, part) = (as_latin1(c.bytes(0)?), as_latin1(c.bytes(1)?));
        Ok(text::find(&whole, &part).map_or(0, |start| length(&whole[..start]) + 1).into())
    }),
    scalar("btrim(bytea, bytea)", |c| Ok(trim_end(c, trim_start(c, c.bytes(0)?)?)?.into())),
    scalar("ltrim(bytea, bytea)", |c| Ok(trim_start(c, c.bytes(0)?)?.into())),
    scalar("rtrim(bytea, bytea)", |c| Ok(trim_end(c, c.bytes(0)?)?.into())),
    scalar("reverse(bytea)", |c| Ok(c.bytes(0)?.iter().rev().copied().collect::<Vec<_>>().into())),
    scalar("get_byte", |c| Ok(i64::from(c.bytes(0)?[index(c, 1)?]).into())),
    scalar("get_bit(bytea, ..)", |c| {
        Ok(i64::from(c.bytes(0)?[index(c, 8)?] >> (c.int(1)? % 8) & 1).into())
    }),
    scalar("set_byte", |c| {
        let mut bytes = c.bytes(0)?.to_vec();
        bytes[index(c, 1)?] = c.int(2)? as u8;
        Ok(bytes.into())
    }),
    scalar("set_bit(bytea, ..)", set_bit),
    scalar("md5", |c| hex(&digest::<Md5>(c.bytes(0)?))),
    scalar("sha224", |c| Ok(digest::<Sha224>(c.bytes(0)?)[..].into())),
    scalar("sha256", |c| Ok(digest::<Sha256>(c.bytes(0)?)[..].into())),
    scalar("sha384", |c| Ok(digest::<Sha384>(c.bytes(0)?)[..].into())),
    scalar("sha512", |c| Ok(digest::<Sha512>(c.bytes(0)?)[..].into())),
    scalar("encode", encode),
    scalar("decode", decode),
    scalar("convert_from", |c| Ok(Value::text(encoding(c, 1)?.decode(c.bytes(0)?)?))),
    scalar("convert_to", |c| Ok(encoding(c, 1)?.encode(c.text(0)?)?.into_owned().into())),
    scalar("convert", convert),
    scalar("crc32", |c| Ok(i64::from(crc32fast::hash(c.bytes(0)?)).into())),
    scalar("crc32c", |c| Ok(i64::from(crc32c::crc32c(c.bytes(0)?)).into())),
    scalar("uuid_extract_version", |c| Ok(uuid_bits(c)?.map(|bits| bits >> 12 & 15).into())),
    scalar("uuid_extract_timestamp", |c| {
        Ok(uuid_bits(c)?.and_then(uuid_time).map(Value::TimestampTz).into())
    }),
];

fn split(bytes: &[u8], count: i64) -> (&[u8], &[u8]) {
    bytes.split_at(count.clamp(0, bytes.len() as i64) as usize)
}

/// One character for each byte, so that the searches of strings apply.
pub(super) fn as_latin1(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    text.extend(work::pieces(bytes).flatten().copied().map(char::from));
    text
}

pub(crate) fn digest<Hash: Digest>(bytes: &[u8]) -> Output<Hash> {
    work::pieces(bytes).fold(Hash::new(), Hash::chain_update).finalize()
}

fn encoding(call: &Call<'_>, place: usize) -> Result<Encoding> {
    Encoding::parse(call.text(place)?)
}

fn convert(call: &mut Call<'_>) -> Result<Value> {
    let (bytes, source, target) = (call.bytes(0)?, encoding(call, 1)?, encoding(call, 2)?);
    // Without a conversion, the bytes must only be valid in the target. A single byte always is.
    if source == target || source == Encoding::SqlAscii || target == Encoding::SqlAscii {
        if target == Encoding::Utf8 {
            text::from_utf8(bytes)?;
        }
        return Ok(bytes.into());
    }
    if source != Encoding::Utf8 && target != Encoding::Utf8 {
        let message = format!(
            "there is no conversion from encoding \"{}\" to \"{}\"",
            source.name(),
            target.name()
        );
        return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
    }
    Ok(target.encode(&source.decode(bytes)?)?.into_owned().into())
}

/// Tests whether the second argument has a byte.
fn trimmed(call: &Call<'_>) -> Result<impl Fn(&&u8) -> bool + use<>> {
    let mut set = [false; 256];
    call.bytes(1)?.iter().for_each(|byte| set[usize::from(*byte)] = true);
    Ok(move |byte: &&u8| set[usize::from(**byte)])
}

fn trim_start<'a>(call: &Call<'_>, bytes: &'a [u8]) -> Result<&'a [u8]> {
    Ok(&bytes[bytes.iter().take_while(trimmed(call)?).count()..])
}

fn trim_end<'a>(call: &Call<'_>, bytes: &'a [u8]) -> Result<&'a [u8]> {
    Ok(&bytes[..bytes.len() - bytes.iter().rev().take_while(trimmed(call)?).count()])
}

/// The byte that holds the place of the second argument.
fn index(call: &Call<'_>, places_per_byte: i64) -> Result<usize> {
    let (place, last) = (call.int(1)?, call.bytes(0)?.len() as i64 * places_per_byte - 1);
    if !(0..=last).contains(&place) {
        let message = format!("index {place} out of valid range, 0..{last}");
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    }
    Ok((place / places_per_byte) as usize)
}

fn set_bit(call: &mut Call<'_>) -> Result<Value> {
    let (mut bytes, at) = (call.bytes(0)?.to_vec(), index(call, 8)?);
    match (call.int(2)?, 1 << (call.int(1)? % 8)) {
        (0, bit) => bytes[at] &= !bit,
        (1, bit) => bytes[at] |= bit,
        _ => return Err(SqlError::invalid_parameter("new bit must be 0 or 1")),
    }
    Ok(bytes.into())
}

fn hex(bytes: &[u8]) -> Result<Value> {
    let mut digits = Vec::new();
    text::write_hex(bytes, &mut digits);
    Ok(text::from_utf8(&digits)?.into())
}

fn unknown_encoding(name: &str) -> SqlError {
    SqlError::invalid_parameter(format!("unrecognized encoding: \"{name}\""))
}

fn encode(call: &mut Call<'_>) -> Result<Value> {
    let (bytes, mut out) = (call.bytes(0)?, String::new());
    match &*call.text(1)?.to_ascii_lowercase() {
        "hex" => return hex(bytes),
        "base64" => bytes.chunks(BASE64_LINE_BYTES).for_each(|line| {
            BASE64.encode_string(line, &mut out);
            out.extend((line.len() == BASE64_LINE_BYTES).then_some('\n'));
        }),
        "escape" => stepping(bytes).for_each(|byte| match byte {
            b'\\' => out.push_str("\\\\"),
            1..0x80 => out.push((*byte).into()),
            _ => out.push_str(&format!("\\{byte:03o}")),
        }),
        other => return Err(unknown_encoding(other)),
    }
    Ok(out.into())
}

fn decode(call: &mut Call<'_>) -> Result<Value> {
    let encoded = call.text(0)?;
    let bytes = match &*call.text(1)?.to_ascii_lowercase() {
        "hex" => text::parse_hex(encoded),
        "escape" => text::parse_escaped(encoded),
        "base64" => BASE64
            .decode(encoded.replace([' ', '\t', '\n', '\r'], ""))
            .map_err(|_| SqlError::invalid_parameter("invalid base64 sequence")),
        other => Err(unknown_encoding(other)),
    };
    bytes.map(Value::from)
}

/// The first half of a UUID, if it has the variant of RFC 9562.
fn uuid_bits(call: &Call<'_>) -> Result<Option<i64>> {
    let bits = call.bytes(0)?.iter().fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    Ok((bits >> 62 & 3 == 2).then_some((bits >> 64) as i64))
}

fn uuid_time(bits: i64) -> Option<Timestamp> {
    let (first, second, third) = (bits >> 32 & 0xFFFF_FFFF, bits >> 16 & 0xFFFF, bits & 0xFFF);
    Some(Timestamp::from_unix_micros(match bits >> 12 & 15 {
        1 => (third << 48 | second << 32 | first) / 10 - MICROS_FROM_1582_TO_1970,
        7 => (first << 16 | second) * 1000,
        _ => return None,
    }))
}
