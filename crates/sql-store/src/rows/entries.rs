//! Leads from the entries of a B-tree or a hash index to the keys and handles of their rows.

use bytes::Bytes;
use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn as txn;
use quorate_sql_schema::{Row, RowPage, Table, ValidFrom};
use quorate_sql_types::{Oid, Result, Value};

use crate::format::keys;
use crate::format::row::{Handle, Header, Projection};

/// The span of each entry's row. They share one allocation.
pub(super) fn rows_of_entries(
    table: &Table,
    projection: &Projection,
    entries: &[txn::Row],
) -> Result<impl Iterator<Item = Span>> {
    let mut row = Row::new();
    let mut bytes = Vec::new();
    let mut places = Vec::with_capacity(entries.len());
    for entry in entries {
        let start = bytes.len();
        let header = projection.read(&entry.value, &mut row)?;
        keys::put_row(table, header.id, &row, &mut bytes);
        places.push(start..bytes.len());
        // The key with this byte is the next possible one.
        bytes.push(0);
    }
    let bytes = Bytes::from(bytes);
    Ok(places
        .into_iter()
        .map(move |key| Span { end: bytes.slice(key.start..=key.end), start: bytes.slice(key) }))
}

/// Turns the handle of each entry into that of its row.
pub(super) fn with_row_handles(table: &Table, index: Oid, entries: RowPage) -> Result<RowPage> {
    let mut rows = entries.into_rows();
    for row in &mut rows {
        let Handle { header, read_at, .. } = Handle::of_row(table, row)?;
        row[table.columns.len()] = row_handle(table, index, header, read_at, row);
    }
    Ok(RowPage::of_rows(rows))
}

/// The handle of the row whose entry has this header, version and values.
pub(super) fn row_handle(
    table: &Table,
    index: Oid,
    header: Header,
    version: Timestamp,
    values: &[Value],
) -> Value {
    // A loaded entry has no commit, but its row existed when the index became valid.
    let valid_from = || table.indexes.iter().find(|own| own.oid == index).map(|own| own.valid_from);
    let read_at = match (version == txn::LOADED).then(valid_from).flatten() {
        Some(ValidFrom::Timestamp(built)) => Timestamp(built),
        _ => version,
    };
    Handle { header, read_at, key: keys::row(table, header.id, values) }.to_value()
}
