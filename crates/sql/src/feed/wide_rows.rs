//! Chooses the values of a change that its row of the feed has room for.
//!
//! That row holds both versions as JSON, and is copied on its way to the client. A table's row can be far
//! larger than that permits. It must not stop the feed, so its largest values give way to placeholders.

use quorate_sql_feed::{Side, SpilledValues};
use quorate_sql_resources::Share;
use quorate_sql_schema::Row;
use quorate_sql_types::{ByteaOutput, FormatSettings, Result, Value, codec, work};

/// How often the JSON of a change must fit into the most that a session can hold. It exists as a value, as
/// text, and in the buffers of the result and the connection. Each of those can double as it grows.
const COPIES_MAX: usize = 8;

/// What remains for the spilled values of one change.
pub(super) struct Room<'a> {
    spilled: &'a SpilledValues,
    bytes: usize,
}

impl<'a> Room<'a> {
    pub(super) fn new(spilled: &'a SpilledValues, share: &Share) -> Self {
        Self { spilled, bytes: share.bytes_max() / COPIES_MAX }
    }

    /// The row with the values that a filter tests, whatever their size.
    pub(super) fn with_tested(
        &self,
        side: Side,
        row: &Row,
        is_tested: impl Fn(usize) -> bool,
    ) -> Result<Row> {
        let mut row = row.clone();
        for position in (0..row.len()).filter(|position| is_tested(*position)) {
            if let Some(value) = self.spilled.read(side, position)? {
                row[position] = value;
            }
        }
        Ok(row)
    }

    /// Reads values into the row while they fit, the smallest first. The others stay unread.
    pub(super) fn fill(
        &mut self,
        side: Side,
        row: &mut Row,
        format: &FormatSettings,
    ) -> Result<()> {
        let size = |(position, value): (usize, &Value)| Some((value.as_unread()?.bytes, position));
        let mut unread = Vec::from_iter(row.iter().enumerate().filter_map(size));
        unread.sort_unstable();
        for (stored_bytes, position) in unread {
            if stored_bytes as usize > self.bytes {
                break;
            }
            if let Some(value) = self.spilled.read(side, position)?
                && let Some(rest) = self.bytes.checked_sub(json_bytes(&value, format))
            {
                (row[position], self.bytes) = (value, rest);
            }
        }
        Ok(())
    }
}

/// About the size of a value as JSON, in memory or as text.
fn json_bytes(value: &Value, format: &FormatSettings) -> usize {
    let sum = |parts: &[Value]| parts.iter().map(|part| json_bytes(part, format)).sum();
    let printed_bytes = match value {
        Value::Text(text) => escaped_bytes(text.as_bytes()),
        Value::Bytea(bytes) if format.bytea_output == ByteaOutput::Hex => 2 * bytes.len(),
        Value::Bytea(bytes) => 7 * bytes.len(),
        Value::Array(array) => sum(array.elements()),
        Value::Record(record) => sum(&record.values),
        // The stored form of a document contains its strings.
        other => {
            let mut stored = Vec::new();
            codec::encode(other, &mut stored);
            escaped_bytes(&stored)
        }
    };
    printed_bytes.max(value.memory_size())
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
