//! Logs that a new storage has copies of a table's rows.
//!
//! Deletes and inserts would reset the columns that only a subscriber has. So a slot sends the copies as
//! updates, and omits them if no published value has changed. For example, `ALTER TABLE t ALTER b TYPE
//! int USING b + 1` logs these entries:
//!
//! 1. If the transaction has changed the table before, a regrouping with the former definition. Those
//!    changes are in the former storage, and a slot sends them under that definition.
//! 2. A regrouping with the new definition. So no later DDL can take the identity from the updates.
//! 3. The [`Rewrite`].
//!
//! An update has only the new row. So a statement fails if a subscriber would need an old value.

use std::collections::BTreeSet;

use quorate_range_placement::FormatLevel;
use quorate_sql_schema::{Catalog, ColumnId, IndexKind, Operation, Publication, StorageId, Table};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::writer::write;
use super::{ChangeLog, LogEntry, LogWriter, MESSAGES, Rewrite};
use crate::errors::Attempt;

const WAY_OUT: &str = "stop the table's writers, and take it out of the publication until this change \
    has committed here and at each subscriber";

/// The columns in which a rewrite has given some row a value with another text.
#[derive(Clone, Default)]
pub struct ChangedColumns {
    /// All of them.
    pub all: BTreeSet<ColumnId>,
    /// Those in which such a row had a value, and not NULL.
    pub overwritten: BTreeSet<ColumnId>,
}

/// How a storage came about.
pub(super) struct NotedRewrite {
    former: StorageId,
    changed: ChangedColumns,
    pub(super) is_logged: bool,
    /// The draft's count of changes when a regrouping took the place of its entry.
    excused_at: Option<usize>,
}

impl ChangeLog {
    pub(crate) fn note_rewrite(&mut self, old: &Table, new: &Table, changed: ChangedColumns) {
        let rewrite =
            NotedRewrite { former: old.storage, changed, is_logged: false, excused_at: None };
        self.rewrites.insert(new.storage, rewrite);
    }

    /// A rewrite from before the first publication has no entry. Once a regrouping tells slots to omit
    /// the table's earlier changes, it needs none.
    pub(super) fn excuse_rewrite(&mut self, table: &Table, change_count: usize) {
        let truncations = self.truncations_to(table.storage);
        let first = truncations.last().map_or(table.storage, |truncation| truncation.former);
        if let Some(noted) = self.rewrites.get_mut(&first).filter(|noted| !noted.is_logged) {
            (noted.is_logged, noted.excused_at) = (true, Some(change_count));
        }
    }

    /// A rollback to this count of the draft's changes removes the later regroupings.
    pub(crate) fn withdraw_excuses(&mut self, change_count: usize) {
        for noted in self.rewrites.values_mut() {
            if noted.excused_at.take_if(|count| *count > change_count).is_some() {
                noted.is_logged = false;
            }
        }
    }

    pub(crate) fn rewrite_count(&self) -> usize {
        self.rewrites.len()
    }

    /// `None` unless rewrites without an entry lead from one storage to the other.
    fn changed_between(&self, old: &Table, new: &Table) -> Option<ChangedColumns> {
        let (mut storage, mut changed) = (new.storage, None::<ChangedColumns>);
        while storage != old.storage {
            let rewrite = self.rewrites.get(&storage).filter(|rewrite| !rewrite.is_logged)?;
            let sum = changed.get_or_insert_default();
            sum.all.extend(&rewrite.changed.all);
            sum.overwritten.extend(&rewrite.changed.overwritten);
            storage = rewrite.former;
        }
        changed
    }
}

/// A table that one statement has rewritten, perhaps several times.
pub(super) struct Rewritten<'a> {
    pub(super) old: &'a Table,
    new: &'a Table,
    changed: ChangedColumns,
}

impl<'a> LogWriter<'a> {
    /// Also the unpublished ones, since they can join a publication before the commit.
    pub(super) fn rewritten_since(
        &self,
        before: &'a Catalog,
        objects: &BTreeSet<Oid>,
    ) -> Vec<Rewritten<'a>> {
        if self.access.format_level() < FormatLevel::FOUR {
            return Vec::new();
        }
        let after = &self.draft.catalog;
        let rewritten = objects.iter().filter_map(|oid| {
            let (old, new) = before.table(*oid).zip(after.table(*oid))?;
            let changed = self.change_log.changed_between(old, new)?;
            (!after.is_temporary(new.schema)).then_some(Rewritten { old, new, changed })
        });
        rewritten.collect()
    }

    pub(super) async fn log_rewrite(
        &mut self,
        rewritten: Rewritten<'_>,
        objects: &BTreeSet<Oid>,
    ) -> Attempt {
        let (after, new) = (&self.draft.catalog, rewritten.new);
        let mut updates_at = None;
        if rewritten.needs_updates(after)? {
            updates_at = Some(self.access.shared.new_number());
            let definitions = self.changed_definitions(after, new, objects);
            self.log_regrouping(new, definitions).await?;
        }
        if let Some(noted) = self.change_log.make().rewrites.get_mut(&new.storage) {
            noted.is_logged = true;
        }
        let rewrite = Rewrite { table: new.oid, storage: new.storage, updates_at };
        let entry = LogEntry::Rewrite { ordinal: self.access.shared.new_number(), rewrite };
        let epoch = self.access.epoch();
        write(&mut self.access.inner, MESSAGES, epoch, entry).await
    }
}

impl Rewritten<'_> {
    /// Fails if a subscriber needs updates, but could not apply them.
    fn needs_updates(&self, catalog: &Catalog) -> Result<bool> {
        let mut is_needed = false;
        for publication in catalog.all_publications() {
            if publication.operations.contains(&Operation::Update)
                && publication.has_table(catalog, self.new)
            {
                is_needed |= self.concerns(publication, publication.shown(catalog, self.new))?;
            }
        }
        if is_needed {
            catalog.check_replicable(self.new, Operation::Update)?;
            self.check_unique_keys()?;
        }
        Ok(is_needed)
    }

    /// `shown` is the table or an ancestor, whose columns have the same names but other IDs.
    fn concerns(&self, publication: &Publication, shown: &Table) -> Result<bool> {
        let is_changed = |position: &usize| {
            let name = &shown.columns[*position].name;
            self.new
                .columns
                .iter()
                .any(|own| own.name == *name && self.changed.all.contains(&own.id))
        };
        let filtered = publication.filter(shown).into_iter().flat_map(|filter| &filter.row);
        if let Some(position) = filtered.map(|column| shown.position_of(column.id)).find(is_changed)
        {
            return Err(self
                .refusal(&shown.columns[position].name, "a row filter")
                .with_detail("Subscribers would not learn which rows enter or leave the filter."));
        }
        if !publication.positions(shown).iter().any(is_changed) {
            return Ok(false);
        }
        let Some(identity) = shown.identity_index() else { return Err(self.lack_of_identity()) };
        match identity.positions().find(is_changed) {
            None => Ok(true),
            Some(position) => Err(self
                .refusal(&shown.columns[position].name, "its replica identity")
                .with_detail("Subscribers could not tell which of their rows is which.")),
        }
    }

    /// A subscriber checks each update by itself, so one could take a key that a later one frees.
    fn check_unique_keys(&self) -> Result<()> {
        let table = self.new;
        let keys =
            table.indexes.iter().filter(|own| own.kind != IndexKind::Plain || own.is_exclusion());
        for index in keys {
            for (position, column) in table.columns.iter().enumerate() {
                if self.changed.overwritten.contains(&column.id) && index.uses(table, position) {
                    return Err(self
                        .refusal(&column.name, &format!("key \"{}\"", index.name))
                        .with_detail(
                            "At a subscriber, a new value could collide with an old one.",
                        ));
                }
            }
        }
        Ok(())
    }

    fn refusal(&self, column: &str, user: &str) -> SqlError {
        SqlError::missing_feature(format!(
            "cannot rewrite published table \"{}\" with new values in column \"{column}\", which {user} uses",
            self.new.name
        ))
        .with_hint(format!("Change the values with UPDATE. Or {WAY_OUT}."))
    }

    fn lack_of_identity(&self) -> SqlError {
        let message = format!(
            "cannot rewrite published table \"{}\" with new values, because its replica identity is no key",
            self.new.name
        );
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .only_in_quorate()
            .with_detail("Subscribers could not find the rows to update.")
            .with_hint(format!(
                "First make a primary key or a unique index its REPLICA IDENTITY. Or {WAY_OUT}."
            ))
    }
}
