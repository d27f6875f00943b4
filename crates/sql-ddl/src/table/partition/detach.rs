//! DETACH PARTITION.
//!
//! With CONCURRENTLY, a first commit hides the partition from new plans. The statement waits for the
//! transactions with older plans, and then needs a strong lock only on the partition. If it ends
//! early, FINALIZE repeats the second half.

use std::sync::Arc;

use quorate_sql_bind::{Purpose, compile_expression, print_partition_constraint};
use quorate_sql_exec::Host;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{Behavior, Constraint, PartitionChange, Rule};
use quorate_sql_schema::{
    Address, Catalog, ForeignKey, Object, Part, PartitionKey, PartitionStrategy, StoredSql, Table,
    TableLock, Wait,
};
use quorate_sql_store::SqlTransaction;
use quorate_sql_types::{Oid, Result};

use super::attach::share_identities;
use super::derived_key::add_key_aliases;
use super::inherit::{Occasion, inherit_parts};
use super::{forget_part, lock_ancestors, lock_tree, open_partitions, with_ancestors};
use crate::parts::{Inputs, Locks, Lookup, Statement};
use crate::removal::Removal;
use crate::table::concurrent::{begin_step, commit_step};
use crate::table::{Contents, Editor, bind_table_expression, parsed};

const FINALIZE: &str = "To complete the earlier DETACH PARTITION, repeat it with FINALIZE.";

pub(super) async fn detach(
    statement: &mut Statement<'_>,
    parent: &Table,
    name: &QualifiedName,
    change: &PartitionChange,
) -> Result<()> {
    if matches!(change, PartitionChange::DetachConcurrently) {
        check_concurrent_detach(statement.lookup(), &statement.inputs, parent)?;
    }
    let found = statement.lookup().find(name)?;
    if found.parent() != Some(parent.oid) {
        return Err(error!(
            UNDEFINED_TABLE,
            "relation \"{}\" is not a partition of relation \"{}\"", name.name, parent.name
        ));
    }
    let table = found.oid();
    lock_tree(statement.locks(), table, TableLock::ShareUpdateExclusive).await?;
    let name = &name.name;
    let is_detaching = statement.lookup().shared_table(table)?.is_detaching();
    match change {
        PartitionChange::FinalizeDetach if !is_detaching => {
            return Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot complete detaching partition \"{name}\""
            )
            .with_detail("FINALIZE only completes an interrupted DETACH PARTITION CONCURRENTLY."));
        }
        PartitionChange::FinalizeDetach => {}
        _ if is_detaching => {
            return Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot detach partition \"{name}\""
            )
            .with_hint(FINALIZE));
        }
        PartitionChange::DetachConcurrently if keys_into(statement.catalog(), table).is_empty() => {
            hide_partition(statement, table).await?;
        }
        // The strong lock keeps writers from referencing the partition's rows after the check.
        _ => {
            if matches!(change, PartitionChange::DetachConcurrently) {
                lock_both_sides_of_keys(statement.locks(), table).await?;
            }
            lock_ancestors(statement.locks(), table, TableLock::AccessExclusive).await?;
            check_unreferenced(statement, table).await?;
        }
    }
    if statement.lookup().shared_table(table)?.is_detaching() {
        for ancestor in with_ancestors(statement.catalog(), parent.oid) {
            statement.locks().outwait_holders(ancestor, TableLock::AccessExclusive).await?;
        }
    }
    statement.locks().lock_access_exclusive(table).await?;
    statement.executor().check_no_events(table, "ALTER TABLE").await?;
    open_partitions(statement, table, TableLock::AccessExclusive).await?;
    if !matches!(change, PartitionChange::Detach) {
        keep_bound_as_check(statement, table).await?;
    }
    remove_from_parent(statement, table).await
}

fn check_concurrent_detach(lookup: Lookup<'_>, inputs: &Inputs<'_>, parent: &Table) -> Result<()> {
    if inputs.is_in_block {
        return Err(error!(
            ACTIVE_SQL_TRANSACTION,
            "ALTER TABLE ... DETACH CONCURRENTLY cannot run inside a transaction block"
        ));
    }
    let siblings = lookup.catalog().partitions(parent.oid);
    if siblings.default.is_some() {
        return Err(error!(
            OBJECT_NOT_IN_PREREQUISITE_STATE,
            "DETACH PARTITION CONCURRENTLY does not work beside a default partition"
        ));
    }
    let Some(pending) = siblings.detaching else { return Ok(()) };
    let name = &lookup.shared_table(pending)?.name;
    let schema = lookup.catalog().schema(parent.schema).map_or("", |schema| &schema.name);
    let parent = format!("{schema}.{}", parent.name);
    Err(error!(
        OBJECT_NOT_IN_PREREQUISITE_STATE,
        "partition \"{name}\" already pending detach in partitioned table \"{parent}\""
    )
    .with_hint(FINALIZE))
}

/// A writer locks the referencing table and then the parent, but a transaction that has read the
/// parent has the opposite order. So no fixed order avoids deadlocks.
async fn lock_both_sides_of_keys(locks: &mut Locks<'_>, partition: Oid) -> Result<()> {
    let ancestors = with_ancestors(locks.catalog(), partition).into_iter().skip(1).rev();
    let referenced = ancestors.chain(locks.catalog().partition_tree(partition));
    let referenced = Vec::from_iter(referenced.map(|oid| (oid, TableLock::AccessExclusive)));
    let keys = keys_into(locks.catalog(), partition);
    let referencing = Vec::from_iter(keys.iter().map(|(child, _)| (child.oid, TableLock::Share)));
    locks.lock_in_either_order(&referenced, &referencing).await
}

async fn hide_partition(statement: &mut Statement<'_>, table: Oid) -> Result<()> {
    // The parent's foreign keys will no longer find these rows. So first all writers of the
    // referenced tables must learn that the copies act by themselves.
    let mut changed = statement.lookup().table(table)?;
    let referenced = referenced_by_copies(statement.lookup(), table)?;
    if !referenced.is_empty() {
        for key in &statement.lookup().shared_table(table)?.foreign_keys {
            forget_part(&mut changed, Part::Constraint(key.oid));
        }
        commit_table(statement.transaction(), changed.clone()).await?;
    }
    for oid in referenced {
        statement.locks().lock_object(oid, TableLock::ShareUpdateExclusive, Wait::Block).await?;
        statement.locks().outwait_holders(oid, TableLock::Share).await?;
    }
    changed.partition.iter_mut().for_each(|partition| partition.is_detaching = true);
    commit_table(statement.transaction(), changed).await
}

async fn commit_table(transaction: &mut SqlTransaction, table: Table) -> Result<()> {
    let mut step = begin_step(transaction).await?;
    step.put(Object::Table(table.into()));
    commit_step(transaction, step).await
}

/// The tables that its inherited foreign keys reference, with their partitions.
fn referenced_by_copies(lookup: Lookup<'_>, table: Oid) -> Result<Vec<Oid>> {
    let table = lookup.shared_table(table)?;
    let copies = table.foreign_keys.iter().filter(|key| table.inheritance_of(key.oid).is_some());
    Ok(copies.flat_map(|key| lookup.catalog().partition_tree(key.parent)).collect())
}

/// The foreign keys that reach a partition's rows through its ancestors, each with its table.
pub(super) fn keys_into(catalog: &Catalog, partition: Oid) -> Vec<(Arc<Table>, ForeignKey)> {
    let ancestors = with_ancestors(catalog, partition).into_iter().skip(1);
    let keys = ancestors.flat_map(|ancestor| catalog.references_to(ancestor));
    keys.map(|(child, key)| (child.clone(), key.clone())).collect()
}

async fn check_unreferenced(statement: &mut Statement<'_>, partition: Oid) -> Result<()> {
    lock_tree(statement.locks(), partition, TableLock::AccessExclusive).await?;
    let leaving = statement.lookup().shared_table(partition)?;
    for (child, key) in keys_into(statement.catalog(), partition) {
        statement.locks().lock_object(child.oid, TableLock::Share, Wait::Block).await?;
        if !key.is_unenforced {
            statement.enforcer().refuse_references_into(&leaving, child.oid, key.oid).await?;
        }
    }
    Ok(())
}

/// PostgreSQL leaves this constraint after CONCURRENTLY. All rows already obey it.
async fn keep_bound_as_check(statement: &mut Statement<'_>, table: Oid) -> Result<()> {
    let partition = statement.lookup().shared_table(table)?;
    // The printed condition compares by the rules of the columns themselves.
    let is_plain = |key: &PartitionKey| {
        key.strategy != PartitionStrategy::Hash
            && key.columns.iter().all(|part| part.class.is_none() && part.collation.is_none())
    };
    if !statement
        .catalog()
        .ancestors(&partition)
        .flat_map(|above| &above.partition_key)
        .all(is_plain)
    {
        return Ok(());
    }
    let Some(text) = statement.bind(|scope| print_partition_constraint(&partition, scope))? else {
        return Ok(());
    };
    let source = parsed(&text, statement.host)?;
    let sql = bind_table_expression(
        &mut statement.writer,
        statement.host,
        &partition,
        &source,
        Purpose::Check,
    )
    .await?
    .sql;
    if follows_from_checks(statement.lookup(), statement.host, &partition, &sql)? {
        return Ok(());
    }
    let check = Constraint::new(None, Rule::Check(source), 0);
    let mut editor = Editor { contents: Contents::Empty, ..Editor::new(statement, table)? };
    editor.add_constraints(&[check]).await?;
    editor.save();
    let below = statement.catalog().partition_tree(table).split_off(1);
    Box::pin(inherit_parts(statement, &below, [].into(), Occasion::Creation)).await
}

fn follows_from_checks(
    lookup: Lookup<'_>,
    host: &dyn Host,
    table: &Table,
    condition: &StoredSql,
) -> Result<bool> {
    let compile =
        |sql| lookup.bind(host, |scope| compile_expression(sql, table, Purpose::Check, scope));
    let mut facts = Vec::new();
    for check in table.checks.iter().filter(|check| check.is_valid) {
        facts.extend(compile(&check.condition)?.into_conjuncts());
    }
    Ok(compile(condition)?.follows_from(&facts))
}

/// The table keeps its indexes and constraints, but loses its parent's triggers and identities.
async fn remove_from_parent(statement: &mut Statement<'_>, table: Oid) -> Result<()> {
    // Their writers would look for these rows only below the parent.
    for oid in referenced_by_copies(statement.lookup(), table)? {
        statement.locks().lock_object(oid, TableLock::ShareRowExclusive, Wait::Block).await?;
        statement.executor().check_no_events(oid, "ALTER TABLE").await?;
    }
    let mut editor = Editor::new(statement, table)?;
    let parts = editor.table.inherited().iter().map(|tie| Address { object: table, part: tie.own });
    let triggers = Vec::from_iter(parts.filter(|address| matches!(address.part, Part::Trigger(_))));
    editor.table.partition = None;
    editor.save();
    let tree = statement.catalog().partition_tree(table);
    share_identities(&mut statement.writer, &tree)?;
    // Its foreign keys are now its own.
    for key in &statement.lookup().shared_table(table)?.foreign_keys {
        if statement.lookup().shared_table(key.parent)?.is_partitioned() {
            lock_tree(statement.locks(), key.parent, TableLock::ShareUpdateExclusive).await?;
            let partitions = statement.catalog().children(key.parent);
            add_key_aliases(&mut statement.writer, partitions).await?;
        }
    }
    Removal::new(statement).run(&triggers, Behavior::Restrict).await
}
