//! UPDATE, DELETE, RETURNING, and what they share with INSERT.

use std::sync::Arc;

use quorate_sql_parser::ast;
use quorate_sql_plan::expr::Expr;
use quorate_sql_plan::tree::{
    Action, Change, Definition, Kind, Lock, LockTarget, Node, Partitioning,
};
use quorate_sql_schema::{Locking, Operation, Privileges, Relation, RowLock, Table};
use quorate_sql_types::Result;

use crate::assign::bind_assignments;
use crate::cursor::current_row;
use crate::index::routine_keys;
use crate::insert::bind_insert;
use crate::lookup::Lookup;
use crate::merge::bind_merge;
use crate::names::{Clause, Entry};
use crate::partition::{Descent, partition_change};
use crate::policy::secure_change;
use crate::target::{Target, bind_target, need_all, target_entry, target_rows};
use crate::trigger::plan_triggers;
use crate::trigger_condition::TriggerRows;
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

/// The operations whose INSTEAD OF triggers replace the statement. ON CONFLICT does not count.
fn operations(action: &ast::Action) -> Vec<Operation> {
    match action {
        ast::Action::Insert(_) => vec![Operation::Insert],
        ast::Action::Update(..) => vec![Operation::Update],
        ast::Action::Delete(_) => vec![Operation::Delete],
        ast::Action::Merge(merge) => {
            merge.arms.iter().flat_map(|arm| &arm.action).flat_map(operations).collect()
        }
    }
}

pub(crate) fn bind_change<'a>(binder: &mut Binder<'a>, change: &ast::Change) -> Result<Rows<'a>> {
    let ast::Change { table, only, alias, action: written, returning } = change;
    let target = &bind_target(binder, table, alias.as_deref(), &operations(written))?
        .with_descent(Descent::of(*only));
    let (mut input, action) = match written {
        ast::Action::Insert(insert) => bind_insert(binder, target, insert)?,
        ast::Action::Update(set, search) => (
            bind_search(binder, target, search)?,
            Action::Update(bind_assignments(binder, target, set)?),
        ),
        ast::Action::Delete(search) => (bind_search(binder, target, search)?, Action::Delete),
        ast::Action::Merge(merge) => bind_merge(binder, target, merge)?,
    };
    let mut change = checked_change(binder, target, action)?;
    let mut columns = Vec::new();
    if let Some(returning) = returning {
        columns = bind_returning(binder, target, &change.action, returning)?;
        if columns.is_empty() {
            return Err(error!(SYNTAX_ERROR, 0, "RETURNING must have at least one column"));
        }
        columns.iter_mut().try_for_each(|column| binder.typer().settle(&mut column.expr))?;
        change.returning = Some(
            columns.iter_mut().map(|column| binder.extractor().extract(&mut column.expr)).collect(),
        );
    }
    secure_change(binder, target, written, &mut input, &mut change)?;
    Ok(Rows {
        node: input.then(Kind::Change(change)),
        columns,
        first_var: binder.level().first_var,
    })
}

pub(crate) fn bare_change(
    lookup: &Lookup<'_>,
    relation: &Relation,
    rows: TriggerRows,
    action: Action,
) -> Change {
    Change {
        relation: relation.clone(),
        schema: lookup.schema_name(relation.schema()).into(),
        old: rows.old,
        new: rows.new,
        lock: Lock::default(),
        triggers: Vec::new(),
        action,
        generated: Vec::new(),
        checks: Vec::new(),
        routine_keys: Vec::new(),
        view_checks: Vec::new(),
        policy_checks: Vec::new(),
        returning: None,
        shows_failing_row: true,
        partitioning: Partitioning::default(),
    }
}

/// Adds the lock, the constraints and the triggers that an action needs.
pub(crate) fn checked_change<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    action: Action,
) -> Result<Box<Change>> {
    need_all(&mut binder.rights, target, privilege_for(&action));
    let rows = TriggerRows { old: target.old, new: target.new };
    let mut change = Box::new(bare_change(&binder.lookup, target.base, rows, action));
    change.triggers = plan_triggers(binder, target, &change.action)?;
    change.view_checks = target.view_checks();
    let Some(table) = target.table() else { return Ok(change) };
    partition_change(&binder.lookup, &mut binder.plan, table, &mut change)?;
    // Each leaf has its own replica identity and constraints.
    let has_rows = !table.is_partitioned();
    if has_rows && binder.plan.refusal.is_none() {
        binder.plan.refusal = check_replicable(&binder.lookup, table, &change.action).err();
    }
    let mode = match change.action {
        Action::Insert(..) | Action::Merge(_) => None,
        Action::Update(_) => Some(RowLock::NoKeyUpdate),
        Action::Delete => Some(RowLock::Update),
    };
    change.lock.targets.extend(mode.map(|mode| LockTarget {
        table: Arc::clone(table),
        vars: target.old,
        locking: Locking::Write(mode),
    }));
    if has_rows && !matches!(change.action, Action::Delete) {
        constrain_new_row(binder, table, &mut change)?;
    }
    Ok(change)
}

pub(crate) fn constrain_new_row<'a>(
    binder: &mut Binder<'a>,
    table: &'a Table,
    change: &mut Change,
) -> Result<()> {
    let new = change.new;
    change.routine_keys = routine_keys(binder.lookup.catalog(), table);
    for check in &table.checks {
        if check.is_unenforced || binder.guard_cache.skips_checks() {
            change.checks.push(Expr::truth(true));
            continue;
        }
        let condition = binder.stored_expression(&check.condition, table, new, Purpose::Check)?;
        change.checks.push(condition);
    }
    for (column, var) in table.columns.iter().zip(new.iter()) {
        if let Some(generation) = &column.generation {
            let purpose = Purpose::Generated(column);
            let expr = binder.stored_expression(&generation.expression, table, new, purpose)?;
            change.generated.push(Definition { var, expr });
        }
    }
    Ok(())
}

/// The storage checks each changed row. This also refuses a statement that finds none, so that
/// a missing replica identity shows at the first try.
fn check_replicable(lookup: &Lookup<'_>, table: &Table, action: &Action) -> Result<()> {
    let operations = action.operations().into_iter();
    operations
        .filter(|operation| *operation != Operation::Insert)
        .try_for_each(|operation| lookup.catalog().check_replicable(table, operation))
}

fn bind_search<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    ast::Search { from, filter, cursor }: &ast::Search,
) -> Result<Node> {
    let scan = match cursor {
        Some(cursor) => current_row(binder, target, cursor)?,
        None => target_rows(binder, target)?,
    };
    let entry = Entry { is_forbidden: true, ..target_entry(&binder.lookup, target, target.old) };
    binder.level().entries.push(entry);
    let node = binder.tables(Some(scan), from)?;
    binder.level().entries[0].is_forbidden = false;
    Ok(node.then(Kind::Filter(binder.filter(filter.as_ref(), Clause::Where)?)))
}

fn bind_returning<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    action: &Action,
    returning: &ast::Returning,
) -> Result<Vec<Column<'a>>> {
    let ast::Returning { old, new, items } = returning;
    // The table's own name now stands for this row.
    let count = binder.level().entries.len();
    let (shown, replaced) = match action {
        Action::Merge(merge) => (merge.outcome, count - 1..count),
        Action::Delete => (target.old, 0..1),
        _ => (target.new, 0..count.min(1)),
    };
    let [mut shown, before, mut after] =
        [shown, target.old, target.new].map(|row| target_entry(&binder.lookup, target, row));
    shown.handles.own = before.handles.own.map(|_| shown.vars.last());
    shown.handles.replaced = matches!(action, Action::Insert(..)).then(|| target.old.last());
    after.handles.replaced = shown.handles.replaced;
    let level = binder.level();
    level.clause = Clause::Returning;
    level.entries.splice(replaced, [shown]);
    for (alias, usual, row) in [(old, "old", before), (new, "new", after)] {
        let is_taken = level.entries.iter().any(|entry| entry.is_named(usual))
            || new.as_deref() == Some(usual);
        if alias.is_some() || !is_taken {
            let mut entry = Entry { needs_qualifier: true, presence: Some(row.vars.last()), ..row };
            // The computed columns of a missing row are NULL too.
            for place in 0..if target.is_view() { entry.columns.len() } else { 0 } {
                entry.columns[place].expr = entry.if_present(entry.columns[place].expr.clone());
            }
            level.entries.push(entry.renamed(alias.as_deref().unwrap_or(usual)));
            level.check_unique_names(0, level.entries.len() - 1)?;
        }
    }
    binder.items(items).map(|(columns, _)| columns)
}
