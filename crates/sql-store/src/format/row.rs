//! The values of rows and index entries.
//!
//! Each is a [`Header`], followed by values.
//!
//! A row has one value for each column ID that its table had at the time, with NULL for dropped
//! columns. An entry has the columns that its index covers. Both repeat the columns of their key,
//! because keys lose details such as the scale of a number.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_range_placement::Timestamp;
use quorate_sql_schema::{ColumnId, Index, IndexMethod, Row, Table};
pub(crate) use quorate_sql_schema::{RowHeader as Header, RowId};
use quorate_sql_types::{LargeRef, Result, SqlError, Value, codec};
use serde::{Deserialize, Serialize};

use super::large;

/// Large values that have been read.
pub(crate) type LargeValues = BTreeMap<LargeRef, Value>;

pub(crate) fn encode_row(table: &Table, header: Header, row: &[Value]) -> Bytes {
    let mut bytes = header.begin();
    let mut next_id = 1;
    for (column, value) in table.columns.iter().zip(row) {
        (next_id..column.id).for_each(|_| codec::encode(&Value::Null, &mut bytes));
        codec::encode(value, &mut bytes);
        next_id = column.id + 1;
    }
    bytes.into_boxed_slice().into()
}

pub(crate) fn encode_entry(table: &Table, index: &Index, id: RowId, row: &[Value]) -> Bytes {
    let mut bytes = Header::new(id).begin();
    // Scans of the other methods take the key of the row from that of the entry.
    if matches!(index.method, IndexMethod::Btree | IndexMethod::Hash) {
        covered(table, index).for_each(|position| codec::encode(&row[position], &mut bytes));
    }
    bytes.into_boxed_slice().into()
}

/// Replaces each value of a row or an entry, except the large ones. The copy has no writer, whose
/// number may come from the counter of another cluster.
pub(crate) fn convert_values(stored: &[u8], convert: &dyn Fn(&Value) -> Value) -> Result<Bytes> {
    let mut input = stored;
    let references = large::take_references(&mut input)?;
    let mut bytes = Header::take(&mut input)?.by(None).begin();
    while !input.is_empty() {
        codec::encode(&convert(&codec::decode(&mut input)?), &mut bytes);
    }
    Ok(large::with_references(&references, bytes.into()))
}

/// The highest column ID that a row has a value for. It stops at a damaged value.
pub(crate) fn last_column(mut stored: &[u8]) -> Result<ColumnId> {
    Header::take(&mut stored)?;
    let values = std::iter::from_fn(|| codec::skip(&mut stored).ok());
    ColumnId::try_from(values.count()).map_err(|_| SqlError::corrupt("row"))
}

/// The positions of the columns in an entry.
fn covered(table: &Table, index: &Index) -> impl Iterator<Item = usize> {
    (0..table.columns.len()).filter(|position| table.covers(index, *position))
}

/// Reads some columns of rows or entries. It needs no catalog, so it can travel to a range.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Projection {
    width: u16,
    /// Ascending by both places.
    fields: Vec<Field>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Field {
    /// Its place among the stored values.
    stored: u16,
    position: u16,
    missing: Value,
}

impl Field {
    /// The input must begin at its value. An older row ends before that.
    #[inline(always)]
    fn read(&self, input: &mut &[u8], row: &mut [Value]) -> Result<()> {
        let place = row.get_mut(usize::from(self.position));
        let place = place.ok_or_else(|| SqlError::internal("a projection exceeds its row"))?;
        if input.is_empty() {
            place.clone_from(&self.missing);
            return Ok(());
        }
        codec::decode_into(input, place)
    }
}

/// A stored row, with the room for its values.
pub(crate) struct BlockRow<'a> {
    stored: &'a [u8],
    /// What follows the last value that was read.
    rest: &'a [u8],
    pub(crate) values: &'a mut [Value],
}

impl<'a> BlockRow<'a> {
    pub(crate) fn new(stored: &'a [u8], values: &'a mut [Value]) -> Self {
        Self { stored, rest: stored, values }
    }
}

impl Projection {
    pub(crate) fn whole(table: &Table) -> Self {
        Self::of_rows(table, 0..table.columns.len())
    }

    pub(crate) fn of_rows(table: &Table, positions: impl IntoIterator<Item = usize>) -> Self {
        let mut fields = Vec::from_iter(positions.into_iter().map(|position| {
            let column = &table.columns[position];
            let stored = column.id as u16 - 1;
            let position = position as u16;
            Field { stored, position, missing: column.missing.clone() }
        }));
        fields.sort_by_key(|field| field.position);
        fields.dedup_by_key(|field| field.position);
        Self { width: table.columns.len() as u16, fields }
    }

    pub(crate) fn of_entries(table: &Table, index: &Index) -> Self {
        let field =
            |(position, stored)| Field { stored, position: position as u16, missing: Value::Null };
        let fields = covered(table, index).zip(0..).map(field).collect();
        Self { width: table.columns.len() as u16, fields }
    }

    /// The same for only the positions that pass the test.
    pub(crate) fn only(&self, is_wanted: impl Fn(usize) -> bool) -> Self {
        let fields = self.fields.iter().filter(|field| is_wanted(field.position.into()));
        Self { width: self.width, fields: fields.cloned().collect() }
    }

    pub(crate) fn width(&self) -> usize {
        self.width.into()
    }

    pub(crate) fn positions(&self) -> impl ExactSizeIterator<Item = usize> {
        self.fields.iter().map(|field| field.position.into())
    }

    /// Whether it leaves out at least half of the columns.
    pub(crate) fn is_narrow(&self) -> bool {
        2 * self.fields.len() <= usize::from(self.width)
    }

    /// Encodes a row as [`encode_row`] does, with NULL for unread values. The projection must be whole.
    pub(crate) fn write(&self, header: Header, row: &[Value]) -> Bytes {
        let mut bytes = header.begin();
        let mut next = 0;
        for (field, value) in self.fields.iter().zip(row) {
            (next..field.stored).for_each(|_| codec::encode(&Value::Null, &mut bytes));
            codec::encode(
                if value.as_unread().is_some() { &Value::Null } else { value },
                &mut bytes,
            );
            next = field.stored.saturating_add(1);
        }
        bytes.into_boxed_slice().into()
    }

    fn position_of(&self, value: LargeRef) -> Option<usize> {
        let found = self.fields.binary_search_by_key(&value.place, |field| field.stored);
        found.ok().map(|place| self.fields[place].position.into())
    }

    /// The large values that this projection needs of a row.
    pub(crate) fn references(&self, stored: &[u8]) -> Result<Vec<LargeRef>> {
        let mut references = large::references(stored)?;
        references.retain(|value| self.position_of(*value).is_some());
        Ok(references)
    }

    /// Whether there are any. Damage shows when the row is read.
    #[inline]
    pub(crate) fn needs_pieces(&self, stored: &[u8]) -> bool {
        large::has_references(stored) && self.references(stored).is_ok_and(|all| !all.is_empty())
    }

    /// Fills an empty row, or reuses the last row of this projection. Leaves room for a handle.
    /// Fails if it [needs pieces](Self::needs_pieces).
    #[inline]
    pub(crate) fn read(&self, stored: &[u8], row: &mut Row) -> Result<Header> {
        self.read_with(stored, row, &|_| None)
    }

    /// The same, but leaves large values [unread](Value::Unread).
    #[inline]
    pub(crate) fn read_lazily(&self, stored: &[u8], row: &mut Row) -> Result<Header> {
        self.read_with(stored, row, &|value| Some(Value::Unread(value)))
    }

    /// The same, and fails unless `find` has each large value.
    #[inline]
    pub(crate) fn read_with(
        &self,
        stored: &[u8],
        row: &mut Row,
        find: &dyn Fn(LargeRef) -> Option<Value>,
    ) -> Result<Header> {
        let header = self.read_inline(stored, row)?;
        if large::has_references(stored) {
            self.fill_in(stored, row, find)?;
        }
        Ok(header)
    }

    #[cold]
    fn fill_in(
        &self,
        stored: &[u8],
        row: &mut Row,
        find: &dyn Fn(LargeRef) -> Option<Value>,
    ) -> Result<()> {
        for value in large::references(stored)? {
            if let Some(position) = self.position_of(value) {
                row[position] = find(value).ok_or_else(LargeRef::misused)?;
            }
        }
        Ok(())
    }

    /// Fills in its columns of rows that have no large values, one column after the other.
    pub(crate) fn read_columns(&self, rows: &mut [BlockRow<'_>]) -> Result<()> {
        if self.fields.is_empty() {
            return Ok(());
        }
        for row in rows.iter_mut() {
            row.rest = Header::skip(row.stored)?;
        }
        let mut next = 0;
        for field in &self.fields {
            let skipped = usize::from(field.stored.saturating_sub(next));
            for BlockRow { rest, values, .. } in rows.iter_mut() {
                if skipped > 0 {
                    *rest = codec::skip_up_to(skipped, rest)?;
                }
                field.read(rest, values)?;
            }
            next = field.stored.saturating_add(1);
        }
        Ok(())
    }

    fn read_inline(&self, stored: &[u8], row: &mut Row) -> Result<Header> {
        let mut input = stored;
        let header = Header::take(&mut input)?;
        if row.is_empty() {
            row.reserve(usize::from(self.width) + 1);
            row.resize_with(self.width.into(), || Value::Null);
        }
        let mut next = 0;
        for field in &self.fields {
            if next < field.stored {
                input = codec::skip_up_to((field.stored - next).into(), input)?;
            }
            field.read(&mut input, row)?;
            next = field.stored.saturating_add(1);
        }
        Ok(header)
    }
}

/// What the executor carries from the read of a row to its lock, and from there to its change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Handle {
    pub(crate) header: Header,
    /// The reader has seen the row's versions up to here.
    pub(crate) read_at: Timestamp,
    pub(crate) key: Bytes,
}

impl Handle {
    pub(crate) fn to_value(&self) -> Value {
        self.encode().into()
    }

    /// For a locked row. Its change must know all its large values, also those of dropped columns.
    pub(crate) fn to_locked_value(&self, stored: &[u8]) -> Result<Value> {
        if !large::has_references(stored) {
            return Ok(self.to_value());
        }
        Ok(Value::from(
            &large::with_references(&large::references(stored)?, self.encode().into())[..],
        ))
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = self.header.begin();
        codec::put_varint(&mut bytes, self.read_at.0);
        bytes.extend_from_slice(&self.key);
        bytes
    }

    pub(crate) fn of_value(value: &Value) -> Result<Self> {
        let Value::Bytea(bytes) = value else {
            return Err(SqlError::internal("a row has no handle"));
        };
        let mut input = &bytes[..];
        let header = Header::take(&mut input)?;
        let read_at = Timestamp(codec::take_varint(&mut input)?);
        Ok(Self { header, read_at, key: Bytes::copy_from_slice(input) })
    }

    pub(crate) fn of_row(table: &Table, row: &[Value]) -> Result<Self> {
        Self::of_value(row.get(table.columns.len()).unwrap_or(&Value::Null))
    }
}
