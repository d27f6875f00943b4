//! TRUNCATE, LOCK TABLE, REINDEX, ANALYZE and VACUUM.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_bind::is_security_invoker;
use quorate_sql_parser::ddl::{
    Behavior, Lock, LockMode, LockedTables, MaintainedTable, Maintenance, NamedTable, ObjectKind,
    Reach, Reindex, SequenceOptions, Truncate,
};
use quorate_sql_schema::{Catalog, Privileges, Relation, Table, TableLock, TriggerTiming, Wait};
use quorate_sql_store::{Identities, Task};
use quorate_sql_types::{Notice, Oid, Result, SqlState};

use crate::errors::wrong_kind;
use crate::parts::{Inputs, Locks, Lookup, Notices, Statement, Writer};
use crate::sequence::{alter_sequence, lock_sequences_of};
use crate::table::concurrent::reindex_concurrently;
use crate::table::partition::index::indexes_below;
use crate::table::partition::{lock_partitions, with_ancestors};
use crate::table::{Editor, position_of};
use crate::tuning::checked_target;

pub(crate) async fn truncate_tables(
    statement: &mut Statement<'_>,
    truncate: &Truncate,
) -> Result<()> {
    let tables =
        tables_to_truncate(&mut statement.writer.locks, &mut statement.notices, truncate).await?;
    for &table in &tables {
        statement.executor().check_no_events(table, "TRUNCATE").await?;
    }
    let triggered = if truncate.fires_triggers { &tables[..] } else { &[] };
    Box::pin(statement.enforcer().fire_on_truncate(triggered, TriggerTiming::Before)).await?;
    let mut former = Vec::new();
    for &table in &tables {
        if truncate.restarts_identity {
            let restart = SequenceOptions { restart: Some(None), ..SequenceOptions::default() };
            for sequence in lock_sequences_of(statement.locks(), table).await? {
                statement.lookup().check_owner(sequence.owner, "sequence", &sequence.name)?;
                alter_sequence(&mut statement.writer, statement.host, &sequence, &restart).await?;
            }
        }
        former.extend(statement.catalog().table(table).cloned());
        let mut editor = Editor::new(statement, table)?;
        editor.renew_storage().await?;
        editor.save();
    }
    let identities =
        if truncate.restarts_identity { Identities::Restart } else { Identities::Continue };
    statement.transaction().log_truncation(&former, identities);
    Box::pin(statement.enforcer().fire_on_truncate(triggered, TriggerTiming::After)).await
}

/// Locks the named tables, and all that reference them.
async fn tables_to_truncate(
    locks: &mut Locks<'_>,
    notices: &mut Notices<'_>,
    truncate: &Truncate,
) -> Result<Vec<Oid>> {
    let mut tables = Vec::new();
    for NamedTable { name, reach } in &truncate.tables {
        match locks
            .open_with(name, TableLock::AccessExclusive, Wait::Block, Some(Privileges::TRUNCATE))
            .await?
        {
            Relation::Table(table) if table.is_partitioned() && *reach == Reach::Only => {
                return Err(error!(WRONG_OBJECT_TYPE, "cannot truncate only a partitioned table")
                    .with_hint("Leave out ONLY, or truncate the partitions directly."));
            }
            Relation::Table(table) if table.materialized.is_none() => {
                for oid in locks.catalog().attached_tree(table.oid) {
                    locks.lock_object(oid, TableLock::AccessExclusive, Wait::Block).await?;
                    tables.push(oid);
                }
            }
            other => return Err(wrong_kind(&other, "table")),
        }
    }
    with_referring_tables(locks, notices, tables, truncate.behavior).await
}

async fn with_referring_tables(
    locks: &mut Locks<'_>,
    notices: &mut Notices<'_>,
    mut tables: Vec<Oid>,
    behavior: Behavior,
) -> Result<Vec<Oid>> {
    let mut known = BTreeSet::new();
    let mut done = 0;
    tables.retain(|table| known.insert(*table));
    while let Some(&parent) = tables.get(done) {
        let outsider = referring_tables(locks.catalog(), parent, behavior)
            .find(|child| !known.contains(&child.oid))
            .cloned();
        let Some(child) = outsider else {
            done += 1;
            continue;
        };
        let name = &child.name;
        if behavior == Behavior::Restrict {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "cannot truncate a table referenced in a foreign key constraint"
            )
            .with_detail(format!(
                "A foreign key of \"{name}\" points to \"{}\".",
                locks.lookup().table(parent)?.name
            ))
            .with_hint(format!("Add \"{name}\" to the statement, or add CASCADE.")));
        }
        locks.lookup().rights().require(child.oid, Privileges::TRUNCATE)?;
        // The key may be gone after the wait.
        locks.lock_access_exclusive(child.oid).await?;
        if referring_tables(locks.catalog(), parent, behavior).any(|other| other.oid == child.oid) {
            notices.notify(format!("truncate cascades to table \"{name}\""));
            known.insert(child.oid);
            tables.push(child.oid);
        }
    }
    Ok(tables)
}

/// A foreign key reaches a partition through any of its ancestors. A key that is not enforced
/// forbids nothing, but CASCADE follows it, as in PostgreSQL.
fn referring_tables(
    catalog: &Catalog,
    table: Oid,
    behavior: Behavior,
) -> impl Iterator<Item = &Arc<Table>> {
    with_ancestors(catalog, table)
        .into_iter()
        .flat_map(|oid| catalog.references_to(oid))
        .filter(move |(_, key)| !key.is_unenforced || behavior == Behavior::Cascade)
        .map(|(child, _)| child)
}

pub(crate) async fn reindex_objects(
    statement: &mut Statement<'_>,
    reindex: &Reindex,
) -> Result<()> {
    let mode = if reindex.is_concurrent {
        TableLock::ShareUpdateExclusive
    } else {
        TableLock::AccessExclusive
    };
    // All locks come first, because the steps of a concurrent build share only earlier ones.
    for oid in
        open_to_reindex(&mut statement.writer.locks, &statement.inputs, reindex, mode).await?
    {
        let Some(Relation::Index(table, place)) = statement.catalog().relation(oid).cloned() else {
            continue;
        };
        match &table.indexes[place] {
            index if reindex.is_concurrent && index.is_exclusion() => {
                let name = &index.name;
                let refusal = error!(
                    FEATURE_NOT_SUPPORTED,
                    "cannot reindex exclusion constraint index \"{name}\" concurrently"
                );
                if reindex.kind == ObjectKind::Index {
                    return Err(refusal);
                }
                let message = format!("{}, skipping", refusal.message);
                statement.notices.push(Notice::warning(refusal.code, message));
            }
            index if reindex.is_concurrent && !index.is_primary() && index.is_ready() => {
                Box::pin(reindex_concurrently(statement, table.oid, index)).await?;
            }
            _ => rebuild_indexes(statement, table.oid, Some(place)).await?,
        }
    }
    Ok(())
}

/// Locks the tables, and returns the indexes.
async fn open_to_reindex(
    locks: &mut Locks<'_>,
    inputs: &Inputs<'_>,
    Reindex { kind, name, .. }: &Reindex,
    mode: TableLock,
) -> Result<Vec<Oid>> {
    let whole = match (kind, name) {
        (ObjectKind::Index | ObjectKind::Table, Some(name)) => {
            let relation =
                locks.open_with(name, mode, Wait::Block, Some(Privileges::MAINTAIN)).await?;
            return match (kind, &relation) {
                _ if relation.is_partitioned() && kind.noun() == relation.noun() => {
                    indexes_below(locks, inputs, &relation, mode).await
                }
                (ObjectKind::Index, Relation::Index(..)) => Ok(vec![relation.oid()]),
                (ObjectKind::Table, Relation::Table(table)) => {
                    Ok(indexes_of(locks.catalog(), table.oid))
                }
                _ => Err(wrong_kind(&relation, kind.noun())),
            };
        }
        (ObjectKind::Schema, Some(name)) => locks.lookup().find_schema(&name.name)?.oid,
        (_, Some(name))
            if locks
                .catalog()
                .database_named(&name.name)
                .is_none_or(|named| named.oid != locks.database()) =>
        {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "REINDEX works only on the session's own database"
            ));
        }
        _ => locks.database(),
    };
    locks.catalog().header(whole).map_or(Ok(()), |header| {
        locks.lookup().check_owner(header.owner, header.noun, header.name)
    })?;
    let within = locks
        .catalog()
        .relations(locks.database())
        .filter(|relation| [locks.database(), relation.schema()].contains(&whole));
    let mut indexes = Vec::new();
    for table in Vec::from_iter(
        within.filter(|relation| may_maintain(locks.lookup(), relation)).map(Relation::oid),
    ) {
        locks.lock_object(table, mode, Wait::Block).await?;
        indexes.extend(indexes_of(locks.catalog(), table));
    }
    Ok(indexes)
}

/// The primary index has no entries to build.
pub(crate) async fn rebuild_indexes(
    statement: &mut Statement<'_>,
    table: Oid,
    only: Option<usize>,
) -> Result<()> {
    let mut editor = Editor::new(statement, table)?;
    for place in only.map_or(0..editor.table.indexes.len(), |place| place..place + 1) {
        let index = &editor.table.indexes[place];
        if !index.is_primary() && index.is_ready() {
            let _task = editor.statement.transaction().report_task(Task::Reindex(index.oid), table);
            editor.build_index(place).await?;
        }
    }
    Ok(())
}

pub(crate) fn indexes_of(catalog: &Catalog, table: Oid) -> Vec<Oid> {
    let indexes = catalog.table(table).into_iter().flat_map(|table| &table.indexes);
    indexes.map(|index| index.oid).collect()
}

/// The owner of a database may maintain all its tables, except those of other sessions.
fn may_maintain(lookup: Lookup<'_>, relation: &Relation) -> bool {
    let Relation::Table(table) = relation else { return false };
    let owns_database = lookup
        .catalog()
        .database(lookup.database())
        .is_some_and(|database| lookup.acts_as(database.owner));
    (owns_database || lookup.rights().on(table.oid).contains(Privileges::MAINTAIN))
        && (!lookup.catalog().is_temporary(table.schema)
            || lookup.path().temporary == Some(table.schema))
}

pub(crate) async fn lock_tables(locks: &mut Locks<'_>, lock: &Lock) -> Result<()> {
    let mode = table_lock(lock.mode);
    let wait = if lock.is_impatient { Wait::NoWait } else { Wait::Block };
    for NamedTable { name, reach } in &lock.relations {
        let relation = locks.open_with(name, mode, wait, Some(lock_privileges(mode))).await?;
        if !is_lockable(&relation) {
            return Err(error!(WRONG_OBJECT_TYPE, "cannot lock relation \"{}\"", relation.name()));
        }
        if *reach == Reach::Partitions || !relation.is_partitioned() {
            lock_below(locks, relation, mode, wait).await?;
        }
    }
    Ok(())
}

/// The lock of a view extends to all that it reads, and that of a table to its partitions.
async fn lock_below(
    locks: &mut Locks<'_>,
    relation: Relation,
    mode: TableLock,
    wait: Wait,
) -> Result<()> {
    let mut pending = vec![relation];
    let mut seen = BTreeSet::new();
    while let Some(relation) = pending.pop() {
        lock_partitions(locks, relation.oid(), mode, wait).await?;
        let Relation::View(view) = relation else { continue };
        let user = if is_security_invoker(&view) { locks.user() } else { view.owner };
        for oid in view.query.bindings.iter().map(|binding| binding.oid) {
            if !locks.catalog().relation(oid).is_some_and(is_lockable) {
                continue;
            }
            // Each view needs the right, also if another one has led to the same relation.
            locks.catalog().rights(user, locks.database()).require(oid, lock_privileges(mode))?;
            if seen.insert(oid) {
                locks.lock_object(oid, mode, wait).await?;
                pending.extend(locks.catalog().relation(oid).cloned());
            }
        }
    }
    Ok(())
}

/// Nodes remove old versions by themselves, so VACUUM only checks its arguments.
pub(crate) async fn maintain(
    statement: &mut Statement<'_>,
    work: Maintenance,
    named: &[MaintainedTable],
    locked: LockedTables,
) -> Result<()> {
    let mut tables = Vec::new();
    for table in named {
        let Some(root) =
            table_to_maintain(statement.writer.lookup(), &mut statement.notices, work, table)?
        else {
            continue;
        };
        let tree = if table.only { vec![root] } else { statement.catalog().partition_tree(root) };
        // As in PostgreSQL, each partition needs the right too.
        let permitted = tree.into_iter().filter(|oid| {
            statement
                .catalog()
                .relation(*oid)
                .is_some_and(|own| may_maintain(statement.lookup(), own))
        });
        tables.extend(permitted.map(|oid| (oid, &table.columns[..])));
    }
    if named.is_empty() {
        let is_own = |relation: &&Relation| may_maintain(statement.lookup(), relation);
        let own = statement.catalog().relations(statement.database()).filter(is_own);
        tables.extend(own.map(|table| (table.oid(), &[][..])));
    }
    if work == Maintenance::Vacuum {
        return Ok(());
    }
    for (oid, names) in tables {
        if locked == LockedTables::Skip && !try_lock_to_analyze(statement, oid).await? {
            continue;
        }
        statement.locks().lock_object(oid, TableLock::AccessShare, Wait::Block).await?;
        // The planner derives the statistics of a partitioned table from its leaves.
        if let Some(table) =
            statement.catalog().table(oid).filter(|own| !own.is_partitioned()).cloned()
        {
            let is_named = |&position: &usize| {
                names.is_empty() || names.contains(&table.columns[position].name)
            };
            let columns = (0..table.columns.len()).filter(is_named).collect();
            let target = statement.inputs.statistics_target;
            statement.transaction().analyze(&table, columns, target).await?;
        }
    }
    Ok(())
}

/// Warns if the table is locked.
async fn try_lock_to_analyze(statement: &mut Statement<'_>, table: Oid) -> Result<bool> {
    let before = statement.transaction().savepoint()?;
    match statement.locks().lock_object(table, TableLock::AccessShare, Wait::NoWait).await {
        Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {}
        result => return result.map(|()| true),
    }
    statement.transaction().rollback_to(&before);
    if let Ok(Table { name, .. }) = statement.lookup().table(table) {
        let warning = format!("\"{name}\" is locked, and was not analyzed");
        statement.notices.push(Notice::warning(SqlState::LOCK_NOT_AVAILABLE, warning));
    }
    // The rollback has ended the statement.
    statement.transaction().begin_ddl().await.map(|()| false)
}

pub(crate) fn set_statistics_target(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    mut table: Arc<Table>,
    column: &str,
    target: i64,
) -> Result<()> {
    let target = checked_target(notices, target)?;
    let position = position_of(&table, column)?;
    Arc::make_mut(&mut table).columns[position].statistics_target = target;
    writer.put_relation(Relation::Table(table));
    Ok(())
}

/// `None` if the statement skips the relation.
fn table_to_maintain(
    lookup: Lookup<'_>,
    notices: &mut Notices<'_>,
    work: Maintenance,
    named: &MaintainedTable,
) -> Result<Option<Oid>> {
    if work == Maintenance::Vacuum && !named.columns.is_empty() {
        return Err(error!(FEATURE_NOT_SUPPORTED, "a list of columns needs ANALYZE"));
    }
    let verb = if work == Maintenance::Analyze { "analyze" } else { "vacuum" };
    let name = &named.name.name;
    let warning = match &lookup.find(&named.name)? {
        relation @ Relation::Table(table) if may_maintain(lookup, relation) => {
            named.columns.iter().try_for_each(|column| position_of(table, column).map(drop))?;
            if BTreeSet::from_iter(&named.columns).len() < named.columns.len() {
                return Err(error!(
                    DUPLICATE_COLUMN,
                    "a column of relation \"{name}\" appears more than once"
                ));
            }
            return Ok(Some(table.oid));
        }
        // vacuumdb names every table of the catalog.
        Relation::Virtual(table) if !table.is_view => return Ok(None),
        Relation::Table(_) => format!("no right to {verb} \"{name}\", so it is left out"),
        _ => format!("cannot {verb} \"{name}\", which is not a table"),
    };
    notices.push(Notice::warning(SqlState::WARNING, warning));
    Ok(None)
}

/// Each of these permits LOCK TABLE in this mode.
fn lock_privileges(mode: TableLock) -> Privileges {
    let strong =
        Privileges::MAINTAIN | Privileges::UPDATE | Privileges::DELETE | Privileges::TRUNCATE;
    match mode {
        TableLock::AccessShare => strong | Privileges::INSERT | Privileges::SELECT,
        TableLock::RowShare | TableLock::RowExclusive => strong | Privileges::INSERT,
        _ => strong,
    }
}

fn is_lockable(relation: &Relation) -> bool {
    match relation {
        Relation::Table(table) => table.materialized.is_none(),
        other => matches!(other, Relation::View(_)),
    }
}

fn table_lock(mode: LockMode) -> TableLock {
    match mode {
        LockMode::AccessShare => TableLock::AccessShare,
        LockMode::RowShare => TableLock::RowShare,
        LockMode::RowExclusive => TableLock::RowExclusive,
        LockMode::ShareUpdateExclusive => TableLock::ShareUpdateExclusive,
        LockMode::Share => TableLock::Share,
        LockMode::ShareRowExclusive => TableLock::ShareRowExclusive,
        LockMode::Exclusive => TableLock::Exclusive,
        LockMode::AccessExclusive => TableLock::AccessExclusive,
    }
}
