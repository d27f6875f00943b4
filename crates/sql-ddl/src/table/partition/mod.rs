//! Partitioned tables.
//!
//! Each partition has its own copy of all that its parent defines. So a statement first changes the
//! table that it names, which has no rows, and then follows with each partition, level by level.
//!
//! A query locks the table that it names, and each leaf when it gets there. So DDL on one leaf locks
//! only that leaf. A change of the tree locks all ancestors, from the root down as queries do.

mod alter;
mod attach;
mod bound;
mod create;
mod derived_key;
mod detach;
mod index;
mod inherit;
mod key;
mod refusals;
mod removal;
mod translate;
mod trigger;

use std::sync::Arc;

pub(crate) use key::check_partitioned;
use quorate_sql_parser::QualifiedName;
use quorate_sql_schema::{Inherited, Part, Table, TableLock, Wait};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result};
pub(crate) use removal::forget_part;

use super::Editor;
use crate::Context;
use crate::context::vanished;

/// A constraint or a trigger, with its table.
#[derive(Clone, Copy)]
struct Heir {
    table: Oid,
    part: Oid,
}

impl Context<'_> {
    /// Extends the lock of a table to all partitions below it, and returns those, level by level.
    pub(crate) async fn lock_partitions(
        &mut self,
        table: Oid,
        mode: TableLock,
        wait: Wait,
    ) -> Result<Vec<Oid>> {
        let partitions = self.catalog().partition_tree(table).split_off(1);
        for &partition in &partitions {
            self.transaction.lock_object(partition, mode, wait).await?;
        }
        Ok(partitions)
    }

    /// Locks a table with all its partitions.
    pub(crate) async fn lock_tree(&mut self, table: Oid, mode: TableLock) -> Result<()> {
        self.transaction.lock_object(table, mode, Wait::Block).await?;
        self.lock_partitions(table, mode, Wait::Block).await.map(drop)
    }

    /// Locks the ancestors of a table, from the root down.
    pub(crate) async fn lock_ancestors(&mut self, table: Oid, mode: TableLock) -> Result<()> {
        let mut locked = vec![table];
        // The tree can change during a wait.
        while locked != self.with_ancestors(table) {
            locked = self.with_ancestors(table);
            for &ancestor in locked[1..].iter().rev() {
                self.transaction.lock_object(ancestor, mode, Wait::Block).await?;
            }
        }
        Ok(())
    }

    /// The same before a relation is opened, since the other order would deadlock with queries.
    /// It leaves a missing relation or right for that next step to report.
    pub(crate) async fn lock_above(&mut self, name: &QualifiedName, mode: TableLock) -> Result<()> {
        match self.find(name).ok().filter(|relation| self.acts_as(relation.owner())) {
            Some(relation) => self.lock_ancestors(relation.address().object, mode).await,
            None => Ok(()),
        }
    }

    /// Like `lock_partitions`, before a change of their descriptors.
    async fn open_partitions(&mut self, table: Oid, mode: TableLock) -> Result<Vec<Oid>> {
        let partitions = self.lock_partitions(table, mode, Wait::Block).await?;
        if mode == TableLock::Share {
            // That lock admits another CREATE INDEX.
            let claims = Vec::from_iter(partitions.iter().copied().map(Claim::Definition));
            self.transaction.claim(&claims).await?;
        }
        for &partition in &partitions {
            self.check_no_events(partition, "ALTER TABLE").await?;
            self.transaction.remove_unfinished_indexes(partition).await?;
        }
        Ok(partitions)
    }

    /// A table, and then its ancestors.
    pub(crate) fn with_ancestors(&self, table: Oid) -> Vec<Oid> {
        std::iter::successors(Some(table), |oid| self.catalog().table(*oid)?.parent()).collect()
    }

    /// A part of a table, and then all parts below that implement it, level by level.
    fn heirs(&self, table: Oid, part: Oid) -> Vec<Heir> {
        let (catalog, mut heirs, mut visited) = (self.catalog(), vec![Heir { table, part }], 0);
        while let Some(&source) = heirs.get(visited) {
            let heir =
                |table| Some(Heir { table, part: catalog.table(table)?.heir_of(source.part)? });
            heirs.extend(catalog.children(source.table).into_iter().filter_map(heir));
            visited += 1;
        }
        heirs
    }

    fn name_of_constraint(&self, Heir { table, part }: Heir) -> Result<String> {
        self.catalog().constraint_name(table, part).map(String::from).ok_or_else(|| vanished(part))
    }

    fn shared_table(&self, oid: Oid) -> Result<Arc<Table>> {
        self.catalog().table(oid).cloned().ok_or_else(|| vanished(oid))
    }
}

impl Editor<'_, '_> {
    fn parent(&self) -> Result<Arc<Table>> {
        self.context.shared_table(self.table.parent().ok_or_else(|| vanished(self.table.oid))?)
    }

    /// Notes that a part implements one of the parent's.
    fn tie(&mut self, own: Part, from: Oid) {
        if let Some(partition) = &mut self.table.partition {
            partition.inherited.push(Inherited { own, from, is_local: false });
        }
    }

    /// Lets a NOT NULL constraint outlast the parent's.
    pub(super) fn mark_local(&mut self, constraint: Oid) {
        let ties = self.table.partition.iter_mut().flat_map(|partition| &mut partition.inherited);
        ties.filter(|tie| tie.oid() == Some(constraint)).for_each(|tie| tie.is_local = true);
    }
}
