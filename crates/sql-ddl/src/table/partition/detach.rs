//! DETACH PARTITION.
//!
//! With CONCURRENTLY, a first commit hides the partition from new plans. The statement waits for the
//! transactions with older plans, and then needs a strong lock only on the partition. If it ends
//! early, FINALIZE repeats the second half.

use std::sync::Arc;

use quorate_sql_bind::{Purpose, compile_expression, print_partition_constraint};
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{Behavior, Constraint, PartitionChange, Rule};
use quorate_sql_schema::{
    Address, ForeignKey, Object, Part, PartitionKey, PartitionStrategy, StoredSql, Table,
    TableLock, Wait,
};
use quorate_sql_types::{Oid, Result};

use super::forget_part;
use super::inherit::Occasion;
use crate::Context;
use crate::removal::Removal;
use crate::table::{Contents, Editor, parsed};

const FINALIZE: &str =
    "Use ALTER TABLE ... DETACH PARTITION ... FINALIZE to complete the pending detach operation.";

impl Context<'_> {
    pub(super) async fn detach(
        &mut self,
        parent: &Table,
        name: &QualifiedName,
        change: &PartitionChange,
    ) -> Result<()> {
        if matches!(change, PartitionChange::DetachConcurrently) {
            self.check_concurrent_detach(parent)?;
        }
        let found = self.find(name)?;
        if found.parent() != Some(parent.oid) {
            return Err(error!(
                UNDEFINED_TABLE,
                "relation \"{}\" is not a partition of relation \"{}\"", name.name, parent.name
            ));
        }
        let table = found.oid();
        self.lock_tree(table, TableLock::ShareUpdateExclusive).await?;
        let (name, is_detaching) = (&name.name, self.shared_table(table)?.is_detaching());
        match change {
            PartitionChange::FinalizeDetach if !is_detaching => {
                return Err(error!(
                    OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "cannot complete detaching partition \"{name}\""
                )
                .with_detail("There's no pending concurrent detach."));
            }
            PartitionChange::FinalizeDetach => {}
            _ if is_detaching => {
                return Err(error!(
                    OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "cannot detach partition \"{name}\""
                )
                .with_hint(FINALIZE));
            }
            PartitionChange::DetachConcurrently if self.keys_into(table).is_empty() => {
                self.hide(table).await?;
            }
            // Nodes of format level 2 let an old snapshot reference the rows of a hidden partition. Only
            // the strong lock keeps their transactions from that.
            _ => {
                if matches!(change, PartitionChange::DetachConcurrently) {
                    self.lock_both_sides_of_keys(table).await?;
                }
                self.lock_ancestors(table, TableLock::AccessExclusive).await?;
                self.check_unreferenced(table).await?;
            }
        }
        if self.shared_table(table)?.is_detaching() {
            for ancestor in self.with_ancestors(parent.oid) {
                self.transaction.outwait_holders(ancestor, TableLock::AccessExclusive).await?;
            }
        }
        self.seize(table).await?;
        self.check_no_events(table, "ALTER TABLE").await?;
        self.open_partitions(table, TableLock::AccessExclusive).await?;
        if !matches!(change, PartitionChange::Detach) {
            self.keep_bound_as_check(table).await?;
        }
        self.cut_ties(table).await
    }

    fn check_concurrent_detach(&self, parent: &Table) -> Result<()> {
        if self.is_in_block {
            return Err(error!(
                ACTIVE_SQL_TRANSACTION,
                "ALTER TABLE ... DETACH CONCURRENTLY cannot run inside a transaction block"
            ));
        }
        let siblings = self.catalog().partitions(parent.oid);
        if siblings.default.is_some() {
            return Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot detach partitions concurrently when a default partition exists"
            ));
        }
        let Some(pending) = siblings.detaching else { return Ok(()) };
        let name = &self.shared_table(pending)?.name;
        Err(error!(
            OBJECT_NOT_IN_PREREQUISITE_STATE,
            "partition \"{name}\" already pending detach in partitioned table \"{}\"", parent.name
        )
        .with_hint(FINALIZE))
    }

    /// A writer locks the referencing table and then the parent, but a transaction that has read the
    /// parent has the opposite order. So no fixed order avoids deadlocks.
    async fn lock_both_sides_of_keys(&mut self, partition: Oid) -> Result<()> {
        let ancestors = self.with_ancestors(partition).into_iter().skip(1).rev();
        let referenced = ancestors.chain(self.catalog().partition_tree(partition));
        let referenced = Vec::from_iter(referenced.map(|oid| (oid, TableLock::AccessExclusive)));
        let keys = self.keys_into(partition);
        let referencing = Vec::from_iter(keys.iter().map(|(it, _)| (it.oid, TableLock::Share)));
        self.transaction.lock_in_either_order(&referenced, &referencing).await
    }

    async fn hide(&mut self, table: Oid) -> Result<()> {
        // The parent's foreign keys will no longer find these rows. So first all writers of the
        // referenced tables must learn that the copies act by themselves.
        let (mut changed, referenced) = (self.table(table)?, self.referenced_by_copies(table)?);
        if !referenced.is_empty() {
            for key in &self.shared_table(table)?.foreign_keys {
                forget_part(&mut changed, Part::Constraint(key.oid));
            }
            self.commit_table(changed.clone()).await?;
        }
        for oid in referenced {
            self.transaction.lock_object(oid, TableLock::ShareUpdateExclusive, Wait::Block).await?;
            self.transaction.outwait_holders(oid, TableLock::Share).await?;
        }
        changed.partition.iter_mut().for_each(|partition| partition.is_detaching = true);
        self.commit_table(changed).await
    }

    async fn commit_table(&mut self, table: Table) -> Result<()> {
        let mut step = self.begin_step().await?;
        step.put(Object::Table(table.into()));
        self.commit_step(step).await
    }

    /// The tables that its inherited foreign keys reference, with their partitions.
    fn referenced_by_copies(&self, table: Oid) -> Result<Vec<Oid>> {
        let table = self.shared_table(table)?;
        let copies =
            table.foreign_keys.iter().filter(|key| table.inheritance_of(key.oid).is_some());
        Ok(copies.flat_map(|key| self.catalog().partition_tree(key.parent)).collect())
    }

    /// The foreign keys that reach a partition's rows through its ancestors, each with its table.
    pub(super) fn keys_into(&self, partition: Oid) -> Vec<(Arc<Table>, ForeignKey)> {
        let ancestors = self.with_ancestors(partition).into_iter().skip(1);
        let keys = ancestors.flat_map(|ancestor| self.catalog().references_to(ancestor));
        keys.map(|(child, key)| (child.clone(), key.clone())).collect()
    }

    async fn check_unreferenced(&mut self, partition: Oid) -> Result<()> {
        self.lock_tree(partition, TableLock::AccessExclusive).await?;
        let leaving = self.shared_table(partition)?;
        for (child, key) in self.keys_into(partition) {
            self.transaction.lock_object(child.oid, TableLock::Share, Wait::Block).await?;
            if !key.is_unenforced {
                self.enforcer().refuse_references_into(&leaving, child.oid, key.oid).await?;
            }
        }
        Ok(())
    }

    /// PostgreSQL leaves this constraint after CONCURRENTLY. All rows already obey it.
    async fn keep_bound_as_check(&mut self, table: Oid) -> Result<()> {
        let partition = self.shared_table(table)?;
        // The printed condition compares by the rules of the columns themselves.
        let is_plain = |key: &PartitionKey| {
            key.strategy != PartitionStrategy::Hash
                && key.columns.iter().all(|part| part.class.is_none() && part.collation.is_none())
        };
        if !self
            .catalog()
            .ancestors(&partition)
            .flat_map(|above| &above.partition_key)
            .all(is_plain)
        {
            return Ok(());
        }
        let Some(text) = self.bind(|scope| print_partition_constraint(&partition, scope))? else {
            return Ok(());
        };
        let source = parsed(text)?;
        let sql = self.describe_for(&partition, &source, Purpose::Check).await?.sql;
        if self.follows_from_checks(&partition, &sql)? {
            return Ok(());
        }
        let check = Constraint::new(None, Rule::Check(source), 0);
        let mut editor = Editor { contents: Contents::Empty, ..self.edit(table)? };
        editor.add_constraints(&[check]).await?;
        editor.save();
        let below = self.catalog().partition_tree(table).split_off(1);
        Box::pin(self.inherit(&below, [].into(), Occasion::Creation)).await
    }

    fn follows_from_checks(&self, table: &Table, condition: &StoredSql) -> Result<bool> {
        let compile =
            |sql| self.bind(|scope| compile_expression(sql, table, Purpose::Check, scope));
        let mut facts = Vec::new();
        for check in table.checks.iter().filter(|check| check.is_valid) {
            facts.extend(compile(&check.condition)?.into_conjuncts());
        }
        Ok(compile(condition)?.follows_from(&facts))
    }

    /// The table keeps its indexes and constraints, but loses its parent's triggers and identities.
    async fn cut_ties(&mut self, table: Oid) -> Result<()> {
        // Their writers would look for these rows only below the parent.
        for oid in self.referenced_by_copies(table)? {
            self.transaction.lock_object(oid, TableLock::ShareRowExclusive, Wait::Block).await?;
            self.check_no_events(oid, "ALTER TABLE").await?;
        }
        let mut editor = self.edit(table)?;
        let parts =
            editor.table.inherited().iter().map(|tie| Address { object: table, part: tie.own });
        let triggers =
            Vec::from_iter(parts.filter(|address| matches!(address.part, Part::Trigger(_))));
        editor.table.partition = None;
        editor.save();
        self.share_identities(&self.catalog().partition_tree(table))?;
        // Its foreign keys are now its own.
        for key in &self.shared_table(table)?.foreign_keys {
            if self.shared_table(key.parent)?.is_partitioned() {
                self.lock_tree(key.parent, TableLock::ShareUpdateExclusive).await?;
                self.alias_keys(self.catalog().children(key.parent)).await?;
            }
        }
        Removal::new(self).run(&triggers, Behavior::Restrict).await
    }
}
