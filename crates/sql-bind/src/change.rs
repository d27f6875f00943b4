//! UPDATE, DELETE, RETURNING, and what they share with INSERT.

use std::sync::Arc;

use quorate_sql_parser::ast;
use quorate_sql_plan::tree::{
    Action, Change, Definition, Kind, Lock, LockTarget, Node, OnConflict,
};
use quorate_sql_schema::{Locking, Operation, Privileges, RowLock, Table};
use quorate_sql_types::Result;

use crate::names::{Clause, Entry};
use crate::target::Target;
use crate::{Binder, Column, Purpose, Rows, error};

/// For MERGE, each arm needs its own.
pub(crate) fn privilege_for(action: &Action) -> Privileges {
    match action {
        Action::Insert(..) => Privileges::INSERT,
        Action::Update(_) => Privileges::UPDATE,
        Action::Delete => Privileges::DELETE,
        Action::Merge(_) => Privileges::NONE,
    }
}

impl<'a> Binder<'a> {
    pub(crate) fn change(&mut self, change: &ast::Change) -> Result<Rows<'a>> {
        let ast::Change { table, alias, action, returning } = change;
        let target = &self.target(table, alias.as_deref())?;
        let (input, action) = match action {
            ast::Action::Insert(insert) => self.insert(target, insert)?,
            ast::Action::Update(set, search) => {
                (self.search(target, search)?, Action::Update(self.assignments(target, set)?))
            }
            ast::Action::Delete(search) => (self.search(target, search)?, Action::Delete),
            ast::Action::Merge(merge) => self.merge(target, merge)?,
        };
        let mut change = self.checked_change(target, action)?;
        let mut columns = Vec::new();
        if let Some(returning) = returning {
            columns = self.returning(target, &change.action, returning)?;
            if columns.is_empty() {
                return Err(error!(SYNTAX_ERROR, 0, "RETURNING must have at least one column"));
            }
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

    /// Adds the lock and the constraints that an action needs.
    pub(crate) fn checked_change(
        &mut self,
        target: &Target<'a>,
        action: Action,
    ) -> Result<Box<Change>> {
        let Target { table, old, new, .. } = *target;
        self.need_all(target, privilege_for(&action));
        if self.plan.refusal.is_none() {
            self.plan.refusal = self.check_replicable(table, &action).err();
        }
        let (mode, checks) = match action {
            Action::Insert(..) | Action::Merge(_) => (None, &table.checks[..]),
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
            view_checks: target.view_checks(),
            returning: None,
        }
        .into())
    }

    /// The storage checks each changed row. This also refuses a statement that finds none, so that
    /// a missing replica identity shows at the first try.
    fn check_replicable(&self, table: &Table, action: &Action) -> Result<()> {
        let operation = match action {
            Action::Update(_) | Action::Insert(_, Some(OnConflict { update: Some(_), .. })) => {
                Operation::Update
            }
            Action::Delete => Operation::Delete,
            Action::Insert(..) => return Ok(()),
            Action::Merge(merge) => {
                let arms = merge.matched.iter().chain(&merge.only_target);
                return arms
                    .flat_map(|arm| &arm.action)
                    .try_for_each(|it| self.check_replicable(table, it));
            }
        };
        self.scope.catalog.check_replicable(table, operation)
    }

    fn search(
        &mut self,
        target: &Target<'a>,
        ast::Search { from, filter }: &ast::Search,
    ) -> Result<Node> {
        let scan = self.target_rows(target)?;
        let entry = Entry { is_forbidden: true, ..self.target_entry(target, target.old) };
        self.level().entries.push(entry);
        let node = self.tables(Some(scan), from)?;
        self.level().entries[0].is_forbidden = false;
        Ok(node.then(Kind::Filter(self.filter(filter.as_ref(), Clause::Where)?)))
    }

    fn returning(
        &mut self,
        target: &Target<'a>,
        action: &Action,
        returning: &ast::Returning,
    ) -> Result<Vec<Column<'a>>> {
        let ast::Returning { old, new, items } = returning;
        // The table's own name now stands for this row.
        let count = self.level().entries.len();
        let (shown, replaced) = match action {
            Action::Merge(merge) => (merge.outcome, count - 1..count),
            Action::Delete => (target.old, 0..1),
            _ => (target.new, 0..count.min(1)),
        };
        let [shown, before, after] =
            [shown, target.old, target.new].map(|row| self.target_entry(target, row));
        let level = self.level();
        level.clause = Clause::Returning;
        level.entries.splice(replaced, [shown]);
        for (alias, usual, row) in [(old, "old", before), (new, "new", after)] {
            let is_taken = level.entries.iter().any(|entry| entry.is_named(usual))
                || new.as_deref() == Some(usual);
            if alias.is_some() || !is_taken {
                let mut entry =
                    Entry { needs_qualifier: true, presence: Some(row.vars.last()), ..row };
                // The computed columns of a missing row are NULL too.
                for place in 0..if target.is_view() { entry.columns.len() } else { 0 } {
                    entry.columns[place].expr = entry.if_present(entry.columns[place].expr.clone());
                }
                level.entries.push(entry.renamed(alias.as_deref().unwrap_or(usual)));
                level.check_unique_names(0, level.entries.len() - 1)?;
            }
        }
        self.items(items).map(|(columns, _)| columns)
    }
}
