//! `boolean`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::take;
use crate::codec::{FALSE, TRUE};
use crate::key::{KeyReader, put_integer};
use crate::text::{is_space, parse_bool};
use crate::{Result, SqlError, Type, Value};

pub(crate) struct BoolOps;

impl Operations for BoolOps {
    type Datum = bool;

    fn compare(left: &bool, right: &bool) -> Ordering {
        left.cmp(right)
    }

    fn hash(truth: &bool, state: &mut impl Hasher) {
        truth.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        let truth = parse_bool(text.trim_matches(is_space));
        truth.map(Value::Bool).ok_or_else(|| SqlError::invalid_text(io.ty, text))
    }

    fn write_text(truth: &bool, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.push(if *truth { b't' } else { b'f' });
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok((take(input)? != [0]).into())
    }

    fn write_binary(truth: &bool, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.push((*truth).into());
        Ok(())
    }

    fn read_stored(tag: u8, _: &mut &[u8], _: usize) -> Option<Value> {
        Some((tag == TRUE).into())
    }

    fn write_stored(truth: &bool, out: &mut Vec<u8>) {
        out.push(if *truth { TRUE } else { FALSE });
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::Bool(key.integer::<u8>()? != 0))
    }

    fn write_key(truth: &bool, out: &mut Vec<u8>) {
        put_integer((*truth).into(), out);
    }
}
