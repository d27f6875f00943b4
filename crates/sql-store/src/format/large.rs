//! Rows with large values.
//!
//! ```text
//! 3   varint(length)   references   header   values
//! ```
//!
//! A reference has four varints: the value's place, epoch, number and size. The row has NULL at that
//! place. The pieces are the value's ordinary stored form, cut at fixed distances.

use std::cmp::Reverse;

use bytes::Bytes;
use quorate_sql_schema::{Column, RowChange, Table};
use quorate_sql_types::{
    LargeRef, Result, SqlError, SqlState, VALUE_BYTES_MAX, Value, codec, work,
};

use super::row::{Header, RowId, encode_row};

/// Every piece but the last has this size. It is a part of the format.
pub(crate) const PIECE_BYTES: usize = quorate_range_mvcc::PIECE_BYTES;
/// A larger row gives up values. Below it, the further requests would cost more than they save.
pub(crate) const INLINE_BYTES_MAX: usize = 32 << 10;
/// A smaller value stays. Even 1,600 of them fit into one key.
const LARGE_BYTES_MIN: usize = 1 << 10;
/// Leaves room for the tag and the length.
const STORED_BYTES_MAX: usize = VALUE_BYTES_MAX + 16;

/// Draws the name of a new large value. `None` keeps the value in its row.
pub(crate) type Naming<'a> = &'a dyn Fn() -> Option<RowId>;

/// Takes a stored row, or a handle.
#[inline]
pub(crate) fn has_references(stored: &[u8]) -> bool {
    stored.first() == Some(&Header::WITH_REFERENCES)
}

/// Reads the references, if there are any, and advances the input to the header.
pub(crate) fn take_references(input: &mut &[u8]) -> Result<Vec<LargeRef>> {
    let mut references = Vec::new();
    if !has_references(input) {
        return Ok(references);
    }
    let damaged = || SqlError::corrupt("reference to a large value");
    *input = &input[1..];
    let length = codec::take_varint(input)? as usize;
    let mut list = input.split_off(..length).ok_or_else(damaged)?;
    while !list.is_empty() {
        let mut next = || codec::take_varint(&mut list);
        let place = next()?;
        let epoch = next()?;
        let number = next()?;
        let bytes = next()?;
        if place > u16::MAX.into() || bytes > STORED_BYTES_MAX as u64 {
            return Err(damaged());
        }
        references.push(LargeRef { epoch, number, bytes: bytes as u32, place: place as u16 });
    }
    Ok(references)
}

pub(crate) fn references(mut stored: &[u8]) -> Result<Vec<LargeRef>> {
    take_references(&mut stored)
}

/// The large values of a locked row, whether they have been read or not.
#[inline]
pub(crate) fn references_of(table: &Table, row: &[Value]) -> Result<Vec<LargeRef>> {
    match row.get(table.columns.len()) {
        Some(Value::Bytea(handle)) if has_references(handle) => references(handle),
        _ => Ok(Vec::new()),
    }
}

/// Puts references in front of a row or handle that has none.
pub(crate) fn with_references(references: &[LargeRef], plain: Bytes) -> Bytes {
    if references.is_empty() {
        return plain;
    }
    let mut list = Vec::new();
    let mut start = vec![Header::WITH_REFERENCES];
    for &LargeRef { epoch, number, bytes, place } in references {
        for part in [place.into(), epoch, number, bytes.into()] {
            codec::put_varint(&mut list, part);
        }
    }
    codec::put_varint(&mut start, list.len() as u64);
    [&start[..], &list, &plain].concat().into()
}

fn place_of(column: &Column) -> u16 {
    column.id as u16 - 1
}

/// `None` if the column has been dropped.
pub(crate) fn position_of(table: &Table, value: LargeRef) -> Option<usize> {
    table.columns.binary_search_by_key(&value.place, place_of).ok()
}

/// Whether the new row keeps this large value of the old one.
pub(crate) fn is_kept(table: &Table, RowChange { old, new }: &RowChange, value: LargeRef) -> bool {
    position_of(table, value).is_some_and(|position| old[position].is_identical(&new[position]))
}

/// Encodes a row whose large values have pieces already.
pub(crate) fn encode_referring(
    table: &Table,
    header: Header,
    row: &[Value],
    references: &[LargeRef],
) -> Result<Bytes> {
    let mut inline = row.to_vec();
    for position in references.iter().filter_map(|value| position_of(table, *value)) {
        inline[position] = Value::Null;
    }
    if inline.iter().any(|value| value.as_unread().is_some()) {
        return Err(LargeRef::misused());
    }
    Ok(with_references(references, encode_row(table, header, &inline)))
}

/// A large value whose pieces are still to be written.
pub(crate) struct NewValue {
    pub(crate) reference: LargeRef,
    pub(crate) stored: Bytes,
}

impl NewValue {
    pub(crate) fn pieces(&self) -> impl Iterator<Item = Bytes> {
        /// A transaction's buffer can keep this much for long, and a slice would keep the whole value.
        const COPIED_BYTES: usize = 4 << 20;
        let first_copied = self.stored.len().saturating_sub(COPIED_BYTES) / PIECE_BYTES;
        self.stored.chunks(PIECE_BYTES).enumerate().map(move |(index, piece)| {
            if index < first_copied {
                self.stored.slice_ref(piece)
            } else {
                Bytes::copy_from_slice(piece)
            }
        })
    }
}

pub(crate) fn encode_value(table: &Table, position: usize, value: &Value) -> Result<Bytes> {
    if value.as_unread().is_some() {
        return Err(LargeRef::misused());
    }
    let mut stored = Vec::new();
    work::allocate(value.memory_size());
    codec::encode(value, &mut stored);
    if stored.len() <= STORED_BYTES_MAX {
        return Ok(stored.into());
    }
    let size = stored.len();
    let name = &table.columns[position].name;
    let message = format!(
        "value is too big for column \"{name}\": size {size}, maximum size {VALUE_BYTES_MAX}"
    );
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .with_table(&table.name)
        .with_column(name))
}

/// Takes the largest values out of a row, until the rest is small. `kept` have left it before.
pub(crate) fn take_out(
    table: &Table,
    row: &[Value],
    kept: &[LargeRef],
    naming: Naming<'_>,
) -> Result<Vec<NewValue>> {
    let mut inline_bytes = 0;
    let mut candidates = Vec::new();
    for (position, (column, value)) in table.columns.iter().zip(row).enumerate() {
        if kept.iter().any(|reference| reference.place == place_of(column)) {
            continue;
        }
        let stored = encode_value(table, position, value)?;
        inline_bytes += stored.len();
        // Every index needs the primary key.
        let is_key = table.primary_key().is_some_and(|key| key.has_key_column(position));
        if stored.len() >= LARGE_BYTES_MIN && !is_key {
            candidates.push((place_of(column), stored));
        }
    }
    candidates.sort_by_key(|(_, stored)| Reverse(stored.len()));
    let mut values = Vec::new();
    for (place, stored) in candidates {
        if inline_bytes <= INLINE_BYTES_MAX {
            break;
        }
        let Some(RowId { epoch, number }) = naming() else { break };
        inline_bytes -= stored.len();
        let reference = LargeRef { epoch, number, bytes: stored.len() as u32, place };
        values.push(NewValue { reference, stored });
    }
    Ok(values)
}
