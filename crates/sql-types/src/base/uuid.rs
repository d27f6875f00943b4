//! `uuid`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::bytea::write_hex;
use super::{Io, Operations};
use crate::binary::take;
use crate::codec::{UUID, put_bytes};
use crate::key::KeyReader;
use crate::{Result, SqlError, Type, Value};

pub(crate) struct UuidOps;

impl Operations for UuidOps {
    type Datum = [u8; 16];

    fn compare(left: &[u8; 16], right: &[u8; 16]) -> Ordering {
        left.cmp(right)
    }

    fn hash(bytes: &[u8; 16], state: &mut impl Hasher) {
        bytes.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        parse_uuid(text).map(Value::Uuid).ok_or_else(|| SqlError::invalid_text(io.ty, text))
    }

    fn write_text(bytes: &[u8; 16], _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        write_uuid(bytes, out);
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        take(input).map(Value::Uuid)
    }

    fn write_binary(bytes: &[u8; 16], _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(bytes);
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        (*input).try_into().ok().map(Value::Uuid)
    }

    fn write_stored(bytes: &[u8; 16], out: &mut Vec<u8>) {
        put_bytes(UUID, bytes, out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::Uuid(key.fixed(0, 16)?.to_be_bytes()))
    }

    fn write_key(bytes: &[u8; 16], out: &mut Vec<u8>) {
        out.extend_from_slice(bytes);
    }
}

/// Braces are optional, and so is a hyphen after any group of four digits.
fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    let text = text.strip_prefix('{').map_or(Some(text), |text| text.strip_suffix('}'))?;
    let (mut chars, mut number) = (text.chars().peekable(), 0);
    for place in 0..32 {
        chars.next_if(|c| *c == '-' && place > 0 && place % 4 == 0);
        number = number << 4 | u128::from(chars.next()?.to_digit(16)?);
    }
    chars.next().is_none().then_some(number.to_be_bytes())
}

fn write_uuid(bytes: &[u8; 16], out: &mut Vec<u8>) {
    write_hex(&bytes[..4], out);
    for group in [4..6, 6..8, 8..10, 10..16] {
        out.push(b'-');
        write_hex(&bytes[group], out);
    }
}
