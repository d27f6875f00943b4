//! The form of a value in a key. Bytes compare as the values do, equal values have equal bytes,
//! and no value is a prefix of another. [`crate::codec::VERSION`] covers this form too.
//!
//! ```text
//! value     0x01 (NULL, first) | 0x02 body | 0x03 (NULL, last); DESC inverts the body
//! integer   0x80 + n and n bytes, or 0x7F - n and n bytes if negative; big-endian
//!           also boolean, "char", oid, pg_lsn, money, date, time, timestamps, and the span of an interval
//! float     8 bytes, with the sign bit set, or all bits inverted if negative
//! string    its bytes, with 0x00 as 0x01 0x01 and 0x01 as 0x01 0x02; then 0x00
//!           also the key of an enum's label
//! collated  the weights from ICU4X as a string, unless the order is that of bytes; then the string,
//!           unless the collation is nondeterministic. [`crate::collation::VERSION`] covers it
//! numeric   0 -Infinity | 1 inverted magnitude | 2 zero | 3 magnitude | 4 Infinity | 5 NaN
//! magnitude the place of the point as an integer; 1 + each pair of digits; 0x00
//! timetz    two integers: the time in UTC, and the offset to the west
//! inet      the bytes of an address (4 or 16); network; length of the prefix; address
//! macaddr   its bytes
//! point     two floats
//! hstore    see `base/hstore.rs`
//! ltree     a string, with spaces for the dots
//! vector    four bytes for each component; four zero bytes
//! jsonb     0x00 for an empty array, else a node
//! node      1 + its kind; a string, a numeric, or an integer for the count and a node for each item
//! array     values; 0x00; integers: the number of dimensions, lengths, lower bounds
//! range     0 if empty, else 1 and two cuts
//! cut       0 (no lower bound) | 1, a body, and 0 (below it) or 1 (above it) | 2 (no upper bound)
//! record    values; 0x00
//! ```

use crate::{Collation, Result, SqlError, Type, UserTypes, Value};

/// How one column of a key sorts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Order {
    pub descending: bool,
    pub nulls_first: bool,
}

impl Order {
    /// ASC NULLS LAST.
    pub const ASC: Self = Self { descending: false, nulls_first: false };
    /// DESC NULLS FIRST.
    pub const DESC: Self = Self { descending: true, nulls_first: true };
}

pub(crate) const END: u8 = 0;
const ESCAPE: u8 = 1;
const NULL_FIRST: u8 = 1;
/// The first byte of every value but NULL, in any order. No value starts with 0x00 or 0xFF.
pub const NOT_NULL: u8 = 2;
pub(crate) const NULL_LAST: u8 = 3;

/// Whether [`decode`] returns only an equal value: it loses the scale of a number, the sign of a
/// zero, padding, and the units of an interval. A row must store such a column again.
pub fn is_lossy(ty: Type) -> bool {
    ty.leaf().readers().key_is_lossy
}

/// Appends a value, which may be NULL.
pub fn encode(value: &Value, order: Order, out: &mut Vec<u8>) {
    if value.is_null() {
        return out.push(if order.nulls_first { NULL_FIRST } else { NULL_LAST });
    }
    out.push(NOT_NULL);
    let start = out.len();
    value.write_key(out);
    if order.descending {
        invert(&mut out[start..]);
    }
}

/// Reads one value of any type that an index can have, and advances the input.
///
/// # Errors
/// XX001 if the bytes are damaged.
pub fn decode(input: &mut &[u8], ty: Type, order: Order) -> Result<Value> {
    decode_with(input, ty, order, Collation::C, None)
}

/// Like [`decode`], for a value whose strings were [collated](Collation::collate). With the catalog,
/// it can also read the values of row types.
///
/// # Errors
/// XX001 also if [the keys have no text](Collation::keys_have_text).
pub fn decode_with(
    input: &mut &[u8],
    ty: Type,
    order: Order,
    collation: Collation,
    user_types: Option<&dyn UserTypes>,
) -> Result<Value> {
    let value = match input.split_off_first() {
        Some(&(NULL_FIRST | NULL_LAST)) => Some(Value::Null),
        Some(&NOT_NULL) => KeyReader {
            input,
            user_types,
            collation,
            mask: if order.descending { 0xFF } else { 0 },
        }
        .body(ty),
        _ => None,
    };
    value.ok_or_else(|| SqlError::corrupt("key"))
}

pub(crate) fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

pub(crate) fn put_integer(number: i128, out: &mut Vec<u8>) {
    let length = 16 - (number.max(!number).leading_zeros() / 8) as u8;
    out.push(if number < 0 { 0x7F - length } else { 0x80 + length });
    out.extend_from_slice(&number.to_be_bytes()[16 - usize::from(length)..]);
}

pub(crate) fn put_string(mut bytes: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = bytes.iter().position(|byte| *byte <= ESCAPE) {
        out.extend_from_slice(&bytes[..at]);
        out.extend([ESCAPE, bytes[at] + 1]);
        bytes = &bytes[at + 1..];
    }
    out.extend_from_slice(bytes);
    out.push(END);
}

pub(crate) fn put_values(values: &[Value], out: &mut Vec<u8>) {
    values.iter().for_each(|value| encode(value, Order::ASC, out));
    out.push(END);
}

/// Reads the parts of a value's key.
pub(crate) struct KeyReader<'a, 'b> {
    input: &'a mut &'b [u8],
    pub(crate) user_types: Option<&'a dyn UserTypes>,
    /// Undoes the inversion.
    mask: u8,
    collation: Collation,
}

impl<'b> KeyReader<'_, 'b> {
    pub(crate) fn body(&mut self, ty: Type) -> Option<Value> {
        (ty.readers().key)(self, ty.base())
    }

    /// For a part that was written with [`invert`].
    pub(crate) fn inverted(&mut self) -> KeyReader<'_, 'b> {
        KeyReader {
            input: self.input,
            user_types: self.user_types,
            mask: !self.mask,
            collation: self.collation,
        }
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        Some(self.input.split_off_first()? ^ self.mask)
    }

    pub(crate) fn fixed(&mut self, fill: i128, length: u8) -> Option<i128> {
        (0..length).try_fold(fill, |number, _| Some(number << 8 | i128::from(self.byte()?)))
    }

    pub(crate) fn integer<T: TryFrom<i128>>(&mut self) -> Option<T> {
        let number = match self.byte()? {
            head @ 0x6F..0x80 => self.fixed(-1, 0x7F - head)?,
            head @ 0x80..=0x90 => self.fixed(0, head - 0x80)?,
            _ => return None,
        };
        number.try_into().ok()
    }

    pub(crate) fn string(&mut self) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.input.iter().position(|b| b ^ self.mask == END)?);
        loop {
            match self.byte()? {
                END => return Some(bytes),
                ESCAPE => bytes.push(self.byte()?.checked_sub(1)?),
                byte => bytes.push(byte),
            }
        }
    }

    /// The content of a value of a collatable type.
    pub(crate) fn collated_text(&mut self) -> Option<String> {
        self.collation.read_key(self)
    }

    pub(crate) fn text(&mut self) -> Option<String> {
        String::from_utf8(self.string()?).ok()
    }
}
