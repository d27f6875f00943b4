//! `vector` and `halfvec`.
//!
//! ```text
//! text     [1,-2.5]
//! binary   the count in 16 bits, 16 zero bits, the components; all big-endian
//! stored   the components, little-endian
//! key      each component as 32 bits that sort like it, then 32 zero bits
//! ```

use std::cmp::Ordering;
use std::hash::Hasher;
use std::sync::Arc;

use quorate_sql_vector::half;

use super::{ALLOCATION, Io, Operations};
use crate::binary::take;
use crate::codec::{HALFVEC, VECTOR, put_varint};
use crate::key::KeyReader;
use crate::text::{is_space, number};
use crate::vector::{DIMENSIONS_MAX, Precision, invalid};
use crate::{FormatSettings, Result, SqlError, Type, Value, work};

const SIGN: u32 = 1 << 31;
/// No finite component has this rank.
const END_RANK: u32 = 0;

pub(crate) type SingleOps = VectorOps<4>;
pub(crate) type HalfOps = VectorOps<2>;

/// For components with this many bytes.
pub(crate) struct VectorOps<const BYTES: usize>;

impl<const BYTES: usize> VectorOps<BYTES> {
    const PRECISION: Precision = if BYTES == 2 { Precision::Half } else { Precision::Single };

    fn to_little_endian(component: f32) -> [u8; BYTES] {
        let bits = match Self::PRECISION {
            Precision::Single => component.to_bits(),
            Precision::Half => half::to_bits(component).into(),
        };
        std::array::from_fn(|place| bits.to_le_bytes()[place])
    }

    fn from_little_endian(bytes: [u8; BYTES]) -> f32 {
        let mut word = [0; 4];
        word[..BYTES].copy_from_slice(&bytes);
        match Self::PRECISION {
            Precision::Single => f32::from_le_bytes(word),
            Precision::Half => half::from_bits(u32::from_le_bytes(word) as u16),
        }
    }

    /// A number that is too small becomes zero, unlike in a `real`.
    fn parse_component(item: &str, whole: &str) -> Result<f32> {
        let (precision, item) = (Self::PRECISION, item.trim_matches(is_space));
        match item.parse::<f32>() {
            Ok(number) if number.is_infinite() && item.contains(|c: char| c.is_ascii_digit()) => {
                Err(precision.out_of_range(item))
            }
            Ok(number) => precision.component(number),
            Err(_) => Err(SqlError::invalid_text(precision.ty(), whole)),
        }
    }
}

impl<const BYTES: usize> Operations for VectorOps<BYTES> {
    type Datum = Arc<[f32]>;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &Arc<[f32]>, right: &Arc<[f32]>) -> Ordering {
        work::read(size_of::<f32>() * left.len().min(right.len()));
        ranks(left).cmp(ranks(right))
    }

    fn hash(components: &Arc<[f32]>, state: &mut impl Hasher) {
        ranks(components).for_each(|rank| state.write_u32(rank));
    }

    fn is_identical(left: &Arc<[f32]>, right: &Arc<[f32]>) -> bool {
        let bits = |component: &f32| component.to_bits();
        Arc::ptr_eq(left, right) || left.iter().map(bits).eq(right.iter().map(bits))
    }

    fn heap_size(components: &Arc<[f32]>) -> usize {
        ALLOCATION + size_of_val(&**components)
    }

    fn steps(components: &Arc<[f32]>) -> usize {
        size_of_val(&**components) / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        let list = text.trim_matches(is_space).strip_prefix('[');
        let Some(list) = list.and_then(|rest| rest.strip_suffix(']')) else {
            return Err(SqlError::invalid_text(Self::PRECISION.ty(), text)
                .with_detail("A vector is a list of numbers in square brackets."));
        };
        let items = Some(list).filter(|list| !list.trim_matches(is_space).is_empty());
        let items = items.into_iter().flat_map(|list| list.split(',')).take(DIMENSIONS_MAX + 1);
        let components = work::stepping(items).map(|item| Self::parse_component(item, text));
        let components = components.collect::<Result<Vec<_>>>()?;
        Self::PRECISION.check_dimensions(components.len())?;
        Ok(Self::PRECISION.wrap(components.into()))
    }

    fn write_text(components: &Arc<[f32]>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        // `extra_float_digits` does not apply.
        let shortest = FormatSettings::default();
        out.push(b'[');
        for (place, component) in work::stepping(components.iter().enumerate()) {
            out.extend((place > 0).then_some(b','));
            number::write_float((*component).into(), Type::FLOAT4, &shortest, out);
        }
        out.push(b']');
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        let (count, unused) = (i16::from_be_bytes(take(input)?), i16::from_be_bytes(take(input)?));
        Self::PRECISION.check_dimensions(count.try_into().unwrap_or(0))?;
        if unused != 0 {
            return Err(invalid(format!("the second field of a vector must be 0, not {unused}")));
        }
        let components = (0..count).map(|_| {
            let mut bytes = take(input)?;
            bytes.reverse();
            Ok(Self::from_little_endian(bytes))
        });
        Self::PRECISION.vector(components.collect::<Result<_>>()?)
    }

    fn write_binary(components: &Arc<[f32]>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend((components.len() as u16).to_be_bytes());
        out.extend([0; 2]);
        for component in components.iter() {
            out.extend(Self::to_little_endian(*component).into_iter().rev());
        }
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        let (stored, []) = input.as_chunks() else { return None };
        let components = stored.iter().map(|bytes| Self::from_little_endian(*bytes));
        let has_valid_count = (1..=DIMENSIONS_MAX).contains(&stored.len());
        has_valid_count.then(|| Self::PRECISION.wrap(components.collect()))
    }

    fn write_stored(components: &Arc<[f32]>, out: &mut Vec<u8>) {
        out.push(if Self::PRECISION == Precision::Half { HALFVEC } else { VECTOR });
        put_varint(out, (BYTES * components.len()) as u64);
        out.extend(components.iter().flat_map(|component| Self::to_little_endian(*component)));
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        let mut components = Vec::new();
        loop {
            match key.fixed(0, 4)? as u32 {
                END_RANK => return Self::PRECISION.vector(components).ok(),
                rank @ SIGN.. => components.push(f32::from_bits(rank ^ SIGN)),
                rank => components.push(f32::from_bits(!rank)),
            }
        }
    }

    fn write_key(components: &Arc<[f32]>, out: &mut Vec<u8>) {
        out.extend(ranks(components).chain([END_RANK]).flat_map(u32::to_be_bytes));
    }
}

/// Integers with the order of the components. The two zeros are equal.
fn ranks(components: &[f32]) -> impl Iterator<Item = u32> {
    let rank =
        |number: &f32| if *number < 0.0 { !number.to_bits() } else { number.to_bits() | SIGN };
    components.iter().map(rank)
}
