//! Chooses the values of a change that its row of the feed has room for.
//!
//! That row holds both versions as JSON, and is copied on its way to the client. A table's row can be far
//! larger than that permits. Then the feed fails, or placeholders stand for its largest values.

use quorate_sql_feed::{Side, SpilledValues};
use quorate_sql_resources::Share;
use quorate_sql_schema::Row;
use quorate_sql_types::json::Node;
use quorate_sql_types::{ByteaOutput, FormatContext, Result, Type, Value, codec, text, work};

/// How often the JSON of a change must fit into the most that a session can hold. It exists as a value, as
/// text, and in the buffers of the result and the connection. Each of those can double as it grows.
const COPIES_MAX: usize = 8;
const PLACEHOLDER_BYTES: usize = 64;
/// No number of `jsonb` has more digits.
const EXPONENT_MAX: u32 = 1 << 17;
/// What an item of a `json` value counts, for the trees through which it becomes `jsonb`.
const JSON_ITEM_BYTES: usize = 16;

/// What remains for the values of one change.
pub(super) struct Room<'a> {
    spilled: Option<&'a SpilledValues>,
    bytes: usize,
}

/// A value without room.
pub(super) struct Omitted {
    pub(super) position: usize,
    pub(super) stored_bytes: usize,
}

impl<'a> Room<'a> {
    pub(super) fn new(spilled: Option<&'a SpilledValues>, share: &Share) -> Self {
        Self { spilled, bytes: share.bytes_max() / COPIES_MAX }
    }

    /// The row with the values that a filter tests, whatever their size. `None` if it has them already.
    pub(super) fn with_tested(
        &self,
        side: Side,
        row: &Row,
        is_tested: impl Fn(usize) -> bool,
    ) -> Result<Option<Row>> {
        let Some(spilled) = self.spilled else { return Ok(None) };
        let mut row = row.clone();
        for position in (0..row.len()).filter(|position| is_tested(*position)) {
            if let Some(value) = spilled.read(side, position)? {
                row[position] = value;
            }
        }
        Ok(Some(row))
    }

    /// Gives room to the values of the row, the smallest first, and reads each spilled value that fits.
    pub(super) fn fill(
        &mut self,
        side: Side,
        row: &mut Row,
        types: &[Type],
        context: &dyn FormatContext,
    ) -> Result<Vec<Omitted>> {
        let mut sizes = Vec::with_capacity(row.len());
        for (position, value) in row.iter().enumerate() {
            let bytes = match value.as_unread() {
                Some(reference) => reference.bytes as usize,
                None => json_bytes(value, types[position], context)?,
            };
            sizes.push((bytes, position));
        }
        sizes.sort_unstable();
        let mut omitted = Vec::new();
        for (bytes, position) in sizes {
            let (mut needed, mut read) = (bytes, None);
            let is_unread = row[position].as_unread().is_some();
            if is_unread && bytes <= self.bytes {
                read =
                    self.spilled.map(|values| values.read(side, position)).transpose()?.flatten();
                let measure = |value| json_bytes(value, types[position], context);
                needed = read.as_ref().map_or(Ok(usize::MAX), measure)?;
            }
            // A value that is no larger than its placeholder stays in any case.
            if needed <= self.bytes.max(PLACEHOLDER_BYTES) && (read.is_some() || !is_unread) {
                self.bytes = self.bytes.saturating_sub(needed);
                if let Some(value) = read {
                    row[position] = value;
                }
            } else {
                let stored_bytes = if is_unread { bytes } else { stored_bytes(&row[position]) };
                omitted.push(Omitted { position, stored_bytes });
            }
        }
        Ok(omitted)
    }
}

fn stored_bytes(value: &Value) -> usize {
    let mut stored = Vec::new();
    codec::encode(value, &mut stored);
    stored.len()
}

/// About the size of a value as JSON, in memory or as text. Labels, names of fields and exponents can
/// make that far larger than its stored form.
fn json_bytes(value: &Value, ty: Type, context: &dyn FormatContext) -> Result<usize> {
    let printed_bytes = match value {
        Value::Null | Value::Bool(_) | Value::Int(_) => 0,
        Value::Text(text) => escaped_bytes(text.as_bytes()),
        Value::Bytea(bytes) if context.settings().bytea_output == ByteaOutput::Hex => {
            2 * bytes.len()
        }
        Value::Bytea(bytes) => 7 * bytes.len(),
        Value::Json(text) => converted_bytes(text.as_bytes()),
        Value::Jsonb(document) => document_bytes(document.root()),
        Value::Array(array) => {
            let elements = work::stepping(array.elements());
            elements.map(|element| json_bytes(element, ty.leaf(), context)).sum::<Result<_>>()?
        }
        Value::Record(record) => {
            let mut bytes = record.names(context)?.iter().map(|name| name.len()).sum();
            for (field, &ty) in record.values.iter().zip(&*record.types) {
                bytes += json_bytes(field, ty, context)?;
            }
            bytes
        }
        other => {
            let mut printed = Vec::new();
            text::output(other, ty, context, &mut printed)?;
            escaped_bytes(&printed)
        }
    };
    Ok(printed_bytes.max(value.memory_size()))
}

fn document_bytes(node: Node<'_>) -> usize {
    let members =
        node.members().map(|(key, value)| escaped_bytes(key.as_bytes()) + document_bytes(value));
    let parts: usize = members.chain(node.elements().map(document_bytes)).sum();
    // Quotes and separators.
    parts + node.scalar_text().map_or(0, |text| escaped_bytes(text.as_bytes())) + 4
}

/// What a `json` value takes on its way to `jsonb`, which writes numbers without exponents.
fn converted_bytes(json: &[u8]) -> usize {
    let (mut bytes, mut is_in_string, mut rest) = (escaped_bytes(json), false, json);
    while let Some(byte) = rest.split_off_first() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => drop(rest.split_off_first()),
            _ if is_in_string => {}
            b',' | b':' | b'[' => bytes += JSON_ITEM_BYTES,
            b'e' | b'E' => {
                let signless = rest.iter().skip_while(|byte| matches!(byte, b'+' | b'-'));
                let digits = signless.take_while(|byte| byte.is_ascii_digit());
                let add = |sum: u32, digit: &u8| {
                    sum.saturating_mul(10).saturating_add((digit - b'0').into())
                };
                bytes += digits.fold(0, add).min(EXPONENT_MAX) as usize;
            }
            _ => {}
        }
    }
    bytes
}

fn escaped_bytes(text: &[u8]) -> usize {
    let width = |byte: &u8| match byte {
        // COPY doubles the backslash of each escape.
        b'"' | b'\n' | b'\r' | b'\t' => 3,
        b'\\' => 4,
        ..b' ' => 7,
        _ => 1,
    };
    work::read(text.len());
    text.iter().map(width).sum()
}
