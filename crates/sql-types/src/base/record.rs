//! Rows as values.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::array::are_identical;
use super::array_text::{needs_quotes, quote};
use super::{ALLOCATION, Io, Operations};
use crate::binary::write_field;
use crate::codec::{self, NAMED_RECORD, RECORD, TEXT, put_body, put_bytes, put_signed};
use crate::codec::{signed, take_value};
use crate::key::{KeyReader, put_values};
use crate::text::{self, no_input};
use crate::{Result, Type, Value, check_size};

/// A row as a value. It holds the types of its fields, because `record` does not name them.
#[derive(Clone, Debug)]
pub struct Record {
    /// One name for each value, or none at all.
    pub names: Arc<[String]>,
    /// One type for each value.
    pub types: Arc<[Type]>,
    /// The fields.
    pub values: Vec<Value>,
}

impl Record {
    /// The name of a field. Those of `ROW(…)` are `f1`, `f2` and so on.
    pub fn name(&self, place: usize) -> Cow<'_, str> {
        self.names.get(place).map_or_else(|| format!("f{}", place + 1).into(), Cow::from)
    }
}

pub(crate) struct RecordOps;

impl Operations for RecordOps {
    type Datum = Arc<Record>;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &Arc<Record>, right: &Arc<Record>) -> Ordering {
        left.values.cmp(&right.values)
    }

    fn hash(record: &Arc<Record>, state: &mut impl Hasher) {
        record.values.hash(state);
    }

    fn is_identical(left: &Arc<Record>, right: &Arc<Record>) -> bool {
        left.names == right.names
            && left.types == right.types
            && are_identical(&left.values, &right.values)
    }

    fn heap_size(record: &Arc<Record>) -> usize {
        let fields: usize = record.values.iter().map(Value::memory_size).sum();
        ALLOCATION + size_of::<Record>() + fields
    }

    fn read_text(_: &str, io: Io<'_>) -> Result<Value> {
        Err(no_input(io.ty))
    }

    fn write_text(record: &Arc<Record>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        out.push(b'(');
        for (place, (ty, field)) in record.types.iter().zip(&record.values).enumerate() {
            if place > 0 {
                out.push(b',');
            }
            let from = out.len();
            text::output(field, *ty, io.context, out)?;
            if !field.is_null() && needs_quotes(&out[from..], *b"()") {
                quote(out, from, b'"');
            }
            // Each level of nesting doubles the quotes.
            check_size(out.len() - start)?;
        }
        out.push(b')');
        Ok(())
    }

    fn read_binary(_: &mut &[u8], io: Io<'_>) -> Result<Value> {
        Err(no_input(io.ty))
    }

    fn write_binary(record: &Arc<Record>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        out.extend((record.values.len() as i32).to_be_bytes());
        for (ty, value) in record.types.iter().zip(&record.values) {
            out.extend(ty.oid().to_be_bytes());
            write_field(value, *ty, io.context, out)?;
            check_size(out.len() - start)?;
        }
        Ok(())
    }

    fn read_stored(tag: u8, input: &mut &[u8], depth: usize) -> Option<Value> {
        let (mut names, mut types, mut values) = (Vec::new(), Vec::new(), Vec::new());
        while !input.is_empty() {
            types.push(signed::<u32>(input)?.try_into().ok()?);
            values.push(take_value(input, depth + 1)?);
            if tag == NAMED_RECORD {
                names.push(take_value(input, depth + 1)?.as_str()?.to_owned());
            }
        }
        Some(Value::named_record(names, types, values))
    }

    fn write_stored(record: &Arc<Record>, out: &mut Vec<u8>) {
        put_body(if record.names.is_empty() { RECORD } else { NAMED_RECORD }, out, &|out| {
            for (place, (ty, field)) in record.types.iter().zip(&record.values).enumerate() {
                put_signed(ty.oid().into(), out);
                codec::encode(field, out);
                if !record.names.is_empty() {
                    put_bytes(TEXT, record.name(place).as_bytes(), out);
                }
            }
        });
    }

    fn read_key(_: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        None
    }

    fn write_key(record: &Arc<Record>, out: &mut Vec<u8>) {
        put_values(&record.values, out);
    }
}
