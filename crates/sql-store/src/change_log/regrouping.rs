//! Logs how a changed table was published, when a statement alters that or rewrites the table.
//!
//! A slot decides on each change by the publications at that moment, which the catalog of the commit
//! cannot tell. One rule covers all statements: if the transaction has changed a table, and the catalogs
//! around a statement do not [publish](Catalog::publishes_alike) and [describe](Catalog::describes_alike) it
//! alike, the table gets a regrouping. The entries are ordinary writes, so a rollback to a savepoint removes
//! them with their statement.
//!
//! The DDL of other transactions needs no entry, and counts for the whole transaction. A subscriber may
//! copy a table as soon as it has joined, and that copy lacks the changes of all open transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_range_placement::FormatLevel;
use quorate_sql_schema::{
    Catalog, NamedOids, Object, ObjectId, Publication, Relation, StorageId, Table,
};
use quorate_sql_types::{Oid, work};

use super::writer::write;
use super::{LogEntry, LogWriter, LoggedTruncation, MESSAGES, Regrouping};
use crate::errors::Attempt;
use crate::format::descriptor;
use crate::statistics::Written;

/// A transaction's catalog at the start of a statement.
pub struct CatalogBefore {
    pub(crate) catalog: Arc<Catalog>,
    /// That of the draft.
    pub(crate) change_count: usize,
}

/// The tables that two catalogs may not publish or describe alike.
fn candidates(before: &Catalog, after: &Catalog, changed: &BTreeSet<Oid>) -> Vec<Oid> {
    let has_other_names = |&oid: &Oid| {
        let schemas = before.schema(oid).zip(after.schema(oid));
        let enums = before.enum_type(oid).zip(after.enum_type(oid));
        schemas.is_some_and(|(old, new)| old.name != new.name)
            || enums.is_some_and(|(old, new)| old.labels != new.labels)
    };
    if before.all_publications().ne(after.all_publications()) || changed.iter().any(has_other_names)
    {
        return before.all_relations().map(Relation::oid).collect();
    }
    let tables = changed.iter().filter_map(|oid| before.table(*oid));
    let altered =
        tables.filter(|old| after.table(old.oid).is_none_or(|new| !Arc::ptr_eq(old, new)));
    altered.flat_map(|old| before.partition_tree(old.oid)).collect()
}

/// A slot reads no foreign key, and those could lead through the whole schema.
fn needed_by_slots(mut object: Object) -> Vec<Oid> {
    if let Object::Table(table) = &mut object {
        Arc::make_mut(table).foreign_keys.clear();
    }
    object.needs().chain(object.header().and_then(|header| header.parent)).collect()
}

impl<'a> LogWriter<'a> {
    pub(crate) async fn log_regroupings(
        &mut self,
        written: &BTreeMap<StorageId, Written>,
        start: &'a CatalogBefore,
    ) -> Attempt {
        let draft = self.draft;
        let (before, after) = (&*start.catalog, &*draft.catalog);
        let changed = BTreeSet::from_iter(draft.objects_changed_after(0));
        let has_changed = |table: &Arc<Table>| {
            written.contains_key(&table.storage) || draft.has_created(table.storage)
        };
        let mut regrouped = BTreeSet::new();
        regrouped.extend(candidates(before, after, &changed).into_iter().filter(|oid| {
            let old = before.table(*oid);
            let is_republished = old.into_iter().chain(after.table(*oid)).any(has_changed)
                && !before.publishes_alike(after, *oid);
            is_republished
                || old.is_some_and(|old| has_changed(old) && before.is_published(old))
                    && !before.describes_alike(after, *oid)
        }));
        let rewritten = self.rewritten_since(before, &changed);
        regrouped.extend(rewritten.iter().map(|own| own.old.oid).filter(|oid| {
            before.table(*oid).is_some_and(|old| has_changed(old) && before.is_published(old))
        }));
        if !regrouped.is_empty() {
            // The statement may have waited for its other objects, so `before` can have them outdated.
            let changed_earlier =
                BTreeSet::from_iter(draft.objects_changed_until(start.change_count));
            for old in regrouped.into_iter().filter_map(|oid| before.table(oid)) {
                let definitions = self.changed_definitions(before, old, &changed_earlier);
                self.log_regrouping(old, definitions).await?;
                if self.access.format_level() >= FormatLevel::FOUR && !before.is_published(old) {
                    self.change_log.make().excuse_rewrite(old, draft.change_count());
                }
            }
        }
        for table in rewritten {
            self.log_rewrite(table, &changed).await?;
        }
        Ok(())
    }

    /// What a slot needs for the table's rows, and may not find in the catalog before the commit.
    pub(super) fn changed_definitions(
        &self,
        catalog: &Catalog,
        table: &Table,
        changed: &BTreeSet<Oid>,
    ) -> Vec<Object> {
        let mut pending = vec![table.oid];
        let mut seen = BTreeSet::new();
        let mut found = Vec::new();
        pending.extend(catalog.ancestors(table).map(|ancestor| ancestor.oid));
        pending.extend(catalog.all_publications().map(|publication| publication.oid));
        // A value such as a `regclass` is sent as the name of its object.
        if table.columns.iter().any(|column| NamedOids::concern(column.ty, catalog)) {
            pending.extend(changed);
        }
        while let Some(oid) = pending.pop() {
            work::spend(1);
            if seen.insert(oid)
                && let Some(object) = catalog.object(ObjectId::Oid(oid))
            {
                pending.extend(needed_by_slots(object.clone()));
                found.extend(changed.contains(&oid).then_some(object));
            }
        }
        // An entry cannot remove an object. So a dropped publication becomes nameless and empty.
        for publication in self.draft.committed.all_publications() {
            let Publication { oid, database, owner, .. } = **publication;
            if changed.contains(&oid) && catalog.publication(oid).is_none() {
                let empty = Publication { oid, database, owner, ..Publication::default() };
                found.push(Object::Publication(empty.into()));
            }
        }
        found
    }

    pub(super) async fn log_regrouping(
        &mut self,
        old: &Table,
        definitions: Vec<Object>,
    ) -> Attempt {
        let epoch = self.access.epoch();
        let level = self.access.format_level();
        for object in definitions {
            let descriptor = descriptor::encode(&object, level);
            let entry =
                LogEntry::Definition { ordinal: self.access.shared.new_number(), descriptor };
            write(&mut self.access.inner, MESSAGES, epoch, entry).await?;
        }
        self.change_log.make().note_regrouping(old);
        let truncations = self.change_log.truncations_to(old.storage).into_iter();
        let successor = self.draft.catalog.table(old.oid).map(|new| new.storage);
        let regrouping = Regrouping {
            table: old.oid,
            storage: old.storage,
            copy: successor.filter(|storage| *storage != old.storage),
            truncations: truncations
                .map(|own| LoggedTruncation { ordinal: own.ordinal, former: own.former })
                .collect(),
        };
        let entry = LogEntry::Regrouping { ordinal: self.access.shared.new_number(), regrouping };
        write(&mut self.access.inner, MESSAGES, epoch, entry).await
    }
}
