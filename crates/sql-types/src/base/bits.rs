//! `bit` and `bit varying`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::bytea::compare_bytes;
use super::{ALLOCATION, Io, Operations};
use crate::binary::{TOO_SHORT, int4, invalid};
use crate::codec::{BITS, put_body};
use crate::key::{KeyReader, put_integer, put_string};
use crate::work::{self, stepping};
use crate::{CastContext, Result, SqlError, SqlState, Type, Value, announce_size};

/// A bit string. In memory it has a character for each bit, so the algorithms of text apply. All
/// other forms are packed.
#[derive(Clone, Debug)]
pub struct Bits {
    digits: Arc<str>,
    fitting: Fitting,
}

/// What a length does to the value. A type modifier sees only the value, and not its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fitting {
    /// `bit` is cut or padded on the right.
    Exact = 0,
    /// `bit varying` is only cut.
    Varying = 1,
    /// An integer on its way to `bit` is cut on the left, or extended by its sign.
    Number = 2,
}

impl Fitting {
    const ALL: [Self; 3] = [Self::Exact, Self::Varying, Self::Number];

    fn of(ty: Type) -> Self {
        if ty.base() == Type::VARBIT { Self::Varying } else { Self::Exact }
    }
}

impl Bits {
    /// A value of one of the two types. The text must have only the digits 0 and 1.
    pub fn value(digits: impl Into<Arc<str>>, ty: Type) -> Value {
        Value::Bits(Self { digits: digits.into(), fitting: Fitting::of(ty) })
    }

    /// The first half of a cast from an integer. A length must follow.
    pub fn of_integer(number: i64) -> Value {
        Value::Bits(Self { digits: format!("{number:064b}").into(), fitting: Fitting::Number })
    }

    /// Its text form.
    pub fn digits(&self) -> &str {
        &self.digits
    }

    pub(crate) fn fit(self, length: usize, context: CastContext) -> Result<Value> {
        let (digits, present) = (self.digits(), self.digits.len());
        let padding = |digit: &str| {
            announce_size(length).map(|()| digit.repeat(length.saturating_sub(present)))
        };
        Ok(match self.fitting {
            Fitting::Number => {
                let sign = if digits.starts_with('1') { "1" } else { "0" };
                Self::value(padding(sign)? + &digits[present.saturating_sub(length)..], Type::BIT)
            }
            Fitting::Exact if present == length => Value::Bits(self),
            Fitting::Varying if present <= length => Value::Bits(self),
            Fitting::Exact if context == CastContext::Explicit => {
                Self::value([&digits[..present.min(length)], &padding("0")?].concat(), Type::BIT)
            }
            Fitting::Varying if context == CastContext::Explicit => {
                Self::value(&digits[..length], Type::VARBIT)
            }
            Fitting::Exact => {
                let message =
                    format!("bit string length {present} does not match type bit({length})");
                return Err(SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message));
            }
            Fitting::Varying => {
                let message = format!("bit string too long for type bit varying({length})");
                return Err(SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, message));
            }
        })
    }

    /// The first bit is the highest, and zeros fill the last byte.
    fn packed(&self) -> Vec<u8> {
        let pack = |digits: &[u8]| {
            digits.iter().fold(0_u8, |byte, digit| byte << 1 | digit & 1) << (8 - digits.len())
        };
        self.digits.as_bytes().chunks(8).map(pack).collect()
    }

    fn unpack(bytes: &[u8], length: usize, fitting: Fitting) -> Option<Value> {
        let digit = |place: usize| char::from(b'0' | bytes[place / 8] >> (7 - place % 8) & 1);
        let digits = (bytes.len() == length.div_ceil(8))
            .then(|| String::from_iter((0..length).map(digit)))?;
        Some(Value::Bits(Self { digits: digits.into(), fitting }))
    }
}

pub(crate) struct BitsOps;

impl Operations for BitsOps {
    type Datum = Bits;

    fn compare(left: &Bits, right: &Bits) -> Ordering {
        compare_bytes(left.digits.as_bytes(), right.digits.as_bytes())
    }

    fn hash(bits: &Bits, state: &mut impl Hasher) {
        bits.digits.hash(state);
    }

    fn is_identical(left: &Bits, right: &Bits) -> bool {
        left.fitting == right.fitting && left.digits == right.digits
    }

    fn heap_size(bits: &Bits) -> usize {
        ALLOCATION + bits.digits.len()
    }

    fn steps(bits: &Bits) -> usize {
        bits.digits.len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let (written, width, notation) = match text.strip_prefix(['x', 'X']) {
            Some(written) => (written, 4, "hexadecimal"),
            None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
        };
        announce_size(written.len() * width)?;
        let mut digits = String::with_capacity(written.len() * width);
        for character in stepping(written.chars()) {
            let Some(number) = character.to_digit(1 << width) else {
                let message = format!("\"{character}\" is not a valid {notation} digit");
                return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
            };
            digits
                .extend((0..width).rev().map(|bit| if number >> bit & 1 == 1 { '1' } else { '0' }));
        }
        Ok(Bits::value(digits, io.ty))
    }

    fn write_text(bits: &Bits, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(bits.digits.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        let wrong_length = || invalid("invalid length in external bit string");
        let length = usize::try_from(int4(input)?).map_err(|_| wrong_length())?;
        let bytes = input.split_off(..length.div_ceil(8));
        let bytes = bytes.ok_or_else(|| SqlError::new(SqlState::PROTOCOL_VIOLATION, TOO_SHORT))?;
        announce_size(length)?;
        Bits::unpack(bytes, length, Fitting::of(io.ty)).ok_or_else(wrong_length)
    }

    fn write_binary(bits: &Bits, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend((bits.digits.len() as u32).to_be_bytes());
        out.extend(bits.packed());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        let header = usize::from(*input.split_off_first()?);
        let length = (8 * input.len()).checked_sub(header % 8)?;
        Bits::unpack(input, length, *Fitting::ALL.get(header / 8)?)
    }

    fn write_stored(bits: &Bits, out: &mut Vec<u8>) {
        let unused = bits.digits.len().wrapping_neg() % 8;
        put_body(BITS, out, &|out| {
            out.push(8 * bits.fitting as u8 + unused as u8);
            out.extend(bits.packed());
        });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, ty: Type) -> Option<Value> {
        Bits::unpack(&key.string()?, key.integer()?, Fitting::of(ty))
    }

    /// Strings with equal bytes differ only in trailing zeros, so their lengths order them.
    fn write_key(bits: &Bits, out: &mut Vec<u8>) {
        put_string(&bits.packed(), out);
        put_integer((bits.digits.len() as u64).into(), out);
    }
}
