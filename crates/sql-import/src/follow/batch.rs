//! Reduces many changes of a table to their net effect, since each statement costs round trips.
//!
//! An update becomes a deletion and an insertion. Only an update that omits a large value stays an
//! UPDATE, a *patch*. The batch runs all deletions, then the patches in their order, and then all
//! insertions. So the table always has a subset of rows that existed together in the source, and
//! no unique index sees a duplicate.

use std::collections::BTreeMap;
use std::mem::take;

use super::message::{Change, Field, Row};
use super::statements::{self, Identity};
use crate::side::{COPY_BYTES, Session};
use crate::table::Table;
use crate::{ImportError, Result};

/// With keys of 4 KiB, the statement still fits the smallest node's limit for a message.
const ROWS_PER_DELETE: usize = 500;
/// Larger values go through COPY, which has no such limit.
const PATCH_BYTES_MAX: usize = 1 << 20;
/// A row with more patches is read once instead, so that its further updates cost nothing.
const PATCHES_PER_ROW_MAX: usize = 16;

struct Insertion {
    row: Row,
    /// Only a table without a key can have several.
    copies: u64,
}

pub(super) struct Batch<'a> {
    pub(super) table: &'a Table,
    deletions: BTreeMap<Identity, u64>,
    /// `None` where a later change has replaced the patch.
    patches: Vec<Option<Row>>,
    /// The places of each row's patches.
    patched: BTreeMap<Identity, Vec<usize>>,
    insertions: BTreeMap<Identity, Insertion>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        let (deletions, patches, patched, insertions) = Default::default();
        Self { table, deletions, patches, patched, insertions }
    }

    /// Returns the bytes that it has fetched from the copy, and now holds too.
    pub(super) async fn add(&mut self, target: &mut Session, change: Change) -> Result<usize> {
        match change {
            Change::Insert(new) => self.insert(new),
            Change::Delete(old) => self.delete(Identity::of(self.table, &old)),
            Change::Update { old, new } => return self.update(target, old, new).await,
        }
        Ok(0)
    }

    fn insert(&mut self, row: Row) {
        let identity = Identity::of(self.table, &row);
        self.insertions.entry(identity).or_insert(Insertion { row, copies: 0 }).copies += 1;
    }

    fn delete(&mut self, identity: Identity) {
        self.take_patches(&identity);
        match self.insertions.get_mut(&identity) {
            Some(Insertion { copies: 1, .. }) => drop(self.insertions.remove(&identity)),
            Some(insertion) => insertion.copies -= 1,
            None => *self.deletions.entry(identity).or_default() += 1,
        }
    }

    async fn update(
        &mut self,
        target: &mut Session,
        old: Option<Row>,
        mut new: Row,
    ) -> Result<usize> {
        let table = self.table;
        let identity = Identity::of(table, old.as_ref().unwrap_or(&new));
        // Look for omitted values: in the old identity, then in this batch, then in the copy.
        for (place, field) in old.into_iter().flatten().enumerate() {
            if new[place] == Field::Unchanged
                && (table.key.is_empty() || table.key.contains(&place))
            {
                new[place] = field;
            }
        }
        if let Some(insertion) = self.insertions.get_mut(&identity) {
            complete(&mut new, &mut insertion.row);
        }
        if new.contains(&Field::Unchanged) && self.can_patch(&identity, &new) {
            self.patch(identity, new);
            return Ok(0);
        }
        for mut patch in self.take_patches(&identity).into_iter().rev() {
            complete(&mut new, &mut patch);
        }
        let fetched = self.fetch_unchanged(target, &identity, &mut new).await?;
        self.delete(identity);
        self.insert(new);
        Ok(fetched)
    }

    fn can_patch(&self, identity: &Identity, new: &Row) -> bool {
        let Table { columns, key, .. } = self.table;
        *identity == Identity::of(self.table, new)
            && self.patched.get(identity).is_none_or(|places| places.len() < PATCHES_PER_ROW_MAX)
            && new.iter().filter_map(Field::text).map(str::len).sum::<usize>() <= PATCH_BYTES_MAX
            && (0..columns.len())
                .all(|place| !columns[place].is_always_identity || key.contains(&place))
    }

    fn patch(&mut self, identity: Identity, mut new: Row) {
        // The order among rows matters only to a second unique index.
        if self.table.unique_indexes == 1
            && let Some(mut previous) = self.take_patches(&identity).pop()
        {
            complete(&mut new, &mut previous);
        }
        self.patched.entry(identity).or_default().push(self.patches.len());
        self.patches.push(Some(new));
    }

    fn take_patches(&mut self, identity: &Identity) -> Vec<Row> {
        let places = self.patched.remove(identity).unwrap_or_default();
        places.into_iter().filter_map(|place| self.patches[place].take()).collect()
    }

    /// Reads any values that are still missing from the copy, and returns their size.
    async fn fetch_unchanged(
        &self,
        target: &mut Session,
        identity: &Identity,
        new: &mut Row,
    ) -> Result<usize> {
        if !new.contains(&Field::Unchanged) {
            return Ok(0);
        }
        let rows =
            target.query(&statements::select_unchanged(self.table, identity, new)).await?.rows;
        self.expect(1, rows.len() as u64)?;
        let bytes = rows.iter().flatten().flatten().map(String::len).sum();
        let omitted = new.iter_mut().filter(|field| **field == Field::Unchanged);
        for (field, value) in omitted.zip(rows.into_iter().flatten()) {
            *field = value.map_or(Field::Null, Field::Text);
        }
        Ok(bytes)
    }

    /// Writes the batch within the current transaction, and empties it.
    pub(super) async fn flush(&mut self, target: &mut Session) -> Result<()> {
        let Self { table, deletions, patches, insertions, .. } =
            std::mem::replace(self, Self::new(self.table));
        for rows in Vec::from_iter(deletions).chunks(ROWS_PER_DELETE) {
            let found = target.change(&statements::delete(table, rows)).await?;
            self.expect(rows.iter().map(|(_, count)| count).sum(), found)?;
        }
        let mut updates =
            patches.iter().flatten().filter_map(|row| statements::update(table, row)).peekable();
        while updates.peek().is_some() {
            let (mut sql, mut count) = (String::new(), 0);
            while let Some(update) = updates.next_if(|_| sql.len() < COPY_BYTES) {
                sql += &update;
                count += 1;
            }
            self.expect(count, target.change(&sql).await?)?;
        }
        if !insertions.is_empty() {
            let mut lines = Vec::new();
            for Insertion { row, copies } in insertions.into_values() {
                (0..copies).for_each(|_| statements::write_line(&row, &mut lines));
            }
            target.start_copy(&format!("COPY {} FROM STDIN", table.with_columns())).await?;
            target.send_data(lines.into()).await?;
            target.end_copy().await?;
        }
        Ok(())
    }

    fn expect(&self, changed: u64, found: u64) -> Result<()> {
        if found == changed {
            return Ok(());
        }
        let name = &self.table.name;
        Err(ImportError::Differs(format!("{name} has {found} of {changed} changed rows")))
    }
}

/// Moves the values that `new` omits out of the row's previous version.
fn complete(new: &mut Row, previous: &mut Row) {
    for (field, previous) in new.iter_mut().zip(previous) {
        if *field == Field::Unchanged {
            *field = take(previous);
        }
    }
}
