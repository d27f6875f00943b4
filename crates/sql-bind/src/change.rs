//! UPDATE, DELETE, RETURNING, and what they share with INSERT.

use std::sync::Arc;

use quorate_sql_parser::ast;
use quorate_sql_plan::expr::Vars;
use quorate_sql_plan::tree::{Action, Change, Definition, Kind, Lock, LockTarget, Node};
use quorate_sql_schema::{ColumnUse, Locking, Privileges, Relation, RowLock, Table, TableLock};
use quorate_sql_types::Result;

use crate::names::{Clause, Entry};
use crate::{Binder, Column, Purpose, Rows, error, unsupported};

/// The table that a statement changes.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a, 't> {
    pub(crate) table: &'a Arc<Table>,
    alias: Option<&'t str>,
    mention: usize,
    pub(crate) old: Vars,
    pub(crate) new: Vars,
}

impl<'a> Binder<'a> {
    pub(crate) fn target_entry(&self, target: Target<'a, '_>, row: Vars) -> Entry<'a> {
        let entry = self.table_entry(target.table, row, Some(target.mention));
        if let Some(alias) = target.alias { entry.renamed(alias) } else { entry }
    }

    pub(crate) fn need_at(
        &mut self,
        target: Target<'a, '_>,
        position: usize,
        privilege: Privileges,
    ) {
        let id = target.table.columns[position].id;
        self.need(target.mention, privilege).columns.push(ColumnUse { id, privilege });
    }

    pub(crate) fn change(&mut self, change: &ast::Change) -> Result<Rows<'a>> {
        let ast::Change { table, alias, action, returning } = change;
        let target = self.target(table, alias.as_deref())?;
        let (input, action) = match action {
            ast::Action::Insert(insert) => self.insert(target, insert)?,
            ast::Action::Update(set, search) => {
                (self.search(target, search)?, Action::Update(self.assignments(target, set)?))
            }
            ast::Action::Delete(search) => (self.search(target, search)?, Action::Delete),
        };
        let mut change = self.checked_change(target, action)?;
        let mut columns = Vec::new();
        if let Some(returning) = returning {
            let shown =
                if matches!(change.action, Action::Delete) { target.old } else { target.new };
            columns = self.returning(target, shown, returning)?;
            columns.iter_mut().try_for_each(|column| self.settle(&mut column.expr))?;
            change.returning =
                Some(columns.iter_mut().map(|column| self.extract(&mut column.expr)).collect());
        }
        Ok(Rows {
            node: input.then(Kind::Change(change)),
            columns,
            first_var: self.level().first_var,
        })
    }

    pub(crate) fn target<'t>(
        &mut self,
        name: &ast::QualifiedName,
        alias: Option<&'t str>,
    ) -> Result<Target<'a, 't>> {
        let table = match self.find_relation(name)?.relation {
            Relation::Table(table) => table,
            Relation::View(_) => {
                return Err(unsupported("changing rows through a view", name.position));
            }
            Relation::Virtual(_) => {
                return Err(unsupported("changing a system table", name.position));
            }
            other => {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    0,
                    "cannot change {} \"{}\"",
                    other.noun(),
                    name.name
                ));
            }
        };
        let mention = self.use_relation(table.oid, TableLock::RowExclusive, Privileges::NONE);
        self.plan.writes = true;
        self.spend(table.columns.len())?;
        Ok(Target { table, alias, mention, old: self.row_vars(table), new: self.row_vars(table) })
    }

    /// Adds the lock and the constraints that an action needs.
    pub(crate) fn checked_change(
        &mut self,
        target: Target<'a, '_>,
        action: Action,
    ) -> Result<Box<Change>> {
        let Target { table, old, new, .. } = target;
        self.need(
            target.mention,
            match action {
                Action::Insert(..) => Privileges::INSERT,
                Action::Update(_) => Privileges::UPDATE,
                Action::Delete => Privileges::DELETE,
            },
        );
        let (mode, checks) = match action {
            Action::Insert(..) => (None, &table.checks[..]),
            Action::Update(_) => (Some(RowLock::NoKeyUpdate), &table.checks[..]),
            Action::Delete => (Some(RowLock::Update), &[][..]),
        };
        let checks = checks
            .iter()
            .map(|check| self.stored_expression(&check.condition, table, new, Purpose::Check));
        let checks = checks.collect::<Result<_>>()?;
        let locked = mode.map(|mode| LockTarget {
            table: Arc::clone(table),
            vars: old,
            locking: Locking::Write(mode),
        });
        let lock = Lock { targets: Vec::from_iter(locked), recheck: Vec::new() };
        let mut generated = Vec::new();
        for (column, var) in table.columns.iter().zip(new.iter()) {
            if let Some(generation) = &column.generation
                && !matches!(action, Action::Delete)
            {
                let expr = self.stored_expression(
                    &generation.expression,
                    table,
                    new,
                    Purpose::Generated(column),
                )?;
                generated.push(Definition { var, expr });
            }
        }
        let schema = self.schema_name(table.schema).into();
        Ok(Change {
            table: Arc::clone(table),
            schema,
            old,
            new,
            lock,
            action,
            generated,
            checks,
            returning: None,
        }
        .into())
    }

    fn search(
        &mut self,
        target: Target<'a, '_>,
        ast::Search { from, filter }: &ast::Search,
    ) -> Result<Node> {
        let scan =
            self.scan(target.table, target.alias.unwrap_or(&target.table.name), target.old)?;
        let entry = Entry { is_forbidden: true, ..self.target_entry(target, target.old) };
        self.level().entries.push(entry);
        let node = self.tables(Some(scan), from)?;
        self.level().entries[0].is_forbidden = false;
        Ok(node.then(Kind::Filter(self.filter(filter.as_ref(), Clause::Where)?)))
    }

    /// `shown` is the row that the table's own name stands for.
    fn returning(
        &mut self,
        target: Target<'a, '_>,
        shown: Vars,
        returning: &ast::Returning,
    ) -> Result<Vec<Column<'a>>> {
        let ast::Returning { old, new, items } = returning;
        let [shown, before, after] =
            [shown, target.old, target.new].map(|row| self.target_entry(target, row));
        let level = self.level();
        level.clause = Clause::Returning;
        level.entries.splice(..level.entries.len().min(1), [shown]);
        for (alias, usual, row) in [(old, "old", before), (new, "new", after)] {
            let is_taken = level.entries.iter().any(|entry| entry.is_named(usual))
                || new.as_deref() == Some(usual);
            if alias.is_some() || !is_taken {
                let entry = Entry { needs_qualifier: true, presence: Some(row.vars.last()), ..row };
                level.entries.push(entry.renamed(alias.as_deref().unwrap_or(usual)));
                level.check_unique_names(0, level.entries.len() - 1)?;
            }
        }
        self.items(items).map(|(columns, _)| columns)
    }
}
