//! Arrays of every type, and the catalog's vectors.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::array_text::{self, is_vector};
use super::{ALLOCATION, Io, Operations};
use crate::array::too_many_dimensions;
use crate::binary::{self, TOO_SHORT, int4, invalid, write_field};
use crate::codec::{self, ARRAY, put_body, put_signed, signed, take_value};
use crate::key::{END, KeyReader, NOT_NULL, NULL_LAST, put_integer, put_values};
use crate::{ARRAY_DIMENSIONS_MAX, Array, Dimension, FormatContext, Result, SqlError, SqlState};
use crate::{Type, Value, check_size, text, work};

pub(crate) struct ArrayOps;

impl Operations for ArrayOps {
    type Datum = Arc<Array>;

    fn compare(left: &Arc<Array>, right: &Arc<Array>) -> Ordering {
        work::spend(left.elements().len().min(right.elements().len()) / 8);
        left.elements().cmp(right.elements()).then_with(|| left.shape().cmp(right.shape()))
    }

    fn hash(array: &Arc<Array>, state: &mut impl Hasher) {
        array.elements().hash(state);
    }

    fn is_identical(left: &Arc<Array>, right: &Arc<Array>) -> bool {
        left.dimensions() == right.dimensions() && are_identical(left.elements(), right.elements())
    }

    fn heap_size(array: &Arc<Array>) -> usize {
        let elements: usize = array.elements().iter().map(Value::memory_size).sum();
        ALLOCATION + size_of::<Array>() + elements
    }

    fn steps(array: &Arc<Array>) -> usize {
        array.elements().len()
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let element = element_of(io.ty)?;
        let read = |text: &str| text::input(text, element, io.typmod, io.context);
        array_text::parse(text, io.ty, &read).map(Value::from)
    }

    fn write_text(array: &Arc<Array>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        array_text::write_array(array, io.ty, io.context, out)
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        let array = read_array(input, element_of(io.ty)?, io.context)?;
        let is_plain = || {
            matches!(array.dimensions(), [] | [Dimension { lower: 0, .. }])
                && !array.elements().contains(&Value::Null)
        };
        if is_vector(io.ty) && !is_plain() {
            return Err(invalid(&format!("invalid {} data", io.ty)));
        }
        Ok(array.into())
    }

    fn write_binary(array: &Arc<Array>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        let element = element_of(io.ty)?;
        write_binary_header(array, element, out);
        for value in array.elements() {
            write_field(value, element, io.context, out)?;
            check_size(out.len() - start)?;
        }
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], depth: usize) -> Option<Value> {
        let dimensions: Vec<_> = (0..signed::<u8>(input)?)
            .map(|_| Some(Dimension { lower: signed(input)?, length: signed(input)? }))
            .collect::<Option<_>>()?;
        let mut elements = Vec::new();
        while !input.is_empty() {
            elements.push(take_value(input, depth + 1)?);
        }
        // What was stored must stay readable, even if it exceeds the limit on new values.
        match dimensions[..] {
            [Dimension { lower: 1, length }] if length as usize == elements.len() => {
                Some(Value::array(elements))
            }
            _ => Array::new(dimensions, elements).ok().map(Value::from),
        }
    }

    fn write_stored(array: &Arc<Array>, out: &mut Vec<u8>) {
        put_body(ARRAY, out, &|out| {
            put_signed(out, array.dimensions().len() as i64);
            for dimension in array.dimensions() {
                put_signed(out, dimension.lower.into());
                put_signed(out, dimension.length.into());
            }
            array.elements().iter().for_each(|element| codec::encode(element, out));
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, ty: Type) -> Option<Value> {
        take_array(key, ty.element()?).map(Value::from)
    }

    fn write_key(array: &Arc<Array>, out: &mut Vec<u8>) {
        put_values(array.elements(), out);
        array.shape().for_each(|number| put_integer(number.into(), out));
    }
}

pub(super) fn write_binary_header(array: &Array, element: Type, out: &mut Vec<u8>) {
    out.extend((array.dimensions().len() as i32).to_be_bytes());
    out.extend(i32::from(array.elements().iter().any(Value::is_null)).to_be_bytes());
    out.extend(element.oid().to_be_bytes());
    for dimension in array.dimensions() {
        out.extend(dimension.length.to_be_bytes());
        out.extend(dimension.lower.to_be_bytes());
    }
}

pub(super) fn element_of(ty: Type) -> Result<Type> {
    ty.element().ok_or_else(|| SqlError::internal(format!("{ty} is not an array")))
}

pub(super) fn are_identical(left: &[Value], right: &[Value]) -> bool {
    left.len() == right.len()
        && left.iter().zip(right).all(|(left, right)| left.is_identical(right))
}

fn read_array(bytes: &mut &[u8], element: Type, context: &dyn FormatContext) -> Result<Array> {
    let count =
        usize::try_from(int4(bytes)?).map_err(|_| invalid("invalid number of dimensions"))?;
    if count > ARRAY_DIMENSIONS_MAX {
        return Err(too_many_dimensions());
    }
    if !matches!(int4(bytes)?, 0 | 1) {
        return Err(invalid("invalid array flags"));
    }
    let (given, expected) = (int4(bytes)? as u32, element.oid());
    // Drivers can name a domain's base, and the OIDs of users' types differ between clusters.
    if given != expected && element.is_in_pg_catalog() {
        let message =
            format!("binary data has array element type {given} instead of expected {expected}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let dimensions: Vec<_> = (0..count)
        .map(|_| Ok(Dimension { length: int4(bytes)?, lower: int4(bytes)? }))
        .collect::<Result<_>>()?;
    let (mut elements, mut size) = (Vec::new(), 0);
    for _ in 0..Array::count(&dimensions)? {
        let value = match int4(bytes)? {
            -1 => Value::Null,
            length => binary::input(
                bytes.split_off(..length as usize).ok_or_else(|| invalid(TOO_SHORT))?,
                element,
                context,
            )?,
        };
        size += value.memory_size();
        check_size(size)?;
        elements.push(value);
    }
    Array::new(dimensions, elements)
}

fn take_array(key: &mut KeyReader<'_, '_>, element: Type) -> Option<Array> {
    let mut elements = Vec::new();
    loop {
        match key.byte()? {
            END => break,
            NOT_NULL => elements.push(key.body(element)?),
            NULL_LAST => elements.push(Value::Null),
            _ => return None,
        }
    }
    let lengths: Vec<i32> =
        (0..key.integer::<u8>()?).map(|_| key.integer()).collect::<Option<_>>()?;
    let dimensions =
        lengths.into_iter().map(|length| Some(Dimension { lower: key.integer()?, length }));
    Array::new(dimensions.collect::<Option<_>>()?, elements).ok()
}
