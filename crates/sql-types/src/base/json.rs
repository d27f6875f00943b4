//! `json`, `jsonb` and `jsonpath`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::numeric::{put_numeric, take_numeric};
use super::{ALLOCATION, Io, Operations};
use crate::binary::{invalid, put_text, take, take_text};
use crate::codec::{JSON, JSONB, JSONPATH, put_bytes};
use crate::json::path::JsonPath;
use crate::json::{self, Draft, Escapes, Kind, Node, Parsed};
use crate::key::{END, KeyReader, put_integer, put_string};
use crate::{Jsonb, Result, Type, Value, work};

/// Precedes the text in the binary form of a `jsonb` or `jsonpath`.
pub(super) const BINARY_VERSION: u8 = 1;

pub(crate) struct JsonOps;

impl Operations for JsonOps {
    type Datum = Arc<str>;

    fn compare(left: &Arc<str>, right: &Arc<str>) -> Ordering {
        left.cmp(right)
    }

    fn hash(document: &Arc<str>, state: &mut impl Hasher) {
        document.hash(state);
    }

    fn heap_size(document: &Arc<str>) -> usize {
        ALLOCATION + document.len()
    }

    fn steps(document: &Arc<str>) -> usize {
        document.len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        Parsed::new(text, Escapes::Unchecked).map(|_| Value::Json(text.into()))
    }

    fn write_text(document: &Arc<str>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(document.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        Self::read_text(&take_text(input, io)?, io)
    }

    fn write_binary(document: &Arc<str>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        put_text::<Self>(document, io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Value::Json(str::from_utf8(input).ok()?.into()))
    }

    fn write_stored(document: &Arc<str>, out: &mut Vec<u8>) {
        put_bytes(JSON, document.as_bytes(), out);
    }

    fn read_key(_: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        None
    }

    fn write_key(document: &Arc<str>, out: &mut Vec<u8>) {
        put_string(document.as_bytes(), out);
    }
}

pub(crate) struct JsonbOps;

impl Operations for JsonbOps {
    type Datum = Jsonb;

    const KEY_IS_LOSSY: bool = true;

    fn compare(left: &Jsonb, right: &Jsonb) -> Ordering {
        left.compare(right)
    }

    fn hash(document: &Jsonb, state: &mut impl Hasher) {
        document.root().hash(state);
    }

    fn is_identical(left: &Jsonb, right: &Jsonb) -> bool {
        left.bytes() == right.bytes()
    }

    fn heap_size(document: &Jsonb) -> usize {
        ALLOCATION + document.bytes().len()
    }

    fn steps(document: &Jsonb) -> usize {
        document.bytes().len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        Jsonb::parse(text).map(Value::from)
    }

    fn write_text(document: &Jsonb, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(document.root().to_text()?.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        check_version(input, io.ty)?;
        Self::read_text(&take_text(input, io)?, io)
    }

    fn write_binary(document: &Jsonb, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.push(BINARY_VERSION);
        put_text::<Self>(document, io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Jsonb::from_bytes(input).ok().map(Value::from)
    }

    fn write_stored(document: &Jsonb, out: &mut Vec<u8>) {
        put_bytes(JSONB, document.bytes(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        take_node(key, 0)?.finish().ok().map(Value::from)
    }

    fn write_key(document: &Jsonb, out: &mut Vec<u8>) {
        put_document(document, &put_string, out);
    }
}

pub(crate) struct JsonPathOps;

impl Operations for JsonPathOps {
    type Datum = Arc<JsonPath>;

    fn compare(left: &Arc<JsonPath>, right: &Arc<JsonPath>) -> Ordering {
        left.text.cmp(&right.text)
    }

    fn hash(path: &Arc<JsonPath>, state: &mut impl Hasher) {
        path.text.hash(state);
    }

    fn heap_size(path: &Arc<JsonPath>) -> usize {
        // Each few characters of a path become a node of its tree.
        ALLOCATION + 16 * path.text.len()
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        JsonPath::parse(text).map(Value::from)
    }

    fn write_text(path: &Arc<JsonPath>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend_from_slice(path.text.as_bytes());
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        check_version(input, io.ty)?;
        Self::read_text(&take_text(input, io)?, io)
    }

    fn write_binary(path: &Arc<JsonPath>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.push(BINARY_VERSION);
        put_text::<Self>(path, io, out)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        JsonPath::parse(str::from_utf8(input).ok()?).ok().map(Value::from)
    }

    fn write_stored(path: &Arc<JsonPath>, out: &mut Vec<u8>) {
        put_bytes(JSONPATH, path.text.as_bytes(), out);
    }

    fn read_key(_: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        None
    }

    fn write_key(path: &Arc<JsonPath>, out: &mut Vec<u8>) {
        put_string(path.text.as_bytes(), out);
    }
}

pub(super) fn check_version(input: &mut &[u8], ty: Type) -> Result<()> {
    match take(input)? {
        [BINARY_VERSION] => Ok(()),
        _ => Err(invalid(&format!("unsupported {ty} version number"))),
    }
}

/// Writes the key of a string.
type PutString<'a> = &'a dyn Fn(&[u8], &mut Vec<u8>);

/// The key of a document. Its strings and the names of its members sort as `put_text` decides.
pub(crate) fn put_document(document: &Jsonb, put_text: PutString<'_>, out: &mut Vec<u8>) {
    if document.sorts_first() { out.push(END) } else { put_node(document.root(), put_text, out) }
}

fn put_node(node: Node<'_>, put_text: PutString<'_>, out: &mut Vec<u8>) {
    out.push(1 + node.kind() as u8);
    if let Some(number) = node.as_number() {
        put_numeric(&number, out);
    } else if node.kind() == Kind::String {
        put_text(node.body(), out);
    } else if !node.kind().is_scalar() {
        put_integer(node.count() as i128, out);
        node.items().for_each(|item| put_node(item, put_text, out));
    }
}

fn take_node(key: &mut KeyReader<'_, '_>, depth: usize) -> Option<Draft<'static>> {
    let Some(kind) = key.byte()?.checked_sub(1) else { return Some(Draft::Array(Vec::new())) };
    Some(match Kind::from_number(kind)? {
        Kind::Null => Draft::Null,
        Kind::False => Draft::Bool(false),
        Kind::True => Draft::Bool(true),
        Kind::String => Draft::String(key.text()?.into()),
        Kind::Number => Draft::Number(take_numeric(key)?),
        _ if depth == json::DEPTH_MAX => return None,
        Kind::Array => Draft::Array(
            (0..key.integer::<u32>()?).map(|_| take_node(key, depth + 1)).collect::<Option<_>>()?,
        ),
        Kind::Object => {
            let members = (0..key.integer::<u32>()?).map(|_| match take_node(key, depth + 1)? {
                Draft::String(name) => Some((name, take_node(key, depth + 1)?)),
                _ => None,
            });
            Draft::Object(members.collect::<Option<_>>()?)
        }
    })
}
