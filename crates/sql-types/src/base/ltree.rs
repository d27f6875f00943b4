//! `ltree`, `lquery` and `ltxtquery`. Their binary forms have a version and the text, as in `jsonb`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::json::{BINARY_VERSION, check_version};
use super::{ALLOCATION, Io, Operations};
use crate::binary::{put_text, take_text};
use crate::codec::{LTREE, LTREE_QUERY, put_body, put_bytes};
use crate::key::{KeyReader, put_string};
use crate::ltree::{Query, QueryTree, parse_formula, parse_levels, parse_path};
use crate::{Result, Type, Value, work};

/// The first byte of a stored query.
const LEVELS: u8 = 0;
const FORMULA: u8 = 1;

/// Paths compare label by label. A space sorts before the hyphen in a label, but a dot would not.
fn sorted_bytes(path: &str) -> impl Iterator<Item = u8> {
    path.bytes().map(|byte| if byte == b'.' { b' ' } else { byte })
}

pub(crate) struct PathOps;

impl Operations for PathOps {
    type Datum = Arc<str>;

    fn compare(left: &Arc<str>, right: &Arc<str>) -> Ordering {
        work::read(left.len().min(right.len()));
        sorted_bytes(left).cmp(sorted_bytes(right))
    }

    fn hash(path: &Arc<str>, state: &mut impl Hasher) {
        path.hash(state);
    }

    fn heap_size(path: &Arc<str>) -> usize {
        ALLOCATION + path.len()
    }

    fn steps(path: &Arc<str>) -> usize {
        path.len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        parse_path(text)
    }

    fn write_text(path: &Arc<str>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(path.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        check_version(input, io.ty)?;
        parse_path(&take_text(input, io)?)
    }

    fn write_binary(path: &Arc<str>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.push(BINARY_VERSION);
        put_text::<Self>(path, io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Value::Ltree(str::from_utf8(input).ok()?.into()))
    }

    fn write_stored(path: &Arc<str>, out: &mut Vec<u8>) {
        put_bytes(LTREE, path.as_bytes(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::Ltree(key.text()?.replace(' ', ".").into()))
    }

    fn write_key(path: &Arc<str>, out: &mut Vec<u8>) {
        put_string(&Vec::from_iter(sorted_bytes(path)), out);
    }
}

pub(crate) struct QueryOps;

impl Operations for QueryOps {
    type Datum = Arc<Query>;

    fn compare(left: &Arc<Query>, right: &Arc<Query>) -> Ordering {
        left.tree.to_string().cmp(&right.tree.to_string())
    }

    fn hash(query: &Arc<Query>, state: &mut impl Hasher) {
        query.tree.to_string().hash(state);
    }

    fn heap_size(query: &Arc<Query>) -> usize {
        // Each few characters become a node of its tree.
        ALLOCATION + 32 * query.source.len()
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        if io.ty.base() == Type::LQUERY { parse_levels(text) } else { parse_formula(text) }
    }

    fn write_text(query: &Arc<Query>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        // Printing adds parentheses, and a dump must stay within the parser's depth.
        let printed = query.tree.to_string();
        let is_too_deep =
            matches!(query.tree, QueryTree::Formula(_)) && parse_formula(&printed).is_err();
        out.extend_from_slice(if is_too_deep { &query.source } else { &printed }.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        check_version(input, io.ty)?;
        Self::read_text(&take_text(input, io)?, io)
    }

    fn write_binary(query: &Arc<Query>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.push(BINARY_VERSION);
        put_text::<Self>(query, io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        match input.split_first()? {
            (&LEVELS, text) => parse_levels(str::from_utf8(text).ok()?).ok(),
            (&FORMULA, text) => parse_formula(str::from_utf8(text).ok()?).ok(),
            _ => None,
        }
    }

    fn write_stored(query: &Arc<Query>, out: &mut Vec<u8>) {
        put_body(LTREE_QUERY, out, &|out| {
            out.push(if matches!(query.tree, QueryTree::Levels(_)) { LEVELS } else { FORMULA });
            out.extend_from_slice(query.source.as_bytes());
        });
    }

    fn read_key(_: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        None
    }

    fn write_key(query: &Arc<Query>, out: &mut Vec<u8>) {
        put_string(query.tree.to_string().as_bytes(), out);
    }
}
