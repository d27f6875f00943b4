//! The values of enums.
//!
//! A value is the key of its label. Keys sort as the labels do, and never change. So comparisons
//! need no catalog, and neither a new label nor a new name rewrites a row.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::{ALLOCATION, Io, Operations};
use crate::binary::{put_text, take_text};
use crate::codec::{ENUM, put_body, put_signed, signed};
use crate::key::{KeyReader, put_string};
use crate::user_types::missing_type;
use crate::{FormatContext, Oid, Result, SqlError, SqlState, Type, Value};

#[derive(Clone, Debug)]
pub struct EnumValue {
    /// The enum, whose labels give the text form.
    pub ty: Type,
    /// The [`EnumLabel::key`].
    pub key: Arc<[u8]>,
}

/// One label in the definition of an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnumLabel {
    /// Its OID in `pg_enum`.
    pub oid: Oid,
    /// Its text form.
    pub name: String,
    /// A fraction in base 256 between 0 and 1, without zeros at its end.
    pub key: Vec<u8>,
}

impl EnumLabel {
    /// The value, as a member of `ty`.
    pub fn value(&self, ty: Type) -> Value {
        Value::Enum(EnumValue { ty, key: Arc::from(&self.key[..]) })
    }

    /// A key between two neighbours. Labels are mostly added at the end, so those keys stay short.
    pub fn key_between(before: Option<&[u8]>, mut after: Option<&[u8]>) -> Vec<u8> {
        let mut key = Vec::new();
        loop {
            let digit = |of: &[u8]| of.get(key.len()).copied().unwrap_or(0);
            let (low, high) = (before.map_or(0, digit), after.map(digit));
            let free = match high {
                None if low == 0 => Some(16),
                None => low.checked_add(1),
                Some(high) => Some(low.midpoint(high)).filter(|middle| *middle > low),
            };
            key.push(free.unwrap_or(low));
            if free.is_some() {
                return key;
            }
            after = after.filter(|_| high == Some(low));
        }
    }
}

/// The labels of an enum, in order.
///
/// # Errors
/// 42704 if the type no longer exists.
pub fn labels_of(ty: Type, context: &dyn FormatContext) -> Result<&[EnumLabel]> {
    context.user_types().and_then(|types| types.labels(ty)).ok_or_else(|| missing_type(ty))
}

pub(crate) struct EnumOps;

impl Operations for EnumOps {
    type Datum = EnumValue;

    fn compare(left: &EnumValue, right: &EnumValue) -> Ordering {
        left.key.cmp(&right.key)
    }

    fn hash(value: &EnumValue, state: &mut impl Hasher) {
        value.key.hash(state);
    }

    fn heap_size(value: &EnumValue) -> usize {
        ALLOCATION + value.key.len()
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let label = labels_of(io.ty, io.context)?.iter().find(|label| label.name == text);
        label.map(|label| label.value(io.ty)).ok_or_else(|| {
            let message = format!("invalid input value for enum {}: \"{text}\"", io.ty);
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        })
    }

    fn write_text(value: &EnumValue, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let labels = labels_of(value.ty, io.context)?;
        let place =
            labels.binary_search_by(|label| label.key[..].cmp(&value.key)).map_err(|_| {
                let message = format!("enum {} has changed during the statement", value.ty);
                SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
            })?;
        out.extend_from_slice(labels[place].name.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        Self::read_text(&take_text(input, io)?, io)
    }

    fn write_binary(value: &EnumValue, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put_text::<Self>(value, io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        let ty = signed::<Oid>(input)?.try_into().ok()?;
        Some(Value::Enum(EnumValue { ty, key: (*input).into() }))
    }

    fn write_stored(value: &EnumValue, out: &mut Vec<u8>) {
        put_body(ENUM, out, &|out| {
            put_signed(out, value.ty.oid().into());
            out.extend_from_slice(&value.key);
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, ty: Type) -> Option<Value> {
        Some(Value::Enum(EnumValue { ty, key: key.string()?.into() }))
    }

    fn write_key(value: &EnumValue, out: &mut Vec<u8>) {
        put_string(&value.key, out);
    }
}
