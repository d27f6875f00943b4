//! Reduces many changes of a table to their net effect, since each statement costs round trips.
//!
//! An update counts as a deletion and an insertion, unless it omits a large value: then it is a
//! *patch*. The batch runs the deletions, then the patches, and then the insertions. So the table
//! always has a subset of rows that existed together in the source, and no unique index sees a
//! duplicate.
//!
//! A deletion and an insertion of the same key are much cheaper as an UPDATE, so that is tried first.
//! But an UPDATE runs checks, and can meet a unique value that another row has yet to give up. After
//! such a refusal, the rows are deleted and inserted after all.

use std::collections::BTreeMap;
use std::mem::take;

use super::message::{Change, Field, Row};
use super::statements::{self, Identity};
use crate::side::Session;
use crate::table::Table;
use crate::{ImportError, Result};

const ROWS_PER_DELETE: usize = 500;
const ROWS_PER_UPDATE: usize = 5000;
/// The values in one statement. With all escapes, it still fits the smallest node's limit.
const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// A row with more patches is read once instead, so that its further updates cost nothing.
const PATCHES_PER_ROW_MAX: usize = 16;

struct Insertion {
    row: Row,
    /// Only a table without a key can have several.
    copies: u64,
    /// The source's order tends to be the key's, in which the copy writes fastest.
    arrival: usize,
}

impl Insertion {
    fn single(row: Row) -> Self {
        Self { row, copies: 1, arrival: 0 }
    }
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
            Change::Insert(new) => self.insert(Identity::of(self.table, &new), new),
            Change::Delete(old) => self.delete(Identity::of(self.table, &old)),
            Change::Update { old, new } => return self.update(target, old, new).await,
        }
        Ok(0)
    }

    fn insert(&mut self, identity: Identity, row: Row) {
        let first = Insertion { row, copies: 0, arrival: self.insertions.len() };
        self.insertions.entry(identity).or_insert(first).copies += 1;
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
        let keeps_identity = old.is_none();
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
        let next = if keeps_identity { identity.clone() } else { Identity::of(table, &new) };
        self.delete(identity);
        self.insert(next, new);
        Ok(fetched)
    }

    fn can_patch(&self, identity: &Identity, new: &Row) -> bool {
        *identity == Identity::of(self.table, new)
            && self.patched.get(identity).is_none_or(|places| places.len() < PATCHES_PER_ROW_MAX)
            && bytes_of(new) <= STATEMENT_BYTES_MAX
            && self.can_update()
    }

    fn can_update(&self) -> bool {
        let Table { columns, key, .. } = self.table;
        !key.is_empty()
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
        let Self { table, mut deletions, patches, mut insertions, .. } =
            std::mem::replace(self, Self::new(self.table));
        let patches = Vec::from_iter(patches.into_iter().flatten());
        let is_ordered = table.unique_indexes > 1 && !patches.is_empty();
        let mut replacements = Vec::new();
        if self.can_update() && table.columns.len() > table.key.len() && !is_ordered {
            let replaced = insertions.extract_if(.., |identity, Insertion { row, .. }| {
                bytes_of(row) <= STATEMENT_BYTES_MAX && deletions.remove(identity).is_some()
            });
            let mut replaced = Vec::from_iter(replaced.map(|(_, insertion)| insertion));
            replaced.sort_unstable_by_key(|insertion| insertion.arrival);
            replacements.extend(replaced.into_iter().map(|insertion| insertion.row));
        }
        self.run_deletions(target, &Vec::from_iter(deletions)).await?;
        let mut insertions = Vec::from_iter(insertions.into_values());
        for rows in chunks(&replacements, ROWS_PER_UPDATE, bytes_of) {
            if !self.try_updates(target, statements::update_all(table, rows), rows.len()).await? {
                let identities = rows.iter().map(|row| (Identity::of(table, row), 1));
                self.run_deletions(target, &Vec::from_iter(identities)).await?;
                insertions.extend(rows.iter().map(|row| Insertion::single(row.clone())));
            }
        }
        self.run_patches(target, patches).await?;
        self.run_insertions(target, insertions).await
    }

    async fn run_deletions(&self, target: &mut Session, rows: &[(Identity, u64)]) -> Result<()> {
        for rows in chunks(rows, ROWS_PER_DELETE, |(identity, _)| identity.bytes()) {
            let sql = statements::delete(self.table, rows);
            // Without a key, the hash of its text finds a row.
            let found = if self.table.key.is_empty() {
                target.change_in_utc(&sql).await?
            } else {
                target.change(&sql).await?
            };
            self.expect(rows.iter().map(|(_, count)| count).sum(), found)?;
        }
        Ok(())
    }

    async fn run_patches(&self, target: &mut Session, mut patches: Vec<Row>) -> Result<()> {
        let table = self.table;
        let omissions =
            |row: &Row| Vec::from_iter(row.iter().map(|field| *field == Field::Unchanged));
        // With one unique index, each row has one patch, and their order does not matter.
        let is_ordered = table.unique_indexes > 1;
        if !is_ordered {
            patches.sort_by_cached_key(omissions);
        }
        let groups = patches.chunk_by(|one, next| omissions(one) == omissions(next));
        for rows in groups.flat_map(|group| chunks(group, ROWS_PER_DELETE, bytes_of)) {
            let sql = if is_ordered {
                rows.iter().map(|row| statements::update(table, row)).collect()
            } else {
                statements::update_all(table, rows)
            };
            if self.try_updates(target, sql, rows.len()).await? {
                continue;
            }
            for mut row in rows.iter().cloned() {
                let identity = Identity::of(table, &row);
                self.fetch_unchanged(target, &identity, &mut row).await?;
                self.run_deletions(target, &[(identity, 1)]).await?;
                self.run_insertions(target, vec![Insertion::single(row)]).await?;
            }
        }
        Ok(())
    }

    /// Returns false if Quorate has refused them. `sql` is `None` if there is nothing to set.
    async fn try_updates(
        &self,
        target: &mut Session,
        sql: Option<String>,
        rows: usize,
    ) -> Result<bool> {
        let Some(sql) = sql else { return Ok(true) };
        let Some(found) = target.try_change(&sql).await? else { return Ok(false) };
        self.expect(rows as u64, found).map(|()| true)
    }

    async fn run_insertions(&self, target: &mut Session, insertions: Vec<Insertion>) -> Result<()> {
        if insertions.is_empty() {
            return Ok(());
        }
        let mut lines = Vec::new();
        for Insertion { row, copies, .. } in insertions {
            (0..copies).for_each(|_| statements::write_line(&row, &mut lines));
        }
        target.start_copy(&format!("COPY {} FROM STDIN", self.table.with_columns())).await?;
        target.send_data(lines.into()).await?;
        target.end_copy().await.map(drop)
    }

    fn expect(&self, changed: u64, found: u64) -> Result<()> {
        if found == changed {
            return Ok(());
        }
        let name = &self.table.name;
        Err(ImportError::Differs(format!("{name} has {found} of {changed} changed rows")))
    }
}

/// Counts the quotes and the comma of each value too.
fn bytes_of(row: &Row) -> usize {
    row.iter().map(|field| field.text().map_or(0, str::len) + "NULL,".len()).sum()
}

/// Divides items among statements. Each gets at least one.
fn chunks<T>(
    mut items: &[T],
    count_max: usize,
    bytes_of: impl Fn(&T) -> usize,
) -> impl Iterator<Item = &[T]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = items.iter().take(count_max).take_while(|item| {
            bytes += bytes_of(item);
            bytes <= STATEMENT_BYTES_MAX
        });
        let count = fitting.count().max(1);
        items.split_off(..count)
    })
}

/// Moves the values that `new` omits out of the row's previous version.
fn complete(new: &mut Row, previous: &mut Row) {
    for (field, previous) in new.iter_mut().zip(previous) {
        if *field == Field::Unchanged {
            *field = take(previous);
        }
    }
}
