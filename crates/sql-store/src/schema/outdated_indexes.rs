//! Finds the indexes whose entries were computed with other definitions than the transaction now has.
//!
//! A committed index agrees with the committed catalog. Each time that the transaction's catalog changes,
//! the inputs of an index either still agree, or the index is outdated until its next build. It is not
//! enough to compare the first catalog with the last, since rows may have been written in between.
//!
//! Two transactions can miss each other: one builds an index, while the other replaces its function.
//! No lock could order them, since even a new name can change what a body means. So the commit compares
//! once more while it holds the catalog's head, and the later transaction fails.
//!
//! The *inputs* of an index are all definitions that its routines can reach
//! (`sql-bind/src/index_inputs`). They are derived from the catalog, and never stored. Attributes
//! that cannot change a result, such as COST, do not count. Nor does a new label, right or name
//! that hides no other, unless the function has failed for some row.
//!
//! `sql-ddl/src/outdated_indexes.rs` locks the table of each outdated index, and rebuilds the
//! index. A restore or a template compares the inputs in its source with those of the copy, in the
//! same way.
//!
//! A rebuild fails only for a duplicate key, because a migration may break a function on its way.
//! If the function fails for a row, the row gets no entry, and the index is stored as ready but not
//! readable. Writers maintain it and enforce its uniqueness, but no plan scans it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_schema::{
    Catalog, Index, IndexInputs, Object, Relation, StorageId, Table, TableFeature,
};
use quorate_sql_types::{Oid, Result};

use super::draft::Draft;
use crate::errors::not_serializable;
use crate::store::Shared;

/// What the entries of an index agree with, from some point of the transaction on.
struct Basis {
    /// The length of the transaction's log at that point.
    change_count: usize,
    index: Oid,
    /// `None` if the index is outdated.
    inputs: Option<IndexInputs>,
}

#[derive(Default)]
pub(crate) struct InputChanges {
    /// In order, for the indexes that the transaction has built, or whose inputs it has changed.
    bases: BTreeMap<StorageId, Vec<Basis>>,
    /// Whether it has ever changed a possible input.
    has_any: bool,
    /// The same since the last search.
    has_unsearched: bool,
}

impl InputChanges {
    /// Comes before the catalog gets the change.
    pub(super) fn note(&mut self, old: Option<&Object>, new: Option<&Object>, catalog: &Catalog) {
        let is_relevant = match (old, new) {
            (Some(old), Some(new)) => IndexInputs::can_differ(old, new),
            (Some(Object::Properties(own)), None) | (None, Some(Object::Properties(own))) => {
                own.acl.is_some()
            }
            // No body in an index finds a temporary object by its name.
            (Some(object), None) | (None, Some(object)) => {
                let schema = object.header().and_then(|header| header.parent);
                IndexInputs::can_have(object)
                    && !schema.is_some_and(|oid| catalog.is_temporary(oid))
            }
            (None, None) => false,
        };
        self.has_any |= is_relevant;
        self.has_unsearched |= is_relevant;
    }

    pub(super) fn need_check_at_commit(&self) -> bool {
        self.has_any || !self.bases.is_empty()
    }

    /// Follows a rollback to a savepoint.
    pub(super) fn truncate(&mut self, change_count: usize) {
        self.bases.retain(|_, bases| {
            bases.retain(|basis| basis.change_count <= change_count);
            !bases.is_empty()
        });
    }
}

impl Draft {
    /// Follows the commits of others, who cannot see what this transaction has built or changed.
    pub(super) fn compare_own_indexes(&mut self, shared: &Shared) {
        let bases = self.own.inputs.bases.values().filter_map(|bases| bases.last());
        let indexes = bases.filter_map(|basis| self.catalog.relation(basis.index).cloned());
        for index in Vec::from_iter(indexes) {
            self.compare_inputs(&index, shared);
        }
    }

    /// Returns the outdated ones.
    fn compare_all_indexes(&mut self, shared: &Shared) -> Vec<Relation> {
        let catalog = self.catalog.clone();
        let tables = catalog.tables_with(TableFeature::IndexWithUserCode);
        let oids = BTreeSet::from_iter(tables.flat_map(|own| &own.indexes).map(|index| index.oid));
        let indexes = oids.into_iter().filter_map(|oid| catalog.relation(oid));
        indexes.filter(|index| self.compare_inputs(index, shared)).cloned().collect()
    }

    /// Returns whether the relation is an outdated index.
    fn compare_inputs(&mut self, relation: &Relation, shared: &Shared) -> bool {
        let Relation::Index(table, place) = relation else { return false };
        let index = &table.indexes[*place];
        let inputs_in = shared.services.index_inputs;
        if !self.catalog.index_calls_routine(index) || table.is_partitioned() {
            return false;
        }
        let committed;
        let own = self.own.inputs.bases.get(&index.storage).and_then(|bases| bases.last());
        let former = match (own, self.committed.relation(index.oid)) {
            (Some(Basis { inputs: None, .. }), _) => return true,
            (Some(Basis { inputs: Some(inputs), .. }), _) => inputs,
            (None, Some(Relation::Index(table, place)))
                if table.indexes[*place].storage == index.storage =>
            {
                committed = inputs_in(&self.committed, table, &table.indexes[*place]);
                &committed
            }
            // It is being built concurrently by this statement, in transactions of its own.
            (None, _) => return false,
        };
        let present = inputs_in(&self.catalog, table, index);
        let is_outdated = !former.agree_with(&present);
        // Later rows can use what has been added, so it must stay too.
        if is_outdated || !present.agree_with(former) {
            self.push_basis(index, (!is_outdated).then_some(present));
        }
        is_outdated
    }

    fn push_basis(&mut self, index: &Index, inputs: Option<IndexInputs>) {
        let change_count = self.change_count();
        let sealed = self.sealed_count();
        let bases = self.own.make().inputs.bases.entry(index.storage).or_default();
        // No savepoint can return to such a basis.
        bases.pop_if(|last| last.change_count > sealed || last.change_count == change_count);
        bases.push(Basis { change_count, index: index.oid, inputs });
    }

    pub(crate) fn note_index_builds(&mut self, shared: &Shared, table: &Table) {
        for index in &table.indexes {
            if self.has_created(index.storage)
                && self.catalog.index_calls_routine(index)
                && !self.own.inputs.bases.contains_key(&index.storage)
            {
                let inputs = (shared.services.index_inputs)(&self.catalog, table, index);
                self.push_basis(index, Some(inputs));
            }
        }
    }

    /// For an index that calls a routine, and has no entries yet.
    pub(crate) fn note_outdated_index(&mut self, index: &Index) {
        self.push_basis(index, None);
        self.own.make().inputs.has_unsearched = true;
    }

    pub(crate) fn take_outdated_indexes(&mut self, shared: &Shared) -> Vec<Oid> {
        let own = self.own.if_made();
        if !own.is_some_and(|own| std::mem::take(&mut own.inputs.has_unsearched)) {
            return Vec::new();
        }
        self.compare_all_indexes(shared).iter().map(Relation::oid).collect()
    }

    /// Follows the descriptors of a copied table, whose entries agree with the catalog of its source.
    pub(crate) fn note_copied_indexes(
        &mut self,
        shared: &Shared,
        source: &Catalog,
        table: &Table,
        new_oid: &dyn Fn(Oid) -> Oid,
    ) {
        for index in table.indexes.iter().filter(|index| source.index_calls_routine(index)) {
            if let Some(Relation::Index(copy, place)) =
                self.catalog.relation(new_oid(index.oid)).cloned()
            {
                let mut inputs = (shared.services.index_inputs)(source, table, index);
                inputs.renumber(new_oid);
                self.push_basis(&copy.indexes[place], Some(inputs));
            }
        }
    }

    /// The caller holds the head of the catalog, and has caught up with it.
    pub(super) fn refuse_outdated_indexes(&mut self, shared: &Shared) -> Result<()> {
        let Some(index) = self.compare_all_indexes(shared).pop() else { return Ok(()) };
        let detail = format!(
            "One transaction has built index \"{}\" while another changed a definition that it uses.",
            index.name()
        );
        Err(not_serializable("concurrent DDL", detail))
    }
}
