//! The two stored forms of a term. In neither is one term a prefix of another.
//!
//! A *hashed* term has eight bytes. An *ordered* term is a string as in [`crate::key`], so a search
//! can ask for a range of them. It keeps only the beginning of a long value.

use super::{Operator, Search};
use crate::key;

/// A term as it stands in the key of an entry.
pub type Term = Vec<u8>;

/// An ordered term of this length stands for all values that begin with it.
pub(super) const ORDERED_BYTES_MAX: usize = 255;

/// FNV-1a, which can continue from the hash of a prefix.
#[derive(Clone, Copy)]
pub(super) struct Hash(u64);

impl Hash {
    pub(super) const START: Self = Self(0xCBF2_9CE4_8422_2325);

    pub(super) fn add(self, bytes: &[u8]) -> Self {
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3);
        Self(bytes.iter().fold(self.0, step))
    }

    pub(super) fn key(self, key: &str) -> Self {
        self.add(key.as_bytes()).add(&[0xFF])
    }

    pub(super) fn term(self) -> Term {
        self.0.to_be_bytes().into()
    }
}

pub(super) fn ordered(bytes: &[u8]) -> Term {
    let kept = &bytes[..bytes.len().min(ORDERED_BYTES_MAX)];
    let mut term = Vec::with_capacity(kept.len() + 2);
    key::put_string(kept, &mut term);
    term
}

/// The bytes that follow the ordered term with which `key` begins.
pub fn after_ordered_term(key: &[u8]) -> Option<&[u8]> {
    Some(&key[key.iter().position(|byte| *byte == key::END)? + 1..])
}

/// The least bytes above all that begin with these. No ordered term begins with 0xFF.
fn successor(mut bytes: Vec<u8>) -> Vec<u8> {
    while bytes.pop_if(|last| *last == u8::MAX).is_some() {}
    let last = bytes.pop().map_or(u8::MAX, |last| last + 1);
    bytes.push(last);
    bytes
}

/// The ordered terms that begin with these bytes.
pub(super) fn beginning_with(bytes: &[u8]) -> Search {
    let mut start = ordered(bytes);
    start.pop();
    Search::Range { end: successor(start.clone()), start }
}

/// The ordered terms that compare so with these bytes, and have the same first byte.
pub(super) fn compared(operator: Operator, bytes: &[u8]) -> Search {
    let (equal, is_whole) = (ordered(bytes), bytes.len() < ORDERED_BYTES_MAX);
    let (start, end) = (vec![equal[0]], vec![equal[0] + 1]);
    match operator {
        Operator::Below if is_whole => Search::Range { start, end: equal },
        Operator::Below | Operator::AtMost => Search::Range { start, end: successor(equal) },
        Operator::Above if is_whole => Search::Range { start: successor(equal), end },
        Operator::Above | Operator::AtLeast => Search::Range { start: equal, end },
        _ => Search::Term(equal),
    }
}
