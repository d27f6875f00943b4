//! The bytes of a value. Most commands and responses are short, and need no allocation.

use std::io::{self, Write};
use std::ops::Deref;

/// More would make each move of a call's future slower.
const INLINE_BYTES: usize = 64;

#[derive(Debug)]
pub(crate) enum Encoded {
    Inline { bytes: [u8; INLINE_BYTES], length: usize },
    Allocated(Vec<u8>),
}

impl Default for Encoded {
    fn default() -> Self {
        Self::Inline { bytes: [0; INLINE_BYTES], length: 0 }
    }
}

impl Write for Encoded {
    #[inline]
    fn write(&mut self, more: &[u8]) -> io::Result<usize> {
        match self {
            Self::Inline { bytes, length } => match bytes.get_mut(*length..*length + more.len()) {
                Some(room) => {
                    room.copy_from_slice(more);
                    *length += more.len();
                }
                None => *self = Self::Allocated([&bytes[..*length], more].concat()),
            },
            Self::Allocated(bytes) => bytes.extend_from_slice(more),
        }
        Ok(more.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Deref for Encoded {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline { bytes, length } => &bytes[..*length],
            Self::Allocated(bytes) => bytes,
        }
    }
}

#[test]
fn pieces_come_back_on_both_sides_of_the_inline_limit() {
    let all = Vec::from_iter(0..=2 * INLINE_BYTES as u8);
    for piece in [1, 7, INLINE_BYTES, INLINE_BYTES + 1] {
        let mut encoded = Encoded::default();
        for (count, bytes) in (1..).zip(all.chunks(piece)) {
            encoded.write_all(bytes).unwrap();
            assert_eq!(*encoded, all[..all.len().min(count * piece)]);
        }
    }
}
