//! `text`, `character`, `"char"`, and the types that are held as text.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::bytea::{compare_bytes, octal};
use super::{ALLOCATION, Io, Operations};
use crate::binary::{put_text, take, take_text};
use crate::codec::{BPCHAR, CHAR, SHORT_TEXT, TEXT, put_body, put_bytes, put_numbers};
use crate::codec::{put_signed, signed};
use crate::key::{KeyReader, put_integer, put_string};
use crate::text::{no_input, put};
use crate::{NAME_BYTES_MAX, Result, SqlError, SqlState, Type, Value};
use crate::{announce_size, truncate_name, work};

pub(crate) struct TextOps;

impl Operations for TextOps {
    type Datum = Arc<str>;

    #[inline]
    fn compare(left: &Arc<str>, right: &Arc<str>) -> Ordering {
        compare_bytes(left.as_bytes(), right.as_bytes())
    }

    fn hash(string: &Arc<str>, state: &mut impl Hasher) {
        string.hash(state);
    }

    fn heap_size(string: &Arc<str>) -> usize {
        ALLOCATION + string.len()
    }

    #[inline]
    fn steps(string: &Arc<str>) -> usize {
        string.len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        match io.ty {
            Type::NAME => Ok(truncate_name(text).into()),
            Type::VOID => Ok(Value::void()),
            Type::ACLITEM | Type::PG_NODE_TREE | Type::TRIGGER => Err(no_input(io.ty)),
            _ if io.ty.is_polymorphic() => Err(no_input(io.ty)),
            _ => Ok(text.into()),
        }
    }

    fn write_text(string: &Arc<str>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(string.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        match io.ty {
            Type::NAME if input.len() > NAME_BYTES_MAX => {
                Err(SqlError::new(SqlState::NAME_TOO_LONG, "identifier too long"))
            }
            Type::VOID => Ok(Value::void()),
            _ => Self::read_text(&take_text(input, io)?, io),
        }
    }

    fn write_binary(string: &Arc<str>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put_text::<Self>(string, io, out)
    }

    #[inline]
    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        str::from_utf8(input).ok().map(Value::from)
    }

    #[inline]
    fn write_stored(string: &Arc<str>, out: &mut Vec<u8>) {
        if string.len() < 64 {
            out.push(SHORT_TEXT + string.len() as u8);
            out.extend_from_slice(string.as_bytes());
        } else {
            put_bytes(TEXT, string.as_bytes(), out);
        }
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        key.collated_text().map(Value::from)
    }

    fn write_key(string: &Arc<str>, out: &mut Vec<u8>) {
        put_string(string.as_bytes(), out);
    }
}

/// Comparisons ignore the padding.
pub(crate) struct BpcharOps;

impl Operations for BpcharOps {
    type Datum = Arc<str>;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &Arc<str>, right: &Arc<str>) -> Ordering {
        work::read(left.len() + right.len());
        unpadded(left).cmp(unpadded(right))
    }

    fn hash(string: &Arc<str>, state: &mut impl Hasher) {
        unpadded(string).hash(state);
    }

    fn is_identical(left: &Arc<str>, right: &Arc<str>) -> bool {
        left == right
    }

    fn heap_size(string: &Arc<str>) -> usize {
        ALLOCATION + string.len()
    }

    fn steps(string: &Arc<str>) -> usize {
        string.len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        Ok(Value::Bpchar(text.into()))
    }

    fn write_text(string: &Arc<str>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(string.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        Self::read_text(&take_text(input, io)?, io)
    }

    fn write_binary(string: &Arc<str>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put_text::<Self>(string, io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        let spaces: usize = signed(input)?;
        announce_size(spaces).ok()?;
        let (length, mut short, mut long) = (input.len() + spaces, [b' '; 128], Vec::new());
        let padded = short.get_mut(..length).unwrap_or_else(|| {
            long = vec![b' '; length];
            &mut long
        });
        padded[..input.len()].copy_from_slice(input);
        Some(Value::Bpchar(str::from_utf8(padded).ok()?.into()))
    }

    fn write_stored(string: &Arc<str>, out: &mut Vec<u8>) {
        put_body(BPCHAR, out, &|out| {
            let spaces = string.bytes().rev().take_while(|byte| *byte == b' ').count();
            put_signed(out, spaces as i64);
            out.extend_from_slice(&string.as_bytes()[..string.len() - spaces]);
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::Bpchar(key.collated_text()?.into()))
    }

    fn write_key(string: &Arc<str>, out: &mut Vec<u8>) {
        put_string(string.trim_end_matches(' ').as_bytes(), out);
    }
}

pub(crate) struct CharOps;

impl Operations for CharOps {
    type Datum = u8;

    fn compare(left: &u8, right: &u8) -> Ordering {
        left.cmp(right)
    }

    fn hash(byte: &u8, state: &mut impl Hasher) {
        byte.hash(state);
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        Ok(Value::Char(parse_char(text)))
    }

    fn write_text(byte: &u8, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        match byte {
            0 => {}
            ..0x80 => out.push(*byte),
            _ => put(out, format_args!("\\{byte:o}")),
        }
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok(Value::Char(u8::from_be_bytes(take(input)?)))
    }

    fn write_binary(byte: &u8, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.push(*byte);
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        signed(input).map(Value::Char)
    }

    fn write_stored(byte: &u8, out: &mut Vec<u8>) {
        put_numbers(CHAR, &[(*byte).into()], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        key.integer().map(Value::Char)
    }

    fn write_key(byte: &u8, out: &mut Vec<u8>) {
        put_integer((*byte).into(), out);
    }
}

#[inline]
fn unpadded(string: &str) -> &[u8] {
    let mut bytes = string.as_bytes();
    while let [rest @ .., b' '] = bytes {
        bytes = rest;
    }
    bytes
}

fn parse_char(text: &str) -> u8 {
    match *text.as_bytes() {
        [b'\\', a @ b'0'..=b'7', b @ b'0'..=b'7', c @ b'0'..=b'7'] => octal([a, b, c]),
        [first, ..] => first,
        [] => 0,
    }
}
