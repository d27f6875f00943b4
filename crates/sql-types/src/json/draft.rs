//! Builds a `jsonb`.

use std::borrow::Cow;

use super::{Jsonb, Kind, Node, Parsed, number};
use crate::codec::put_varint;
use crate::{Numeric, Result, check_size, work};

/// A document under construction.
#[derive(Clone, Default)]
pub enum Draft<'a> {
    #[default]
    Null,
    Bool(bool),
    /// A finite number.
    Number(Numeric),
    String(Cow<'a, str>),
    Array(Vec<Draft<'a>>),
    /// Members in any order. Among equal keys, the last wins.
    Object(Vec<(Cow<'a, str>, Draft<'a>)>),
    /// A part of a `jsonb`.
    Node(Node<'a>),
    /// A part of a `json`.
    Text(&'a Parsed<'a>),
}

impl<'a> Draft<'a> {
    /// A copy whose outermost array or object can change.
    pub fn opened(node: Node<'a>) -> Self {
        match node.kind() {
            Kind::Array => Self::Array(node.elements().map(Self::Node).collect()),
            Kind::Object => {
                Self::Object(node.members().map(|(key, it)| (key.into(), Self::Node(it))).collect())
            }
            _ => Self::Node(node),
        }
    }

    /// The document.
    ///
    /// # Errors
    /// 54000 if it is too large, 54001 if it is too deep, and 22003 for a number beyond `numeric`.
    pub fn finish(self) -> Result<Jsonb> {
        let mut bytes = Vec::new();
        self.write(&mut bytes)?;
        work::read(bytes.len());
        Jsonb::from_bytes(&bytes)
    }

    fn write(self, out: &mut Vec<u8>) -> Result<()> {
        match self {
            Self::Null => put_scalar(Kind::Null, "", out),
            Self::Bool(truth) => put_scalar(if truth { Kind::True } else { Kind::False }, "", out),
            Self::Number(number) => put_scalar(Kind::Number, &number.to_string(), out),
            Self::String(text) => put_scalar(Kind::String, &text, out),
            Self::Node(node) => out.extend_from_slice(node.bytes),
            Self::Array(elements) => {
                let start = open(Kind::Array, elements.len(), out);
                for element in elements {
                    element.write(out)?;
                }
                close(start, out);
            }
            Self::Object(mut members) => {
                members.reverse();
                members.sort_by(|(a, _), (b, _)| {
                    work::read(a.len());
                    (a.len(), a).cmp(&(b.len(), b))
                });
                members.dedup_by(|(a, _), (b, _)| a == b);
                let start = open(Kind::Object, members.len(), out);
                for (key, value) in members {
                    put_scalar(Kind::String, &key, out);
                    value.write(out)?;
                }
                close(start, out);
            }
            Self::Text(part) => match part.kind() {
                Kind::String => put_scalar(Kind::String, &part.unquoted(), out),
                Kind::Number => put_scalar(Kind::Number, &number::to_plain(part.text)?, out),
                Kind::Array => {
                    let start = open(Kind::Array, part.elements().len(), out);
                    part.elements()
                        .iter()
                        .try_for_each(|element| Self::Text(element).write(out))?;
                    close(start, out);
                }
                Kind::Object => {
                    let members = part.members().map(|(key, value)| (key, Self::Text(value)));
                    Self::Object(members.collect()).write(out)?;
                }
                word => put_scalar(word, "", out),
            },
        }
        check_size(out.len())
    }
}

fn put_scalar(kind: Kind, text: &str, out: &mut Vec<u8>) {
    work::read(text.len());
    put_varint(out, (text.len() as u64) << 3 | kind as u64);
    out.extend_from_slice(text.as_bytes());
}

/// Leaves room for the length, and returns the place after it.
fn open(kind: Kind, count: usize, out: &mut Vec<u8>) -> usize {
    out.extend([kind as u8, 0, 0, 0, 0]);
    let start = out.len();
    put_varint(out, count as u64);
    start
}

fn close(start: usize, out: &mut [u8]) {
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
}
