//! `hstore`.
//!
//! ```text
//! stored  the number of pairs; for each key and value, twice its length + 1 if it is NULL; the text
//! key     the text as a string; integers: the number of pairs, and twice each end + 1 if it is NULL
//! ```

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::{ALLOCATION, Io, Operations};
use crate::binary::{TOO_SHORT, int4};
use crate::codec::{HSTORE, put_body, put_varint, take_varint};
use crate::hstore::{End, Hstore, check_count, null_key, parse};
use crate::key::{KeyReader, put_integer, put_string};
use crate::{Result, SqlError, SqlState, Type, Value, work};

pub(crate) struct HstoreOps;

impl Operations for HstoreOps {
    type Datum = Arc<Hstore>;

    /// The order means nothing to a reader, but it is PostgreSQL's.
    fn compare(left: &Arc<Hstore>, right: &Arc<Hstore>) -> Ordering {
        work::spend(Self::steps(left).min(Self::steps(right)));
        let [left, right] = [left, right].map(|own| (own.text(), own.pair_count(), own.ends()));
        left.cmp(&right)
    }

    fn hash(hstore: &Arc<Hstore>, state: &mut impl Hasher) {
        hstore.hash(state);
    }

    fn heap_size(hstore: &Arc<Hstore>) -> usize {
        3 * ALLOCATION + size_of::<Hstore>() + hstore.text().len() + size_of_val(hstore.ends())
    }

    fn steps(hstore: &Arc<Hstore>) -> usize {
        (hstore.text().len() + size_of_val(hstore.ends())) / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        parse(text)
    }

    fn write_text(hstore: &Arc<Hstore>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        for (place, (key, value)) in hstore.pairs().enumerate() {
            if place > 0 {
                out.extend(b", ");
            }
            write_quoted(key, out);
            out.extend(b"=>");
            match value {
                Some(value) => write_quoted(value, out),
                None => out.extend(b"NULL"),
            }
        }
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        let count = int4(input)?.cast_unsigned() as usize;
        check_count(count)?;
        let mut pairs = Vec::new();
        for _ in work::stepping(0..count) {
            pairs.push((take_string(input, io)?.ok_or_else(null_key)?, take_string(input, io)?));
        }
        Hstore::from_pairs(pairs.iter().map(|(key, value)| (&**key, value.as_deref())))
    }

    fn write_binary(hstore: &Arc<Hstore>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let encoding = io.context.settings().client_encoding;
        out.extend((hstore.pair_count() as i32).to_be_bytes());
        for string in hstore.pairs().flat_map(|(key, value)| [Some(key), value]) {
            let bytes = string.map(|string| encoding.encode(string)).transpose()?;
            out.extend(bytes.as_ref().map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
            out.extend_from_slice(&bytes.unwrap_or_default());
        }
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        let count = usize::try_from(take_varint(input).ok()?).ok()?.checked_mul(2)?;
        let (mut ends, mut offset) = (Vec::with_capacity(count.min(input.len())), 0_u32);
        for _ in 0..count {
            let length = unpacked(take_varint(input).ok()?.try_into().ok()?);
            offset = offset.checked_add(length.offset)?;
            ends.push(End { offset, ..length });
        }
        Hstore::from_parts(str::from_utf8(input).ok()?.into(), ends)
    }

    fn write_stored(hstore: &Arc<Hstore>, out: &mut Vec<u8>) {
        put_body(HSTORE, out, &|out| {
            put_varint(out, hstore.pair_count() as u64);
            let mut start = 0;
            for end in hstore.ends() {
                put_varint(out, packed(End { offset: end.offset - start, ..*end }));
                start = end.offset;
            }
            out.extend_from_slice(hstore.text().as_bytes());
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        let (text, count) = (key.text()?, key.integer::<u32>()?.checked_mul(2)?);
        let ends = (0..count).map(|_| key.integer().map(unpacked));
        Hstore::from_parts(text, ends.collect::<Option<_>>()?)
    }

    fn write_key(hstore: &Arc<Hstore>, out: &mut Vec<u8>) {
        put_string(hstore.text().as_bytes(), out);
        put_integer(hstore.pair_count() as i128, out);
        hstore.ends().iter().for_each(|end| put_integer(packed(*end).into(), out));
    }
}

fn packed(end: End) -> u64 {
    2 * u64::from(end.offset) + u64::from(end.is_null)
}

fn unpacked(number: u32) -> End {
    End { offset: number / 2, is_null: number % 2 == 1 }
}

fn write_quoted(string: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in work::pieces(string.as_bytes()).flatten() {
        out.extend(matches!(byte, b'"' | b'\\').then_some(b'\\'));
        out.push(byte);
    }
    out.push(b'"');
}

/// A negative length stands for NULL.
fn take_string<'a>(input: &mut &'a [u8], io: Io<'_>) -> Result<Option<Cow<'a, str>>> {
    let Ok(length) = usize::try_from(int4(input)?) else { return Ok(None) };
    let bytes = input.split_off(..length);
    let bytes = bytes.ok_or_else(|| SqlError::new(SqlState::PROTOCOL_VIOLATION, TOO_SHORT))?;
    io.context.settings().client_encoding.decode(bytes).map(Some)
}
