//! TRUNCATE, LOCK TABLE, REINDEX, ANALYZE and VACUUM.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_bind::is_security_invoker;
use quorate_sql_parser::ddl::{
    Behavior, Lock, LockMode, LockedTables, MaintainedTable, Maintenance, NamedTable, ObjectKind,
    Reach, Reindex, SequenceOptions, Truncate,
};
use quorate_sql_schema::{Privileges, Relation, Table, TableLock, TriggerTiming, Wait};
use quorate_sql_store::Task;
use quorate_sql_types::{Notice, Oid, Result, SqlState};

use crate::Context;
use crate::context::wrong_kind;
use crate::table::position_of;

impl Context<'_> {
    pub(crate) async fn truncate(&mut self, truncate: &Truncate) -> Result<()> {
        let tables = self.tables_to_truncate(truncate).await?;
        for &table in &tables {
            self.check_no_events(table, "TRUNCATE").await?;
        }
        let triggered = if truncate.fires_triggers { &tables[..] } else { &[] };
        Box::pin(self.enforcer().fire_on_truncate(triggered, TriggerTiming::Before)).await?;
        let mut former = Vec::new();
        for &table in &tables {
            if truncate.restarts_identity {
                let restart = SequenceOptions { restart: Some(None), ..SequenceOptions::default() };
                for sequence in self.seize_sequences_of(table).await? {
                    self.check_owner(sequence.owner, "sequence", &sequence.name)?;
                    self.alter_sequence(&sequence, &restart).await?;
                }
            }
            former.extend(self.catalog().table(table).cloned());
            let mut editor = self.edit(table)?;
            editor.renew_storage().await?;
            editor.save();
        }
        self.transaction.log_truncation(&former);
        Box::pin(self.enforcer().fire_on_truncate(triggered, TriggerTiming::After)).await
    }

    /// Locks the named tables, and all that reference them.
    async fn tables_to_truncate(&mut self, truncate: &Truncate) -> Result<Vec<Oid>> {
        let mut tables = Vec::new();
        for NamedTable { name, reach } in &truncate.tables {
            match self
                .open_with(
                    name,
                    TableLock::AccessExclusive,
                    Wait::Block,
                    Some(Privileges::TRUNCATE),
                )
                .await?
            {
                Relation::Table(table) if table.is_partitioned() && *reach == Reach::Only => {
                    return Err(error!(
                        WRONG_OBJECT_TYPE,
                        "cannot truncate only a partitioned table"
                    )
                    .with_hint("Leave out ONLY, or truncate the partitions directly."));
                }
                Relation::Table(table) if table.materialized.is_none() => {
                    for oid in self.catalog().attached_tree(table.oid) {
                        self.transaction
                            .lock_object(oid, TableLock::AccessExclusive, Wait::Block)
                            .await?;
                        tables.push(oid);
                    }
                }
                other => return Err(wrong_kind(&other, "table")),
            }
        }
        self.with_referring_tables(tables, truncate.behavior).await
    }

    async fn with_referring_tables(
        &mut self,
        mut tables: Vec<Oid>,
        behavior: Behavior,
    ) -> Result<Vec<Oid>> {
        let (mut known, mut done) = (BTreeSet::new(), 0);
        tables.retain(|table| known.insert(*table));
        while let Some(&parent) = tables.get(done) {
            let outsider = self
                .referring_tables(parent, behavior)
                .find(|it| !known.contains(&it.oid))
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
                    "Table \"{name}\" references \"{}\".",
                    self.table(parent)?.name
                ))
                .with_hint(format!(
                    "Truncate table \"{name}\" at the same time, or use TRUNCATE ... CASCADE."
                )));
            }
            self.rights().require(child.oid, Privileges::TRUNCATE)?;
            // The key may be gone after the wait.
            self.seize(child.oid).await?;
            if self.referring_tables(parent, behavior).any(|other| other.oid == child.oid) {
                self.notify(format!("truncate cascades to table \"{name}\""));
                known.insert(child.oid);
                tables.push(child.oid);
            }
        }
        Ok(tables)
    }

    /// A foreign key reaches a partition through any of its ancestors. A key that is not enforced
    /// forbids nothing, but CASCADE follows it, as in PostgreSQL.
    fn referring_tables(
        &self,
        table: Oid,
        behavior: Behavior,
    ) -> impl Iterator<Item = &Arc<Table>> {
        let catalog = self.catalog();
        self.with_ancestors(table)
            .into_iter()
            .flat_map(|oid| catalog.references_to(oid))
            .filter(move |(_, key)| !key.is_unenforced || behavior == Behavior::Cascade)
            .map(|(child, _)| child)
    }

    pub(crate) async fn reindex(&mut self, reindex: &Reindex) -> Result<()> {
        let mode = if reindex.is_concurrent {
            TableLock::ShareUpdateExclusive
        } else {
            TableLock::AccessExclusive
        };
        // All locks come first, because the steps of a concurrent build share only earlier ones.
        for oid in self.open_to_reindex(reindex, mode).await? {
            let Some(Relation::Index(table, place)) = self.catalog().relation(oid).cloned() else {
                continue;
            };
            match &table.indexes[place] {
                index if reindex.is_concurrent && !index.is_primary() && index.is_ready() => {
                    Box::pin(self.reindex_concurrently(table.oid, index)).await?;
                }
                _ => self.rebuild_indexes(table.oid, Some(place)).await?,
            }
        }
        Ok(())
    }

    /// Locks the tables, and returns the indexes.
    async fn open_to_reindex(
        &mut self,
        Reindex { kind, name, .. }: &Reindex,
        mode: TableLock,
    ) -> Result<Vec<Oid>> {
        let whole = match (kind, name) {
            (ObjectKind::Index | ObjectKind::Table, Some(name)) => {
                let relation =
                    self.open_with(name, mode, Wait::Block, Some(Privileges::MAINTAIN)).await?;
                return match (kind, &relation) {
                    _ if relation.is_partitioned() && kind.noun() == relation.noun() => {
                        self.indexes_below(&relation, mode).await
                    }
                    (ObjectKind::Index, Relation::Index(..)) => Ok(vec![relation.oid()]),
                    (ObjectKind::Table, Relation::Table(table)) => Ok(self.indexes_of(table.oid)),
                    _ => Err(wrong_kind(&relation, kind.noun())),
                };
            }
            (ObjectKind::Schema, Some(name)) => self.find_schema(&name.name)?.oid,
            (_, Some(name))
                if self
                    .catalog()
                    .database_named(&name.name)
                    .is_none_or(|it| it.oid != self.database) =>
            {
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    "can only reindex the currently open database"
                ));
            }
            _ => self.database,
        };
        self.catalog()
            .header(whole)
            .map_or(Ok(()), |it| self.check_owner(it.owner, it.noun, it.name))?;
        let within = self
            .catalog()
            .relations(self.database)
            .filter(|it| [self.database, it.schema()].contains(&whole));
        let mut indexes = Vec::new();
        for table in Vec::from_iter(within.filter(|it| self.may_maintain(it)).map(Relation::oid)) {
            self.transaction.lock_object(table, mode, Wait::Block).await?;
            indexes.extend(self.indexes_of(table));
        }
        Ok(indexes)
    }

    /// The primary index has no entries to build.
    pub(crate) async fn rebuild_indexes(&mut self, table: Oid, only: Option<usize>) -> Result<()> {
        let mut editor = self.edit(table)?;
        for place in only.map_or(0..editor.table.indexes.len(), |place| place..place + 1) {
            let index = &editor.table.indexes[place];
            if !index.is_primary() && index.is_ready() {
                let _task = editor.context.transaction.report_task(Task::Reindex(index.oid), table);
                editor.build_index(place).await?;
            }
        }
        Ok(())
    }

    pub(crate) fn indexes_of(&self, table: Oid) -> Vec<Oid> {
        let indexes = self.catalog().table(table).into_iter().flat_map(|table| &table.indexes);
        indexes.map(|index| index.oid).collect()
    }

    /// The owner of a database may maintain all its tables, except those of other sessions.
    fn may_maintain(&self, relation: &Relation) -> bool {
        let Relation::Table(table) = relation else { return false };
        let owns_database =
            self.catalog().database(self.database).is_some_and(|it| self.acts_as(it.owner));
        (owns_database || self.rights().on(table.oid).contains(Privileges::MAINTAIN))
            && (!self.catalog().is_temporary(table.schema)
                || self.path().temporary == Some(table.schema))
    }

    pub(crate) async fn lock_tables(&mut self, lock: &Lock) -> Result<()> {
        let mode = table_lock(lock.mode);
        let wait = if lock.is_impatient { Wait::NoWait } else { Wait::Block };
        for NamedTable { name, reach } in &lock.relations {
            let relation = self.open_with(name, mode, wait, Some(lock_privileges(mode))).await?;
            if !is_lockable(&relation) {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    "cannot lock relation \"{}\"",
                    relation.name()
                ));
            }
            if *reach == Reach::Partitions || !relation.is_partitioned() {
                self.lock_below(relation, mode, wait).await?;
            }
        }
        Ok(())
    }

    /// The lock of a view extends to all that it reads, and that of a table to its partitions.
    async fn lock_below(&mut self, relation: Relation, mode: TableLock, wait: Wait) -> Result<()> {
        let (mut pending, mut seen) = (vec![relation], BTreeSet::new());
        while let Some(relation) = pending.pop() {
            self.lock_partitions(relation.oid(), mode, wait).await?;
            let Relation::View(view) = relation else { continue };
            let user = if is_security_invoker(&view) { self.user() } else { view.owner };
            for oid in view.query.bindings.iter().map(|binding| binding.oid) {
                if !self.catalog().relation(oid).is_some_and(is_lockable) {
                    continue;
                }
                // Each view needs the right, also if another one has led to the same relation.
                self.catalog().rights(user, self.database).require(oid, lock_privileges(mode))?;
                if seen.insert(oid) {
                    self.transaction.lock_object(oid, mode, wait).await?;
                    pending.extend(self.catalog().relation(oid).cloned());
                }
            }
        }
        Ok(())
    }

    /// Nodes remove old versions by themselves, so VACUUM only checks its arguments.
    pub(crate) async fn maintain(
        &mut self,
        work: Maintenance,
        named: &[MaintainedTable],
        locked: LockedTables,
    ) -> Result<()> {
        let mut tables = Vec::new();
        for table in named {
            let Some(root) = self.maintained(work, table)? else { continue };
            let tree = if table.only { vec![root] } else { self.catalog().partition_tree(root) };
            // As in PostgreSQL, each partition needs the right too.
            let permitted = tree.into_iter().filter(|oid| {
                self.catalog().relation(*oid).is_some_and(|own| self.may_maintain(own))
            });
            tables.extend(permitted.map(|oid| (oid, &table.columns[..])));
        }
        if named.is_empty() {
            let is_own = |it: &&Relation| self.may_maintain(it);
            let own = self.catalog().relations(self.database).filter(is_own);
            tables.extend(own.map(|table| (table.oid(), &[][..])));
        }
        if work == Maintenance::Vacuum {
            return Ok(());
        }
        for (oid, names) in tables {
            if locked == LockedTables::Skip && !self.try_lock_to_analyze(oid).await? {
                continue;
            }
            self.transaction.lock_object(oid, TableLock::AccessShare, Wait::Block).await?;
            // The planner derives the statistics of a partitioned table from its leaves.
            if let Some(table) =
                self.catalog().table(oid).filter(|own| !own.is_partitioned()).cloned()
            {
                let is_named = |&position: &usize| {
                    names.is_empty() || names.contains(&table.columns[position].name)
                };
                let columns = (0..table.columns.len()).filter(is_named).collect();
                self.transaction.analyze(&table, columns, self.statistics_target).await?;
            }
        }
        Ok(())
    }

    /// Warns if the table is locked.
    async fn try_lock_to_analyze(&mut self, table: Oid) -> Result<bool> {
        let before = self.transaction.savepoint()?;
        match self.transaction.lock_object(table, TableLock::AccessShare, Wait::NoWait).await {
            Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {}
            result => return result.map(|()| true),
        }
        self.transaction.rollback_to(&before);
        if let Ok(Table { name, .. }) = self.table(table) {
            let warning = format!("skipping analyze of \"{name}\" --- lock not available");
            self.notices.push(Notice::warning(SqlState::LOCK_NOT_AVAILABLE, warning));
        }
        // The rollback has ended the statement.
        self.transaction.begin_ddl().await.map(|()| false)
    }

    pub(crate) async fn set_statistics_target(
        &mut self,
        mut table: Arc<Table>,
        column: &str,
        target: i64,
    ) -> Result<()> {
        let (target, position) = (self.checked_target(target).await?, position_of(&table, column)?);
        Arc::make_mut(&mut table).columns[position].statistics_target = target;
        self.put_relation(Relation::Table(table));
        Ok(())
    }

    /// `None` if the statement skips the relation.
    fn maintained(&mut self, work: Maintenance, named: &MaintainedTable) -> Result<Option<Oid>> {
        if work == Maintenance::Vacuum && !named.columns.is_empty() {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "ANALYZE option must be specified when a column list is provided"
            ));
        }
        let (verb, name) =
            (if work == Maintenance::Analyze { "analyze" } else { "vacuum" }, &named.name.name);
        let warning = match &self.find(&named.name)? {
            relation @ Relation::Table(table) if self.may_maintain(relation) => {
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
            Relation::Table(_) => format!("permission denied to {verb} \"{name}\", skipping it"),
            _ => {
                format!("skipping \"{name}\" --- cannot {verb} non-tables or special system tables")
            }
        };
        self.notices.push(Notice::warning(SqlState::WARNING, warning));
        Ok(None)
    }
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
