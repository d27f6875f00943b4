//! Derives the writes of keys from the changes of rows.

use std::num::NonZeroU32;

use bytes::Bytes;
use quorate_range_txn::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_sql_resources::{Reservation, Share, row_size};
use quorate_sql_schema::{Index, IndexState, Row, RowChange, Table};
use quorate_sql_types::{LargeRef, Oid, Result, SqlError, SqlState, Value, work};

use super::Removal;
use super::indexer::{Entries, Indexer, is_about_row};
use crate::format::keys::Shelf;
use crate::format::large::{self, INLINE_BYTES_MAX, Naming};
use crate::format::row::{Handle, Header, RowId, encode_entry, encode_row};
use crate::format::{keys, record};

/// Edits are written once they take this much memory. One row can have many entries.
const EDITS_BYTES_MAX: usize = 4 << 20;

/// In the order of the rows, which decides whether a key is free when another row wants it.
pub(super) struct Edits<'a> {
    table: &'a Table,
    indexers: &'a [Indexer<'a>],
    pub(super) list: Vec<Edit<'a>>,
    /// Deferrable keys and claims that become free. A check of such a key must wait for this transaction.
    pub(super) freed: Vec<Bytes>,
    /// The events of the last row for exclusion constraints, each with the constraint's OID.
    pub(super) exclusive: Vec<(Oid, Row)>,
    /// The transaction's number or its placeholder, for the rows' `xmin`.
    pub(super) writer: Option<NonZeroU32>,
    share: Share,
    memory: Reservation,
}

pub(super) struct Edit<'a> {
    pub(super) key: Bytes,
    /// `None` deletes the key.
    pub(super) value: Option<Bytes>,
    pub(super) need: Need<'a>,
    /// Whether the build of an index may have written the key after the transaction's snapshot.
    pub(super) is_in_new_index: bool,
}

/// What must happen before a write.
pub(super) enum Need<'a> {
    /// Nothing: the lock of the row covers the key, or no other transaction knows the row.
    Nothing,
    /// The strongest lock. A unique key becomes free, and a transaction that wants it must wait.
    Lock,
    /// The same, and the entry must belong to this row. In an index that lacks rows, a duplicate of
    /// the row may have it.
    Ownership(RowId),
    /// The key must be free, because a row takes these values in this index.
    Vacancy(&'a Index, Row),
}

impl<'a> Edits<'a> {
    pub(super) fn new(table: &'a Table, indexers: &'a [Indexer<'a>], share: &Share) -> Self {
        let (list, freed, exclusive, memory) = Default::default();
        Self { table, indexers, list, freed, exclusive, writer: None, share: share.clone(), memory }
    }

    /// Takes the next of the rows, unless it is time to write.
    pub(super) fn admit<'r, T>(&self, rows: &mut &'r [T]) -> Option<&'r T> {
        let is_full =
            self.memory.bytes() >= EDITS_BYTES_MAX || self.memory.should_shrink(&self.share);
        if is_full { None } else { rows.split_off_first() }
    }

    /// Returns the key of the row.
    pub(super) fn insert(&mut self, id: RowId, row: &[Value], naming: Naming<'_>) -> Result<Bytes> {
        let key = keys::row(self.table, id, row);
        let stored = self.encode(Header::new(id).by(self.writer), row, Vec::new(), naming)?;
        self.put_row(key.clone(), stored, self.row_vacancy(row))?;
        self.index(id, row, &key).map(|()| key)
    }

    /// Adds only the entries of a row.
    pub(super) fn index(&mut self, id: RowId, row: &[Value], key: &[u8]) -> Result<()> {
        self.indexers.iter().try_for_each(|indexer| {
            self.add_entries(indexer.index, id, row, new_entries(indexer, row, key)?)
        })
    }

    pub(super) fn delete(&mut self, row: &[Value], removal: Removal) -> Result<()> {
        let Handle { header, key, .. } = Handle::of_row(self.table, row)?;
        for indexer in self.indexers {
            self.remove_entries(indexer.index, header.id, old_entries(indexer, row, &key)?);
        }
        for value in large::references_of(self.table, row)? {
            self.remove_pieces(value);
        }
        if header.has_moved {
            self.push(keys::forward(self.table, header.id), None, Need::Nothing);
        }
        if removal == Removal::Move {
            self.push(
                keys::departure(self.table, header.id),
                Some(record::encode(&())),
                Need::Nothing,
            );
        }
        self.push(key, None, Need::Lock);
        Ok(())
    }

    /// Returns the new key of the row.
    pub(super) fn update(
        &mut self,
        change @ RowChange { old, new }: &RowChange,
        revision_seed: u64,
        naming: Naming<'_>,
    ) -> Result<Bytes> {
        let table = self.table;
        let handle = Handle::of_row(table, old)?;
        let mut header = handle.header.revised(revision_seed).by(self.writer);
        let old_key = handle.key;
        let differs = |index: &Index| !index.has_same_key(old, new);
        let mut key = old_key.clone();
        let mut need = Need::Nothing;
        if table.primary_key().is_some_and(differs) {
            (key, need) = (keys::row(table, header.id, new), self.row_vacancy(new));
            header.has_moved = true;
            self.push(old_key.clone(), None, Need::Lock);
            self.push(keys::forward(table, header.id), Some(record::encode(&key)), Need::Nothing);
        } else if table.secondary_indexes().iter().any(|index| index.is_key() && differs(index)) {
            need = Need::Lock;
        }
        let mut kept = large::references_of(table, old)?;
        for value in kept.extract_if(.., |value| !large::is_kept(table, change, *value)) {
            self.remove_pieces(value);
        }
        let stored = self.encode(header, new, kept, naming)?;
        self.put_row(key.clone(), stored, need)?;

        let is_same = |position: usize| old[position].is_identical(&new[position]);
        for indexer in self.indexers.iter().filter(|indexer| !indexer.inputs().all(is_same)) {
            let index = indexer.index;
            let mut before = old_entries(indexer, old, &old_key)?;
            let mut after = new_entries(indexer, new, &key)?;
            // An index that may lack the old entries gets all new ones.
            if !index.may_lack_rows() {
                let kept = Vec::from_iter(
                    after.keys.extract_if(.., |key| before.keys.binary_search(key).is_ok()),
                );
                before.keys.retain(|key| kept.binary_search(key).is_err());
                if !kept.is_empty()
                    && indexer
                        .inputs()
                        .any(|position| table.covers(index, position) && !is_same(position))
                {
                    self.add_entries(
                        index,
                        header.id,
                        new,
                        Entries { keys: kept, ..Entries::default() },
                    )?;
                }
            }
            self.remove_entries(index, header.id, before);
            self.add_entries(index, header.id, new, after)?;
        }
        Ok(key)
    }

    fn add_entries(
        &mut self,
        index: &'a Index,
        id: RowId,
        row: &[Value],
        entries: Entries,
    ) -> Result<()> {
        if let (Some(exclusive), Some(constraint)) = (entries.exclusive, index.constraint) {
            self.exclusive.push((constraint, exclusive.event_row));
        }
        let mut unique = entries.unique.filter(|_| index.is_unique());
        for key in entries.keys {
            check_key(index, &key)?;
            let need = unique.take().map_or(Need::Nothing, |values| Need::Vacancy(index, values));
            let value = Some(encode_entry(self.table, index, id, row));
            self.push_edit(Edit { key, value, need, is_in_new_index: !index.is_readable });
        }
        Ok(())
    }

    fn remove_entries(&mut self, index: &Index, id: RowId, entries: Entries) {
        let Entries { keys, unique, exclusive } = entries;
        if let Some(exclusive) = exclusive {
            self.freed.extend(exclusive.claims);
        }
        for key in keys {
            let need = match &unique {
                None => Need::Nothing,
                Some(values) if index.deferral.is_deferrable() => {
                    self.freed.extend(keys::guards(self.table, index, values));
                    Need::Nothing
                }
                Some(_) if !index.may_lack_rows() => Need::Lock,
                Some(_) => Need::Ownership(id),
            };
            self.push_edit(Edit { key, value: None, need, is_in_new_index: !index.is_readable });
        }
    }

    fn row_vacancy(&self, row: &[Value]) -> Need<'a> {
        let vacancy = |index| Need::Vacancy(index, keys::values(index, row).cloned().collect());
        self.table.primary_key().map_or(Need::Nothing, vacancy)
    }

    /// Returns the stored row, and adds the pieces of its new large values. The row's lock covers them.
    fn encode(
        &mut self,
        header: Header,
        row: &[Value],
        mut references: Vec<LargeRef>,
        naming: Naming<'_>,
    ) -> Result<Bytes> {
        let is_read = |value: &Value| value.as_unread().is_none();
        if references.is_empty() && row_size(row) <= INLINE_BYTES_MAX && row.iter().all(is_read) {
            return Ok(encode_row(self.table, header, row));
        }
        for value in large::take_out(self.table, row, &references, naming)? {
            let keys = Shelf::Rows(self.table.storage).keys(value.reference);
            for (key, piece) in keys.into_iter().zip(value.pieces()) {
                self.push(key, Some(piece), Need::Nothing);
            }
            references.push(value.reference);
        }
        large::encode_referring(self.table, header, row, &references)
    }

    fn remove_pieces(&mut self, value: LargeRef) {
        for key in Shelf::Rows(self.table.storage).keys(value) {
            self.push(key, None, Need::Nothing);
        }
    }

    fn put_row(&mut self, key: Bytes, value: Bytes, need: Need<'a>) -> Result<()> {
        self.table.primary_key().map_or(Ok(()), |index| check_key(index, &key))?;
        if value.len() > VALUE_BYTES_MAX {
            let size = value.len();
            let name = &self.table.name;
            let message = format!(
                "row is too big for table \"{name}\": size {size}, maximum size {VALUE_BYTES_MAX}"
            );
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_table(name)
                .with_hint("The primary key, and all values below 1 KiB, must fit into the row."));
        }
        self.push(key, Some(value), need);
        Ok(())
    }

    fn push(&mut self, key: Bytes, value: Option<Bytes>, need: Need<'a>) {
        self.push_edit(Edit { key, value, need, is_in_new_index: false });
    }

    fn push_edit(&mut self, edit: Edit<'a>) {
        let bytes = size_of_val(&edit) + edit.key.len() + edit.value.as_ref().map_or(0, Bytes::len);
        work::read(bytes);
        self.memory.record(self.memory.bytes() + bytes, &self.share);
        self.list.push(edit);
    }
}

fn new_entries(indexer: &Indexer<'_>, row: &[Value], key: &[u8]) -> Result<Entries> {
    match indexer.index.state {
        IndexState::DeleteOnly => Ok(Entries::default()),
        _ => indexer.entries(row, key),
    }
}

/// A row that an index has left out has no entry there, and can still be changed.
fn old_entries(indexer: &Indexer<'_>, row: &[Value], key: &[u8]) -> Result<Entries> {
    let entries = indexer.entries(row, key);
    if !indexer.index.may_lack_rows() {
        return entries;
    }
    let is_left_out = |error: &SqlError| !indexer.index.is_ready() || is_about_row(error);
    let mut entries = match entries {
        Err(error) if is_left_out(&error) => Entries::default(),
        entries => entries?,
    };
    entries.keys.retain(|key| key.len() <= KEY_BYTES_MAX);
    Ok(entries)
}

pub(super) fn check_key(index: &Index, key: &[u8]) -> Result<()> {
    let size = key.len();
    let name = &index.name;
    if size <= KEY_BYTES_MAX {
        return Ok(());
    }
    let message =
        format!("index row size {size} exceeds maximum {KEY_BYTES_MAX} for index \"{name}\"");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_constraint(name))
}
