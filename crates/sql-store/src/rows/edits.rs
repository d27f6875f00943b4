//! Derives the writes of keys from the changes of rows.

use bytes::Bytes;
use quorate_range_txn::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_sql_schema::{Index, RowChange, Table};
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use crate::format::row::{Handle, Header, RowId, covered, encode_entry, encode_row};
use crate::format::{keys, record};

/// In the order of the rows, which decides whether a key is free when another row wants it.
pub(super) struct Edits<'a> {
    pub(super) table: &'a Table,
    pub(super) list: Vec<Edit<'a>>,
}

pub(super) struct Edit<'a> {
    pub(super) key: Bytes,
    /// `None` deletes the key.
    pub(super) value: Option<Bytes>,
    pub(super) need: Need<'a>,
}

/// What must happen before a write.
#[derive(Clone, Copy)]
pub(super) enum Need<'a> {
    /// Nothing: the lock of the row covers the key, or no other transaction knows the row.
    Nothing,
    /// The strongest lock. A unique key becomes free, and a transaction that wants it must wait.
    Lock,
    /// The key must be free, because this row takes it in this index.
    Vacancy(&'a Index, &'a [Value]),
}

impl<'a> Edits<'a> {
    pub(super) fn new(table: &'a Table, rows: usize) -> Self {
        Self { table, list: Vec::with_capacity(rows) }
    }

    pub(super) fn insert(&mut self, id: RowId, row: &'a [Value]) -> Result<()> {
        let key = keys::row(self.table, id, row);
        self.put_row(key.clone(), Header { id, has_moved: false }, row, self.row_vacancy(row))?;
        self.table.secondary_indexes().iter().try_for_each(|it| self.add_entry(it, id, row, &key))
    }

    pub(super) fn delete(&mut self, row: &[Value]) -> Result<()> {
        let Handle { header, key, .. } = Handle::of_row(self.table, row)?;
        self.table.secondary_indexes().iter().for_each(|index| self.remove_entry(index, row, &key));
        if header.has_moved {
            self.push(keys::forward(self.table, header.id), None, Need::Nothing);
        }
        self.push(key, None, Need::Lock);
        Ok(())
    }

    pub(super) fn update(&mut self, RowChange { old, new }: &'a RowChange) -> Result<()> {
        let table = self.table;
        let Handle { mut header, key: old_key, .. } = Handle::of_row(table, old)?;
        let differs = |index: &Index| keys::values(index, old).ne(keys::values(index, new));
        let (mut key, mut need) = (old_key.clone(), Need::Nothing);
        if table.primary_key().is_some_and(differs) {
            (key, need) = (keys::row(table, header.id, new), self.row_vacancy(new));
            header.has_moved = true;
            self.push(old_key.clone(), None, Need::Lock);
            self.push(keys::forward(table, header.id), Some(record::encode(&key)), Need::Nothing);
        } else if table.secondary_indexes().iter().any(|index| index.is_unique() && differs(index))
        {
            need = Need::Lock;
        }
        self.put_row(key.clone(), header, new, need)?;

        for index in table.secondary_indexes() {
            if covered(table, index).all(|position| old[position].is_identical(&new[position])) {
                continue;
            }
            let entry_key = keys::entry(index, new, &key);
            if entry_key == keys::entry(index, old, &old_key) {
                self.push(
                    entry_key,
                    Some(encode_entry(table, index, header.id, new)),
                    Need::Nothing,
                );
            } else {
                self.remove_entry(index, old, &old_key);
                self.add_entry(index, header.id, new, &key)?;
            }
        }
        Ok(())
    }

    pub(super) fn add_entry(
        &mut self,
        index: &'a Index,
        id: RowId,
        row: &'a [Value],
        row_key: &[u8],
    ) -> Result<()> {
        let key = keys::entry(index, row, row_key);
        check_key(index, &key)?;
        let is_unique = keys::is_unique(index, keys::values(index, row));
        let need = if is_unique { Need::Vacancy(index, row) } else { Need::Nothing };
        self.push(key, Some(encode_entry(self.table, index, id, row)), need);
        Ok(())
    }

    fn remove_entry(&mut self, index: &Index, row: &[Value], row_key: &[u8]) {
        let is_unique = keys::is_unique(index, keys::values(index, row));
        let need = if is_unique { Need::Lock } else { Need::Nothing };
        self.push(keys::entry(index, row, row_key), None, need);
    }

    fn row_vacancy(&self, row: &'a [Value]) -> Need<'a> {
        self.table.primary_key().map_or(Need::Nothing, |index| Need::Vacancy(index, row))
    }

    fn put_row(&mut self, key: Bytes, header: Header, row: &[Value], need: Need<'a>) -> Result<()> {
        self.table.primary_key().map_or(Ok(()), |index| check_key(index, &key))?;
        let value = encode_row(self.table, header, row);
        if value.len() > VALUE_BYTES_MAX {
            let (size, name) = (value.len(), &self.table.name);
            let message = format!(
                "row is too big for table \"{name}\": size {size}, maximum size {VALUE_BYTES_MAX}"
            );
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_table(name));
        }
        self.push(key, Some(value), need);
        Ok(())
    }

    fn push(&mut self, key: Bytes, value: Option<Bytes>, need: Need<'a>) {
        self.list.push(Edit { key, value, need });
    }
}

pub(super) fn check_key(index: &Index, key: &[u8]) -> Result<()> {
    let (size, name) = (key.len(), &index.name);
    if size <= KEY_BYTES_MAX {
        return Ok(());
    }
    let message =
        format!("index row size {size} exceeds maximum {KEY_BYTES_MAX} for index \"{name}\"");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_constraint(name))
}
