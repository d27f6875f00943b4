//! Rows as values.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::array::are_identical;
use super::array_text::{needs_quotes, quote};
use super::{ALLOCATION, Io, Operations};
use crate::binary::{self, TOO_SHORT, int4, invalid, write_field};
use crate::codec::{self, NAMED_RECORD, RECORD, TEXT, put_body, put_bytes, put_signed};
use crate::codec::{signed, take_value};
use crate::key::{END, KeyReader, NOT_NULL, NULL_LAST, put_values};
use crate::text::{self, is_space};
use crate::{Attribute, CastContext, FormatContext, Result, SqlError, SqlState, Type, Value, work};
use crate::{attributes_of, changed_type, check_size};

/// A row as a value. It holds the types of its fields, because `record` does not name them.
#[derive(Clone, Debug)]
pub struct Record {
    /// `record`, or a row type.
    pub ty: Type,
    /// One name for each value, or none at all. A row type's names can change, so they are never stored.
    pub names: Arc<[String]>,
    /// One type for each value.
    pub types: Arc<[Type]>,
    /// The fields.
    pub values: Vec<Value>,
}

impl Record {
    /// The names of the fields. Those of `ROW(…)` are `f1`, `f2` and so on.
    ///
    /// # Errors
    /// If its row type was dropped, or has other fields by now.
    pub fn names<'a>(&'a self, context: &'a dyn FormatContext) -> Result<Vec<Cow<'a, str>>> {
        if self.names.len() == self.values.len() {
            return Ok(self.names.iter().map(Cow::from).collect());
        }
        if self.ty == Type::RECORD {
            return Ok((1..=self.values.len()).map(|number| format!("f{number}").into()).collect());
        }
        let attributes = attributes_of(self.ty, context)?;
        if !attributes.iter().map(|attribute| &attribute.ty).eq(self.types.iter()) {
            return Err(changed_type(self.ty));
        }
        Ok(attributes.into_iter().map(|attribute| attribute.name.into()).collect())
    }
}

/// In the stored form, this stands in place of the first field's type, and a row type follows.
const NO_TYPE: u8 = 0;

fn fields_to_read(io: Io<'_>) -> Result<Vec<Attribute<'_>>> {
    if io.ty == Type::RECORD {
        return Err(SqlError::unsupported_by_postgres("input of anonymous composite types"));
    }
    attributes_of(io.ty, io.context)
}

fn composite(ty: Type, attributes: &[Attribute<'_>], values: Vec<Value>) -> Result<Value> {
    check_size(values.iter().map(Value::memory_size).sum())?;
    let types = Vec::from_iter(attributes.iter().map(|attribute| attribute.ty));
    Ok(Value::composite(ty, types, values))
}

/// Takes the text of one field, up to one of the `ends` outside quotes. `None` if the input ends first.
pub(super) fn take_field(rest: &mut &str, ends: &[char]) -> Option<String> {
    let (mut field, mut is_quoted, mut chars) = (String::new(), false, rest.chars());
    loop {
        work::spend(1);
        *rest = chars.as_str();
        match chars.next()? {
            end if !is_quoted && ends.contains(&end) => return Some(field),
            '\\' => field.push(chars.next()?),
            '"' if is_quoted && chars.as_str().starts_with('"') => field.push(chars.next()?),
            '"' => is_quoted = !is_quoted,
            other => field.push(other),
        }
    }
}

fn read_binary_field(
    input: &mut &[u8],
    attribute: &Attribute<'_>,
    context: &dyn FormatContext,
) -> Result<Value> {
    let (given, expected) = (int4(input)?.cast_unsigned(), attribute.ty);
    // The OIDs of users' types differ between clusters, so they prove nothing.
    if given != expected.oid() && Type::from_oid(given).is_some() && expected.is_in_pg_catalog() {
        let message = format!(
            "binary data has type {given} instead of expected {} in field \"{}\"",
            expected.oid(),
            attribute.name
        );
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let bytes = match int4(input)? {
        -1 => return Ok(Value::Null),
        length => input.split_off(..length as usize).ok_or_else(|| invalid(TOO_SHORT))?,
    };
    attribute.typmod.apply(binary::input(bytes, expected, context)?, CastContext::Assignment)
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
        left.ty == right.ty
            && (left.ty != Type::RECORD || left.names == right.names)
            && left.types == right.types
            && are_identical(&left.values, &right.values)
    }

    fn heap_size(record: &Arc<Record>) -> usize {
        let fields: usize = record.values.iter().map(Value::memory_size).sum();
        ALLOCATION + size_of::<Record>() + fields
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let attributes = fields_to_read(io)?;
        let malformed = |detail: &str| {
            let message = format!("malformed record literal: \"{text}\"");
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
        };
        let rest = text.trim_start_matches(is_space).strip_prefix('(');
        let mut rest = rest.ok_or_else(|| malformed("A row begins with \"(\"."))?;
        let mut values = Vec::with_capacity(attributes.len());
        for Attribute { ty, typmod, .. } in &attributes {
            if !values.is_empty() {
                rest = rest
                    .strip_prefix(',')
                    .ok_or_else(|| malformed("The text has fewer fields than the type."))?;
            }
            values.push(if rest.starts_with([',', ')']) {
                Value::Null
            } else {
                let field = take_field(&mut rest, &[',', ')'])
                    .ok_or_else(|| malformed("The text ends too early."))?;
                text::input(&field, *ty, *typmod, io.context)?
            });
        }
        let rest = rest
            .strip_prefix(')')
            .ok_or_else(|| malformed("The text has more fields than the type."))?;
        if !rest.chars().all(is_space) {
            return Err(malformed("There is text after the last \")\"."));
        }
        composite(io.ty, &attributes, values)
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

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        let (attributes, count) = (fields_to_read(io)?, int4(input)?);
        if usize::try_from(count) != Ok(attributes.len()) {
            let message =
                format!("wrong number of columns: {count}, expected {}", attributes.len());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let values = attributes.iter().map(|field| read_binary_field(input, field, io.context));
        composite(io.ty, &attributes, values.collect::<Result<_>>()?)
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
        let take_type = |input: &mut &[u8]| Type::from_bits(signed::<i64>(input)?.cast_unsigned());
        let mut ty = Type::RECORD;
        if let [NO_TYPE, rest @ ..] = *input {
            *input = rest;
            ty = take_type(input)?;
        }
        while !input.is_empty() {
            types.push(take_type(input)?);
            values.push(take_value(input, depth + 1)?);
            if tag == NAMED_RECORD {
                names.push(take_value(input, depth + 1)?.as_str()?.to_owned());
            }
        }
        Some(Record { ty, names: names.into(), types: types.into(), values }.into())
    }

    fn write_stored(record: &Arc<Record>, out: &mut Vec<u8>) {
        let names = if record.ty == Type::RECORD { &record.names[..] } else { &[] };
        put_body(if names.is_empty() { RECORD } else { NAMED_RECORD }, out, &|out| {
            if record.ty != Type::RECORD {
                out.push(NO_TYPE);
                put_signed(out, record.ty.to_bits().cast_signed());
            }
            for (place, (ty, field)) in record.types.iter().zip(&record.values).enumerate() {
                put_signed(out, ty.to_bits().cast_signed());
                codec::encode(field, out);
                if let Some(name) = names.get(place) {
                    put_bytes(TEXT, name.as_bytes(), out);
                }
            }
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, ty: Type) -> Option<Value> {
        let (attributes, mut values) = (key.user_types?.attributes(ty)?, Vec::new());
        for attribute in &attributes {
            values.push(match key.byte()? {
                NOT_NULL => key.body(attribute.ty)?,
                NULL_LAST => Value::Null,
                _ => return None,
            });
        }
        (key.byte()? == END).then(|| composite(ty, &attributes, values).ok())?
    }

    fn write_key(record: &Arc<Record>, out: &mut Vec<u8>) {
        put_values(&record.values, out);
    }
}
