//! Writes descriptors into the transaction's own catalog.

use std::sync::Arc;

use quorate_range_placement::Roster;
use quorate_sql_schema::{Catalog, Object, Relation, Sequence, StorageId, Table};
use quorate_sql_store::{LargeObjects, Position, SqlTransaction};
use quorate_sql_types::{Oid, Result};

use super::locks::Locks;
use super::lookup::{Lookup, Session};

/// The transaction, as far as it changes the catalog. It runs no query and no expression.
///
/// A function must lock or claim an existing object before it replaces or removes it. The statement sees
/// each write at once, and other transactions after the commit.
pub(crate) struct Writer<'a> {
    pub(crate) locks: Locks<'a>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(transaction: &'a mut SqlTransaction, session: Session<'a>) -> Self {
        Self { locks: Locks { transaction, session } }
    }

    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        self.locks.catalog()
    }

    pub(crate) fn user(&self) -> Oid {
        self.locks.user()
    }

    pub(crate) fn database(&self) -> Oid {
        self.locks.database()
    }

    pub(crate) fn lookup(&self) -> Lookup<'_> {
        self.locks.lookup()
    }

    /// Replaces the descriptor of a locked relation.
    pub(crate) fn put_relation(&mut self, relation: Relation) {
        self.put(relation.into_object().expect("DDL opens no built-in table"));
    }

    /// Adds or replaces the descriptor of a table, which may have new storage for its indexes.
    pub(crate) fn save_table(&mut self, table: Table) -> Arc<Table> {
        let table = Arc::new(table);
        self.put(Object::Table(Arc::clone(&table)));
        self.locks.transaction.note_index_builds(&table);
        table
    }

    /// Their owners and grants are rows, but only DDL changes them.
    pub(crate) fn large_objects(&mut self) -> LargeObjects<'_> {
        self.large_objects_in(self.database())
    }

    pub(crate) fn large_objects_in(&mut self, database: Oid) -> LargeObjects<'_> {
        LargeObjects::of(self.locks.transaction, database)
    }

    // `SqlTransaction` describes the methods below.

    pub(crate) fn put(&mut self, object: Object) {
        self.locks.transaction.put(object);
    }

    pub(crate) fn remove(&mut self, oid: Oid) {
        self.locks.transaction.remove(oid);
    }

    pub(crate) fn remove_unfinished_indexes(
        &mut self,
        table: Oid,
    ) -> impl Future<Output = Result<()>> {
        self.locks.transaction.remove_unfinished_indexes(table)
    }

    pub(crate) fn new_oid(&mut self) -> impl Future<Output = Result<Oid>> {
        self.locks.transaction.new_oid()
    }

    pub(crate) fn prefetch_oids(&mut self, count: usize) -> impl Future<Output = Result<()>> {
        self.locks.transaction.prefetch_oids(count)
    }

    pub(crate) fn new_storage(&mut self) -> impl Future<Output = Result<StorageId>> {
        self.locks.transaction.new_storage()
    }

    pub(crate) fn new_counter(
        &mut self,
        position: Position,
    ) -> impl Future<Output = Result<StorageId>> {
        self.locks.transaction.new_counter(position)
    }

    pub(crate) fn position(
        &mut self,
        sequence: &Sequence,
    ) -> impl Future<Output = Result<Position>> {
        self.locks.transaction.position(sequence)
    }

    pub(crate) fn require_level(
        &mut self,
        level: u32,
        feature: &str,
    ) -> impl Future<Output = Result<()>> {
        self.locks.transaction.require_level(level, feature)
    }

    pub(crate) fn recoveries(&self) -> u32 {
        self.locks.transaction.recoveries()
    }

    pub(crate) fn roster(&self) -> Arc<Roster> {
        self.locks.transaction.roster()
    }

    pub(crate) fn is_rehearsal(&self) -> bool {
        self.locks.transaction.is_rehearsal()
    }

    pub(crate) fn catalog_growth(&self) -> isize {
        self.locks.transaction.catalog_growth()
    }

    pub(crate) fn charge_catalog_changes(&mut self) -> Result<()> {
        self.locks.transaction.charge_catalog_changes()
    }
}
