//! `macaddr` and `macaddr8`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::bytea::write_hex;
use super::{Io, Operations};
use crate::binary::take;
use crate::codec::{MAC_ADDRESS, put_bytes};
use crate::key::KeyReader;
use crate::text::is_space;
use crate::{Result, SqlError, SqlState, Type, Value};

/// An address of six bytes has these in its middle when it has eight.
const FILLER: [u8; 2] = [0xFF, 0xFE];

/// The address of a network card.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MacAddress {
    /// `macaddr`
    Short([u8; 6]),
    /// `macaddr8`
    Long([u8; 8]),
}

impl MacAddress {
    /// `None` unless there are six or eight.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().map(Self::Short).or_else(|_| bytes.try_into().map(Self::Long)).ok()
    }

    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(bytes) => bytes,
        }
    }

    /// The same address as a value of either type.
    ///
    /// # Errors
    /// 22003 if it has no short form.
    pub fn cast(self, ty: Type) -> Result<Value> {
        Ok(Value::MacAddress(match (self, ty) {
            (Self::Short([a, b, c, d, e, f]), Type::MACADDR8) => {
                Self::Long([a, b, c, FILLER[0], FILLER[1], d, e, f])
            }
            (Self::Long([a, b, c, middle @ .., d, e, f]), Type::MACADDR) if middle == FILLER => {
                Self::Short([a, b, c, d, e, f])
            }
            (Self::Long(_), Type::MACADDR) => {
                return Err(SqlError::out_of_range(ty)
                    .with_detail("Only an address with ff:fe in its middle has a short form."));
            }
            _ => self,
        }))
    }
}

pub(crate) struct MacAddressOps;

impl Operations for MacAddressOps {
    type Datum = MacAddress;

    fn compare(left: &MacAddress, right: &MacAddress) -> Ordering {
        left.cmp(right)
    }

    fn hash(address: &MacAddress, state: &mut impl Hasher) {
        address.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let trimmed = text.trim_matches(is_space);
        let address =
            if io.ty == Type::MACADDR { parse_short(trimmed)? } else { parse_pairs(trimmed) };
        address.ok_or_else(|| SqlError::invalid_text(io.ty, text))?.cast(io.ty)
    }

    fn write_text(address: &MacAddress, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        for (place, byte) in address.bytes().iter().enumerate() {
            out.extend((place > 0).then_some(b':'));
            write_hex(&[*byte], out);
        }
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        if io.ty == Type::MACADDR || input.len() == 6 {
            MacAddress::Short(take(input)?).cast(io.ty)
        } else {
            MacAddress::Long(take(input)?).cast(io.ty)
        }
    }

    fn write_binary(address: &MacAddress, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(address.bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        MacAddress::from_bytes(input).map(Value::MacAddress)
    }

    fn write_stored(address: &MacAddress, out: &mut Vec<u8>) {
        put_bytes(MAC_ADDRESS, address.bytes(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, ty: Type) -> Option<Value> {
        let bytes: Vec<_> = (0..ty.length()).map(|_| key.byte()).collect::<Option<_>>()?;
        MacAddress::from_bytes(&bytes).map(Value::MacAddress)
    }

    fn write_key(address: &MacAddress, out: &mut Vec<u8>) {
        out.extend_from_slice(address.bytes());
    }
}

/// `macaddr` takes six numbers of any width, or pairs of digits in one of five groupings.
fn parse_short(text: &str) -> Result<Option<MacAddress>> {
    const GROUPINGS: [&str; 5] =
        ["xxxxxxxxxxxx", "xxxxxx:xxxxxx", "xxxxxx-xxxxxx", "xxxx.xxxx.xxxx", "xxxx-xxxx-xxxx"];
    let is_number = |part: &&str| !part.is_empty() && part.chars().all(|c| c.is_ascii_hexdigit());
    let parts = Vec::from_iter(text.splitn(6, if text.contains(':') { ':' } else { '-' }));
    if parts.len() == 6 && parts.iter().all(is_number) {
        let bytes = parts.iter().map(|digits| u8::from_str_radix(digits, 16));
        let bytes: Vec<_> = bytes.collect::<Result<_, _>>().map_err(|_| {
            SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "a part of a macaddr exceeds ff")
        })?;
        return Ok(MacAddress::from_bytes(&bytes));
    }
    let shape = || text.chars().map(|c| if c.is_ascii_hexdigit() { 'x' } else { c });
    let is_grouped = GROUPINGS.iter().any(|grouping| shape().eq(grouping.chars()));
    Ok(is_grouped.then(|| parse_pairs(text)).flatten())
}

/// Six or eight pairs of digits. One kind of separator may follow any of them.
fn parse_pairs(text: &str) -> Option<MacAddress> {
    let (mut chars, mut bytes, mut separator) = (text.chars().peekable(), Vec::new(), None);
    while chars.peek().is_some() && bytes.len() <= 8 {
        bytes.push((chars.next()?.to_digit(16)? << 4 | chars.next()?.to_digit(16)?) as u8);
        chars.next_if(|next| ":-.".contains(*next) && *separator.get_or_insert(*next) == *next);
    }
    MacAddress::from_bytes(&bytes)
}
