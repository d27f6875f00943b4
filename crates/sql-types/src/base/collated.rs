//! Strings and documents with their sort keys. They exist only within a statement, and no type has them.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::bytea::compare_bytes;
use super::{ALLOCATION, Io, Operations};
use crate::codec::{self, COLLATED, put_body, take_value};
use crate::key::KeyReader;
use crate::text::no_input;
use crate::{Result, Type, Value, work};

/// The result of [`Collation::collate`](crate::Collation::collate).
#[derive(Debug)]
pub struct Collated {
    /// Its whole form in an index.
    pub(crate) key: Box<[u8]>,
    pub(crate) string: Value,
}

pub(crate) struct CollatedOps;

impl Operations for CollatedOps {
    type Datum = Arc<Collated>;

    fn compare(left: &Arc<Collated>, right: &Arc<Collated>) -> Ordering {
        compare_bytes(&left.key, &right.key)
    }

    fn hash(collated: &Arc<Collated>, state: &mut impl Hasher) {
        collated.key.hash(state);
    }

    fn is_identical(left: &Arc<Collated>, right: &Arc<Collated>) -> bool {
        left.key == right.key && left.string.is_identical(&right.string)
    }

    fn heap_size(collated: &Arc<Collated>) -> usize {
        2 * ALLOCATION + collated.key.len() + collated.string.memory_size()
    }

    fn steps(collated: &Arc<Collated>) -> usize {
        collated.key.len() / work::BYTES_PER_STEP
    }

    fn read_text(_: &str, io: Io<'_>) -> Result<Value> {
        Err(no_input(io.ty))
    }

    fn write_text(collated: &Arc<Collated>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        collated.string.write_text(io, out)
    }

    fn read_binary(_: &mut &[u8], io: Io<'_>) -> Result<Value> {
        Err(no_input(io.ty))
    }

    fn write_binary(collated: &Arc<Collated>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        collated.string.write_binary(io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], depth: usize) -> Option<Value> {
        let string = take_value(input, depth + 1)?;
        Some(Value::Collated(Arc::new(Collated { key: (*input).into(), string })))
    }

    fn write_stored(collated: &Arc<Collated>, out: &mut Vec<u8>) {
        put_body(COLLATED, out, &|out| {
            codec::encode(&collated.string, out);
            out.extend_from_slice(&collated.key);
        });
    }

    fn read_key(_: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        None
    }

    fn write_key(collated: &Arc<Collated>, out: &mut Vec<u8>) {
        out.extend_from_slice(&collated.key);
    }
}
