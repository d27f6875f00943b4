//! `xml`: the text as it was written. Only the output rewrites its declaration.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::{ALLOCATION, Io, Operations};
use crate::codec::{XML, put_bytes};
use crate::key::{KeyReader, put_string};
use crate::text::put;
use crate::xml::{self, Declaration, Form};
use crate::{Encoding, Result, Type, Value, work};

pub(crate) struct XmlOps;

impl Operations for XmlOps {
    type Datum = Arc<str>;

    fn compare(left: &Arc<str>, right: &Arc<str>) -> Ordering {
        work::read(left.len().min(right.len()));
        left.cmp(right)
    }

    fn hash(text: &Arc<str>, state: &mut impl Hasher) {
        text.hash(state);
    }

    fn heap_size(text: &Arc<str>) -> usize {
        ALLOCATION + text.len()
    }

    fn steps(text: &Arc<str>) -> usize {
        text.len() / work::BYTES_PER_STEP
    }

    fn read_text(text: &str, _: Io<'_>) -> Result<Value> {
        xml::check(text, Form::Content).map(|()| Value::Xml(text.into()))
    }

    fn write_text(text: &Arc<str>, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        write_declared(text, Encoding::Utf8, out);
        Ok(())
    }

    /// The declaration names the encoding, whatever the client's is.
    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        let start = input.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let name = Declaration::split(start).and_then(|(declaration, _)| declaration.encoding);
        let encoding = name.map_or(Ok(Encoding::Utf8), Encoding::parse)?;
        Self::read_text(&encoding.decode(std::mem::take(input))?, io)
    }

    fn write_binary(text: &Arc<str>, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let (start, encoding) = (out.len(), io.context.settings().client_encoding);
        write_declared(text, encoding, out);
        encoding.encode_appended(out, start)
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Some(Value::Xml(str::from_utf8(input).ok()?.into()))
    }

    fn write_stored(text: &Arc<str>, out: &mut Vec<u8>) {
        put_bytes(XML, text.as_bytes(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        Some(Value::Xml(key.text()?.into()))
    }

    fn write_key(text: &Arc<str>, out: &mut Vec<u8>) {
        put_string(text.as_bytes(), out);
    }
}

/// The written encoding may no longer be true, so this replaces it. A declaration that would state
/// only defaults is left out, together with a line break after it.
fn write_declared(text: &str, encoding: Encoding, out: &mut Vec<u8>) {
    let (declaration, mut body) = Declaration::split(text).unwrap_or((Declaration::DEFAULT, text));
    let Declaration { version, standalone, .. } = declaration;
    let is_converted = encoding.needs_conversion();
    if version == Declaration::DEFAULT.version && standalone.is_none() && !is_converted {
        body = body.strip_prefix('\n').unwrap_or(body);
    } else {
        put(out, format_args!("<?xml version=\"{version}\""));
        if is_converted {
            put(out, format_args!(" encoding=\"{}\"", encoding.name()));
        }
        if let Some(answer) = standalone {
            put(out, format_args!(" standalone=\"{answer}\""));
        }
        out.extend(b"?>");
    }
    out.extend_from_slice(body.as_bytes());
}
