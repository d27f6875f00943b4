//! TRUNCATE, LOCK TABLE, ANALYZE and VACUUM.

use std::collections::BTreeSet;

use quorate_sql_parser::ddl::{
    Lock, LockMode, MaintainedTable, Maintenance, SequenceOptions, Truncate,
};
use quorate_sql_schema::{Privileges, Relation, RelationUse, Table, TableLock, Wait};
use quorate_sql_types::{Notice, Oid, Result, SqlState};

use crate::Context;
use crate::table::{Contents, Editor, position_of};

impl Context<'_> {
    pub(crate) async fn truncate(&mut self, truncate: &Truncate) -> Result<()> {
        for name in &truncate.tables {
            let table = Table::clone(&*self.open_table(name, TableLock::AccessExclusive).await?);
            if truncate.restarts_identity {
                let restart = SequenceOptions { restart: Some(None), ..SequenceOptions::default() };
                for sequence in self.seize_sequences_of(table.oid).await? {
                    self.alter_sequence(&sequence, &restart).await?;
                }
            }
            let mut editor = Editor { context: self, table, contents: Contents::Stored };
            editor.renew_storage().await?;
            editor.save();
        }
        Ok(())
    }

    pub(crate) async fn lock_tables(&mut self, lock: &Lock) -> Result<()> {
        let mode = table_lock(lock.mode);
        let wait = if lock.is_impatient { Wait::NoWait } else { Wait::Block };
        for name in &lock.relations {
            let relation = self.open(name, mode, wait).await?;
            if !is_lockable(&relation) {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    "cannot lock relation \"{}\"",
                    relation.name()
                ));
            }
            self.lock_below(relation, mode, wait).await?;
        }
        Ok(())
    }

    /// The lock of a view extends to all that it reads.
    async fn lock_below(&mut self, relation: Relation, mode: TableLock, wait: Wait) -> Result<()> {
        let (mut pending, mut seen) = (vec![relation], BTreeSet::new());
        while let Some(relation) = pending.pop() {
            let Relation::View(view) = relation else { continue };
            for binding in &view.query.bindings {
                let oid = binding.oid;
                if self.catalog().relation(oid).is_some_and(is_lockable) && seen.insert(oid) {
                    let used = RelationUse {
                        view_owner: Some(view.owner),
                        ..RelationUse::new(oid, mode, Privileges::SELECT)
                    };
                    self.catalog().check_rights(self.user(), &[used])?;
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
    ) -> Result<()> {
        let mut tables = Vec::new();
        for table in named {
            tables.extend(self.maintained(work, table)?);
        }
        if named.is_empty() {
            let is_own =
                |it: &&Relation| matches!(it, Relation::Table(it) if self.acts_as(it.owner));
            tables
                .extend(self.catalog().relations(self.database).filter(is_own).map(Relation::oid));
        }
        if work == Maintenance::Vacuum {
            return Ok(());
        }
        for oid in tables {
            self.transaction.lock_object(oid, TableLock::AccessShare, Wait::Block).await?;
            if let Some(table) = self.catalog().table(oid).cloned() {
                self.transaction.analyze(&table).await?;
            }
        }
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
        let warning = match self.find(&named.name)? {
            Relation::Table(table) if self.acts_as(table.owner) => {
                named
                    .columns
                    .iter()
                    .try_for_each(|column| position_of(&table, column).map(drop))?;
                return Ok(Some(table.oid));
            }
            Relation::Table(_) => format!("permission denied to {verb} \"{name}\", skipping it"),
            _ => {
                format!("skipping \"{name}\" --- cannot {verb} non-tables or special system tables")
            }
        };
        self.notices.push(Notice::warning(SqlState::WARNING, warning));
        Ok(None)
    }
}

fn is_lockable(relation: &Relation) -> bool {
    matches!(relation, Relation::Table(_) | Relation::View(_))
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
