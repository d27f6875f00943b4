#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// The bytes end too early.
    Truncated {
        /// At least this many are missing.
        needed: u64,
    },
    /// A varint has more than 64 bits.
    NumberTooLong,
    /// This many bytes follow the end.
    Trailing(usize),
}

/// Appends seven bits to a byte, the lowest first. The top bit is set on all bytes but the last.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Takes what [`put_varint`] wrote off the input. If the input ends too early, it is left empty. If the
/// number has more than 64 bits, the input is left at the byte that overflows.
#[inline(always)]
pub fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    // Nine bytes hold 63 bits, so only the tenth needs a check.
    for place in 0..9 {
        let byte = *input.split_off_first()?;
        number |= u64::from(byte & 0x7f) << (7 * place);
        if byte < 0x80 {
            return Some(number);
        }
    }
    let last = *input.first().filter(|last| **last <= 1)?;
    *input = &input[1..];
    Some(number | u64::from(last) << 63)
}

/// Appends 0, -1, 1, -2 ... as the varints 0, 1, 2, 3 ..., so that small negative numbers are short.
#[inline]
pub fn put_signed(out: &mut Vec<u8>, number: i64) {
    put_varint(out, ((number << 1) ^ (number >> 63)).cast_unsigned());
}

/// Appends the length of `bytes` as a varint, and then `bytes`.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The bytes that are not yet decoded. Every read fails with [`Malformed::Truncated`] if they end
/// too early.
#[derive(Clone, Copy, Debug)]
pub struct Decoder<'a> {
    rest: &'a [u8],
}

macro_rules! little_endian {
    ($($type:ident)*) => {$(
        /// Reads a number of this type, lowest byte first.
        #[inline]
        pub fn $type(&mut self) -> Result<$type, Malformed> {
            self.array().map($type::from_le_bytes)
        }
    )*};
}

impl<'a> Decoder<'a> {
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Reads `count` bytes.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let missing = || Malformed::Truncated { needed: (count - self.rest.len()) as u64 };
        let taken;
        (taken, self.rest) = self.rest.split_at_checked(count).ok_or_else(missing)?;
        Ok(taken)
    }

    /// Reads `N` bytes.
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    little_endian!(u8 u32 u64 i64);

    /// Reads a `u32` that counts the bytes or items after it.
    #[inline]
    pub fn count(&mut self) -> Result<usize, Malformed> {
        Ok(self.u32()? as usize)
    }

    /// Reads what [`put_varint`] wrote.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, Malformed> {
        match take_varint(&mut self.rest) {
            Some(number) => Ok(number),
            None if self.is_empty() => Err(Malformed::Truncated { needed: 1 }),
            None => Err(Malformed::NumberTooLong),
        }
    }

    /// Reads what [`put_signed`] wrote.
    #[inline]
    pub fn signed(&mut self) -> Result<i64, Malformed> {
        let number = self.varint()?;
        Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }

    /// Reads what [`put_bytes`] wrote.
    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.varint()?;
        self.take(usize::try_from(length).unwrap_or(usize::MAX))
    }

    #[inline]
    pub fn rest(self) -> &'a [u8] {
        self.rest
    }

    /// Whether all bytes are decoded.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Fails with [`Malformed::Trailing`] if any bytes remain.
    #[inline]
    pub fn end(self) -> Result<(), Malformed> {
        if self.is_empty() { Ok(()) } else { Err(Malformed::Trailing(self.rest.len())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back() {
        for number in [0, 1, 127, 128, 300, u64::MAX >> 1, u64::MAX] {
            let mut bytes = number.to_le_bytes().to_vec();
            put_varint(&mut bytes, number);
            put_signed(&mut bytes, number.cast_signed());
            let mut decoder = Decoder::new(&bytes);
            assert_eq!(decoder.u64(), Ok(number));
            assert_eq!(decoder.varint(), Ok(number));
            assert_eq!(decoder.signed(), Ok(number.cast_signed()));
            assert_eq!(decoder.end(), Ok(()));
        }
    }

    #[test]
    fn malformed_bytes_are_refused() {
        for last in [0x02, 0x81] {
            let overlong = [[0xff; 9].as_slice(), &[last, 0]].concat();
            assert_eq!(Decoder::new(&overlong).varint(), Err(Malformed::NumberTooLong));
        }
        let truncated = |needed| Malformed::Truncated { needed };
        assert_eq!(Decoder::new(&[0x80]).varint(), Err(truncated(1)));
        assert_eq!(Decoder::new(&[1]).u32(), Err(truncated(3)));
        assert_eq!(Decoder::new(&[0xff, 0x7f, 1]).bytes(), Err(truncated(16_382)));
        assert_eq!(Decoder::new(&[1, 2]).end(), Err(Malformed::Trailing(2)));
    }
}
