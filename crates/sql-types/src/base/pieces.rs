//! Prints a value in pieces, for a sender that must not run out of memory.
//!
//! A printed value can be far larger than the stored one: each element of an enum's array becomes a
//! label, and each level of nesting doubles the quotes. The pieces join to the same bytes as those of
//! [`text::output`] and [`binary::output`].

use super::array::{element_of, write_binary_header};
use super::array_text::{is_special, is_vector, write_around_elements};
use super::bytea::write_bytea;
use super::json::BINARY_VERSION;
use crate::user_types::form_of;
use crate::work::{self, PIECE_BYTES};
use crate::{Array, ByteaOutput, FormatContext, Record, Result, SqlError, Type, Typmod, Value};
use crate::{binary, check_sent_size, text};

/// Receives the pieces in order. In the text form, each has whole characters.
pub type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<()>;

/// Whether a value's printed form can be much larger than the value. Any other value is one piece.
pub fn can_grow(value: &Value, ty: Type) -> bool {
    match value {
        Value::Array(_) => !is_vector(ty.base()),
        Value::Record(_) => true,
        Value::Jsonb(_) | Value::Bytea(_) => value.memory_size() > PIECE_BYTES,
        _ => false,
    }
}

/// Like [`text::output`], without a limit on the size. Fails if the sink does.
pub fn text(value: &Value, ty: Type, context: &dyn FormatContext, sink: Sink<'_>) -> Result<()> {
    match value {
        _ if !can_grow(value, ty) => sink(text::to_string(value, ty, context)?.as_bytes()),
        Value::Array(array) => array_text(array, ty.base(), context, sink),
        Value::Record(record) => record_text(record, context, sink),
        Value::Jsonb(document) => document.root().print_in_pieces(sink),
        Value::Bytea(bytes) => bytea_text(bytes, context.settings().bytea_output, sink),
        _ => unreachable!("no other value can grow"),
    }
}

fn array_text(array: &Array, ty: Type, context: &dyn FormatContext, sink: Sink<'_>) -> Result<()> {
    let (element_type, mut punctuation) = (ty.element().unwrap_or(ty), Vec::new());
    write_around_elements(array, ty, &mut punctuation, |element, punctuation| {
        sink(punctuation)?;
        punctuation.clear();
        if element.is_null() {
            return sink(b"NULL");
        }
        Container::Array.part(element, element_type, context, sink)
    })?;
    sink(&punctuation)
}

fn record_text(record: &Record, context: &dyn FormatContext, sink: Sink<'_>) -> Result<()> {
    sink(b"(")?;
    for (place, (ty, field)) in record.types.iter().zip(&record.values).enumerate() {
        if place > 0 {
            sink(b",")?;
        }
        if !field.is_null() {
            Container::Record.part(field, *ty, context, sink)?;
        }
    }
    sink(b")")
}

fn bytea_text(bytes: &[u8], form: ByteaOutput, sink: Sink<'_>) -> Result<()> {
    let prefix_length = if form == ByteaOutput::Hex { r"\x".len() } else { 0 };
    work::pieces(bytes).enumerate().try_for_each(|(place, piece)| {
        let mut printed = Vec::new();
        write_bytea(piece, form, &mut printed);
        sink(&printed[if place == 0 { 0 } else { prefix_length }..])
    })
}

/// Each kind quotes its parts by its own rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    Array,
    Record,
}

impl Container {
    fn part(
        self,
        value: &Value,
        ty: Type,
        context: &dyn FormatContext,
        sink: Sink<'_>,
    ) -> Result<()> {
        if !can_grow(value, ty) {
            let printed = text::to_string(value, ty, context)?;
            let looks_null =
                printed.is_empty() || (self == Self::Array && printed.eq_ignore_ascii_case("null"));
            if looks_null || self.has_special(printed.as_bytes()) {
                return self.quoted(sink, |sink| sink(printed.as_bytes()));
            }
            return sink(printed.as_bytes());
        }
        // The opening quote comes first, so a trial looks for a reason. That is usually near the start.
        let mut needs_quotes = false;
        let trial = text(value, ty, context, &mut |piece| {
            needs_quotes = self.has_special(piece);
            if needs_quotes { Err(SqlError::internal("the trial has ended")) } else { Ok(()) }
        });
        if needs_quotes {
            return self.quoted(sink, |sink| text(value, ty, context, sink));
        }
        trial.and_then(|()| text(value, ty, context, sink))
    }

    fn has_special(self, piece: &[u8]) -> bool {
        let brackets = if self == Self::Array { *b"{}" } else { *b"()" };
        piece.iter().any(|byte| is_special(*byte, brackets))
    }

    fn quoted(self, sink: Sink<'_>, print: impl FnOnce(Sink<'_>) -> Result<()>) -> Result<()> {
        let escaped_quote = if self == Self::Array { br#"\""# } else { br#""""# };
        sink(b"\"")?;
        print(&mut |mut piece| {
            while let Some(at) = piece.iter().position(|byte| matches!(byte, b'"' | b'\\')) {
                work::read(at);
                sink(&piece[..at])?;
                sink(if piece[at] == b'"' { escaped_quote } else { br"\\" })?;
                piece = &piece[at + 1..];
            }
            if piece.is_empty() { Ok(()) } else { sink(piece) }
        })?;
        sink(b"\"")
    }
}

/// Like [`binary::output`]. Fails if the sink does, or with 54000 if a part is too large to send.
pub fn binary(value: &Value, ty: Type, context: &dyn FormatContext, sink: Sink<'_>) -> Result<()> {
    Binary { context, lengths: Lengths::Exact }.value(value, ty, sink)
}

/// The length of each part precedes it, so a part that can grow is printed twice.
#[derive(Clone, Copy)]
struct Binary<'a> {
    context: &'a dyn FormatContext,
    lengths: Lengths,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lengths {
    Exact,
    /// For the pass that only counts bytes. Otherwise each level of nesting would double the work.
    Arbitrary,
}

impl Binary<'_> {
    fn value(self, value: &Value, ty: Type, sink: Sink<'_>) -> Result<()> {
        let mut start = Vec::new();
        match value {
            Value::Array(array) => {
                let element_type = element_of(form_of(ty, Typmod::NONE, self.context).0)?;
                write_binary_header(array, element_type, &mut start);
                sink(&start)?;
                array.elements().iter().try_for_each(|own| self.part(own, element_type, sink))
            }
            Value::Record(record) => {
                sink(&(record.values.len() as i32).to_be_bytes())?;
                record.types.iter().zip(&record.values).try_for_each(|(ty, field)| {
                    sink(&ty.oid().to_be_bytes())?;
                    self.part(field, *ty, sink)
                })
            }
            Value::Jsonb(document) => {
                let encoding = self.context.settings().client_encoding;
                sink(&[BINARY_VERSION])?;
                document
                    .root()
                    .print_in_pieces(&mut |piece| sink(&encoding.encode(text::from_utf8(piece)?)?))
            }
            _ => binary::output(value, ty, self.context, &mut start).and_then(|()| sink(&start)),
        }
    }

    fn part(self, value: &Value, ty: Type, sink: Sink<'_>) -> Result<()> {
        work::spend(1);
        if !can_grow(value, ty) {
            let mut printed = Vec::new();
            binary::write_field(value, ty, self.context, &mut printed)?;
            return sink(&printed);
        }
        let mut length = 0;
        if self.lengths == Lengths::Exact {
            Self { lengths: Lengths::Arbitrary, ..self }.value(value, ty, &mut |piece| {
                length += piece.len();
                check_sent_size(length)
            })?;
        }
        sink(&(length as i32).to_be_bytes())?;
        self.value(value, ty, sink)
    }
}
