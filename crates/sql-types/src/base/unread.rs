//! The placeholder for a large value that a statement does not need.
//!
//! It belongs to no type of SQL, so no function accepts it. It has no text and no key, and its
//! stored form cannot be read back.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::key::KeyReader;
use crate::{Result, SqlError, Type, Value, codec};

/// Names a value that is stored in pieces beside its row. Such a value never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LargeRef {
    /// The epoch of the writing node.
    pub epoch: u64,
    /// Unique within that epoch.
    pub number: u64,
    /// The size of its stored form.
    pub bytes: u32,
    /// Its place among the stored values of its row.
    pub place: u16,
}

impl LargeRef {
    /// The error for code that needs the value, and has not read it.
    #[cold]
    pub fn misused() -> SqlError {
        SqlError::internal("a large value was used before it was read")
    }
}

pub(crate) struct UnreadOps;

impl Operations for UnreadOps {
    type Datum = LargeRef;

    fn compare(left: &LargeRef, right: &LargeRef) -> Ordering {
        left.cmp(right)
    }

    fn hash(reference: &LargeRef, state: &mut impl Hasher) {
        reference.hash(state);
    }

    fn read_text(_: &str, _: Io<'_>) -> Result<Value> {
        Err(LargeRef::misused())
    }

    fn write_text(_: &LargeRef, _: Io<'_>, _: &mut Vec<u8>) -> Result<()> {
        Err(LargeRef::misused())
    }

    fn read_binary(_: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Err(LargeRef::misused())
    }

    fn write_binary(_: &LargeRef, _: Io<'_>, _: &mut Vec<u8>) -> Result<()> {
        Err(LargeRef::misused())
    }

    fn read_stored(_: u8, _: &mut &[u8], _: usize) -> Option<Value> {
        None
    }

    fn write_stored(_: &LargeRef, out: &mut Vec<u8>) {
        out.push(codec::UNREAD);
    }

    fn read_key(_: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        None
    }

    fn write_key(_: &LargeRef, _: &mut Vec<u8>) {
        unreachable!("the columns of a key are read before it is built");
    }
}
