//! The operations of each kind of value.
//!
//! Each module implements [`Operations`] for one variant of [`Value`]. Types that compare alike share
//! a module: `smallint` and `bigint` are both in `integer`. `value.rs` registers the variant, and
//! `types.rs` the types. All other code reaches a module through those two lists.

pub(crate) mod array;
mod array_text;
pub(crate) mod bits;
pub(crate) mod boolean;
pub(crate) mod bytea;
pub(crate) mod collated;
pub(crate) mod enums;
pub(crate) mod float;
pub(crate) mod hstore;
pub(crate) mod integer;
pub(crate) mod json;
pub(crate) mod lsn;
pub(crate) mod ltree;
pub(crate) mod mac_address;
pub(crate) mod money;
pub(crate) mod network;
pub(crate) mod numeric;
pub(crate) mod oid;
pub mod pieces;
pub(crate) mod point;
pub(crate) mod range;
pub(crate) mod record;
pub(crate) mod search;
pub(crate) mod snapshot;
pub(crate) mod string;
pub(crate) mod temporal;
mod tid;
pub(crate) mod unread;
pub(crate) mod uuid;
pub(crate) mod vector;
pub(crate) mod xml;

use std::cmp::Ordering;
use std::hash::Hasher;

use crate::key::KeyReader;
use crate::{FormatContext, Result, Type, Typmod, Value};

/// The type that a value is read or written as, and the session that does it.
#[derive(Clone, Copy)]
pub(crate) struct Io<'a> {
    pub ty: Type,
    /// Only [`Operations::read_text`] gets one. Its caller applies it to the result.
    pub typmod: Typmod,
    pub context: &'a dyn FormatContext,
}

/// Everything that the database does with the values of one variant. None of them is NULL.
pub(crate) trait Operations {
    type Datum;

    /// Whether equal values can differ, as 1.0 and 1.00 do. They share a key, so a row must store
    /// such a column again.
    const KEY_IS_LOSSY: bool = false;

    /// The order of ORDER BY. It is total, even if SQL cannot compare the type.
    fn compare(left: &Self::Datum, right: &Self::Datum) -> Ordering;

    /// Equal values must have the same hash.
    fn hash(datum: &Self::Datum, state: &mut impl Hasher);

    /// Whether no query can tell the two apart.
    fn is_identical(left: &Self::Datum, right: &Self::Datum) -> bool {
        Self::compare(left, right).is_eq()
    }

    /// The bytes of memory outside the [`Value`], as if it shared nothing.
    fn heap_size(_datum: &Self::Datum) -> usize {
        0
    }

    /// About the steps of [`crate::work`] that one pass over the value takes.
    fn steps(_datum: &Self::Datum) -> usize {
        0
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value>;

    fn write_text(datum: &Self::Datum, io: Io<'_>, out: &mut Vec<u8>) -> Result<()>;

    /// Advances the input, which holds just this value.
    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value>;

    fn write_binary(datum: &Self::Datum, io: Io<'_>, out: &mut Vec<u8>) -> Result<()>;

    /// Reads the whole of what follows the tag and any length: see [`crate::codec`]. A value of
    /// varints advances the input. `None` if the bytes are damaged.
    fn read_stored(tag: u8, input: &mut &[u8], depth: usize) -> Option<Value>;

    /// Writes the tag too.
    fn write_stored(datum: &Self::Datum, out: &mut Vec<u8>);

    /// `None` if the bytes are damaged, or if no index can have the type.
    fn read_key(key: &mut KeyReader<'_, '_>, ty: Type) -> Option<Value>;

    /// Keys must sort as [`compare`](Self::compare) does: see [`crate::key`].
    fn write_key(datum: &Self::Datum, out: &mut Vec<u8>);
}

/// Ties a module's operations to its variant. `value.rs` implements it.
pub(crate) trait Variant {
    fn holds(value: &Value) -> bool;
}

/// The operations that are chosen by a type, because there is no value yet.
pub(crate) struct Readers {
    pub text: fn(&str, Io<'_>) -> Result<Value>,
    pub binary: fn(&mut &[u8], Io<'_>) -> Result<Value>,
    pub key: fn(&mut KeyReader<'_, '_>, Type) -> Option<Value>,
    pub key_is_lossy: bool,
    /// Whether a value has the variant that the readers return.
    pub holds: fn(&Value) -> bool,
}

impl Readers {
    pub(crate) const fn of<T: Operations + Variant>() -> Self {
        Self {
            text: T::read_text,
            binary: T::read_binary,
            key: T::read_key,
            key_is_lossy: T::KEY_IS_LOSSY,
            holds: T::holds,
        }
    }
}

/// What the allocator and an `Arc` add to a value's bytes.
const ALLOCATION: usize = 24;
