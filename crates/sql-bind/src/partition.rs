//! Partitioned tables: their scans, and the way of a changed row to its leaf.

use std::sync::Arc;

use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Expr, Var, Vars};
use quorate_sql_plan::tree::{
    Action, BoundCheck, Change, Kind, LeafChange, Node, OnConflict, PartitionScan, Partitioning,
    Routing,
};
use quorate_sql_schema::{
    Catalog, ColumnMap, IndexColumn, KeySource, Operation, Partitions, Relation, SearchPath,
    SystemColumn, Table, TriggerLevel,
};
use quorate_sql_types::{FormatContext, Result, SqlError};

use crate::change::{bare_change, constrain_new_row};
use crate::index::{deferrable_arbiter, may_arbitrate, plain_scan};
use crate::inline::Inlining;
use crate::lookup::Lookup;
use crate::names::{Clause, Names};
use crate::trigger::{assigned_positions, triggers_of};
use crate::trigger_condition::trigger_rows;
use crate::{Binder, Parameters, Purpose, Scope, compile_expression, error};

/// Which rows of a partitioned table a mention means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Descent {
    Partitions,
    /// ONLY: its own, of which there are none.
    Only,
}

impl Descent {
    pub(crate) fn of(says_only: bool) -> Self {
        if says_only { Self::Only } else { Self::Partitions }
    }
}

/// Scans a table, or its partitions.
pub(crate) fn rows_of<'a>(
    binder: &mut Binder<'a>,
    table: &'a Arc<Table>,
    alias: &str,
    row: Vars,
    descent: Descent,
) -> Result<Node> {
    binder.lookup.catalog().check_settled(table)?;
    let layout = binder.lookup.catalog().partition_layout(table);
    let Some(layout) = layout.filter(|_| descent == Descent::Partitions) else {
        return plain_scan(binder, table, alias, row);
    };
    // The model does not live as long as the statement's binder, so it gets its own.
    let mut inner = Binder::new(binder.lookup.scope(), Parameters::None);
    inner.plan.var_count = binder.plan.var_count;
    inner.inliner.allow(binder.inliner.inlining());
    let mut node = plain_scan(&mut inner, &layout.model, alias, row)?;
    binder.plan.var_count = inner.plan.var_count;
    binder.plan.is_cacheable &= inner.plan.is_cacheable;
    binder.plan.formats = binder.plan.formats | inner.plan.formats;
    binder.budget.spend(inner.budget.size())?;
    if let Kind::Scan(scan) = &mut node.kind {
        scan.partitions = Some(PartitionScan::new(Arc::clone(&layout)));
    }
    Ok(node)
}

/// For a name that is no ordinary column. A system column exists only once a row has its partition.
pub(crate) fn check_outside_partition_key(names: &Names<'_>, name: &str) -> Result<()> {
    if names.innermost().clause == Clause::PARTITION_KEY && SystemColumn::NAMES.contains(&name) {
        return Err(error!(
            INVALID_OBJECT_DEFINITION,
            0, "a partition key cannot use a system column"
        ));
    }
    Ok(())
}

/// Adds the routing of a partitioned table, and the bounds of a partition.
pub(crate) fn partition_change(
    lookup: &Lookup<'_>,
    plan: &mut Plan,
    table: &Table,
    change: &mut Change,
) -> Result<()> {
    if table.partition.is_some() && !matches!(change.action, Action::Delete) {
        change.partitioning.bounds = compile_bounds(table, lookup.scope())?;
        let mut parts = change.partitioning.bounds.iter().flat_map(|bound| &bound.key);
        plan.calls_routines |= parts.any(Expr::calls_routine);
    }
    lookup.catalog().check_settled(table)?;
    let Some(layout) = lookup.catalog().partition_layout(table) else { return Ok(()) };
    // The leaves have their own copies of the row triggers.
    keep_triggers(change, TriggerLevel::Statement);
    plan.has_triggers |= layout.has_triggers;
    plan.calls_routines |= layout.calls_routines;
    let keys = layout.keys.iter().map(|&place| {
        Ok((place, compile_key(&layout.model.indexes[place].columns, table, lookup.scope())?))
    });
    let keys = keys.collect::<Result<_>>()?;
    change.partitioning.routing = Some(Routing { layout, keys, plan_leaf }.into());
    Ok(())
}

fn keep_triggers(change: &mut Change, level: TriggerLevel) {
    for group in &mut change.triggers {
        group.triggers.retain(|planned| change.relation.triggers()[planned.place].level == level);
    }
}

fn compile_key(parts: &[IndexColumn], table: &Table, scope: &Scope<'_>) -> Result<Vec<Expr>> {
    let compiled = parts.iter().map(|part| match &part.source {
        KeySource::Column(position) => Ok(Expr::var(Var(*position), part.ty(table))),
        KeySource::Expression(key) => compile_expression(&key.sql, table, Purpose::IndexKey, scope),
    });
    compiled.collect()
}

/// What the ancestors of a table require of its rows.
pub fn compile_bounds(table: &Table, scope: &Scope<'_>) -> Result<Vec<BoundCheck>> {
    let mut checks = Vec::new();
    let mut member = table;
    for ancestor in scope.catalog.ancestors(table) {
        let parts = ancestor.partition_key.as_ref().map_or(&[][..], |key| &key.columns);
        let mut key = compile_key(parts, ancestor, scope)?;
        let columns = ColumnMap::new(table, ancestor);
        key.iter_mut().for_each(|part| move_vars(part, &|var| Var(columns.in_leaf(var.0))));
        let partitions = match &member.partition {
            // Its parent no longer routes to it, but the bound still holds.
            Some(partition) if partition.is_detaching => {
                let mut alone = Partitions::default();
                alone.add(member.oid, partition);
                alone.into()
            }
            _ => scope.catalog.shared_partitions(ancestor.oid),
        };
        checks.push(BoundCheck {
            table: Arc::clone(ancestor),
            key,
            columns,
            partitions,
            member: member.oid,
        });
        member = ancestor;
    }
    Ok(checks)
}

fn move_vars(expr: &mut Expr, moved: &dyn Fn(Var) -> Var) {
    expr.replace(&mut |part| Some(part.stand_in(moved(part.as_var()?))));
}

/// Binds the leaf's stored expressions on rows of its own, and then moves them to the parent's.
fn plan_leaf(
    parent: &Change,
    leaf: &Arc<Table>,
    catalog: &Catalog,
    format: &dyn FormatContext,
) -> Result<LeafChange> {
    let root = parent.table().expect("only a table has partitions");
    let relation = Relation::Table(Arc::clone(leaf));
    let path = SearchPath::default();
    let mut binder = Binder::new(&Scope { catalog, path: &path, format }, Parameters::None);
    binder.inliner.allow(Inlining::Nothing);
    let rows = trigger_rows(&mut binder.plan, &relation);
    let columns = ColumnMap::new(leaf, root);
    let mut change = bare_change(&binder.lookup, &relation, rows, Action::Delete);

    let mut operations = parent.action.operations();
    if operations.contains(&Operation::Update) {
        // A row can move.
        operations.extend([Operation::Insert, Operation::Delete]);
    }
    let mut assigned = assigned_positions(&parent.action, parent.new);
    assigned.iter_mut().for_each(|position| *position = columns.in_leaf(*position));
    change.triggers = triggers_of(&mut binder, &relation, rows, operations, &assigned)?;
    keep_triggers(&mut change, TriggerLevel::Row);
    if !matches!(parent.action, Action::Delete) {
        constrain_new_row(&mut binder, leaf, &mut change)?;
    }

    let moved = |var: Var| match rows.new.position(var) {
        Some(position) => parent.new.at(columns.in_root(position)),
        None => parent.old.at(columns.in_root(var.0 - rows.old.first)),
    };
    for group in &mut change.triggers {
        group.keeps_old_rows = false;
        group.keeps_new_rows = false;
        let conditions = group.triggers.iter_mut().flat_map(|planned| &mut planned.condition);
        conditions.for_each(|condition| move_vars(condition, &moved));
    }
    change.checks.iter_mut().for_each(|check| move_vars(check, &moved));
    for column in &mut change.generated {
        column.var = moved(column.var);
        move_vars(&mut column.expr, &moved);
    }
    change.old = parent.old;
    change.new = parent.new;
    change.shows_failing_row = parent.shows_failing_row;
    change.partitioning = Partitioning { columns, ..Partitioning::default() };
    let arbiters = match &parent.action {
        Action::Insert(_, Some(clause)) => leaf_arbiters(clause, root, leaf, catalog)?,
        _ => Vec::new(),
    };
    Ok(LeafChange { change, arbiters, routines: binder.plan.routines })
}

fn leaf_arbiters(
    clause: &OnConflict,
    root: &Table,
    leaf: &Table,
    catalog: &Catalog,
) -> Result<Vec<usize>> {
    if clause.is_for_any_key {
        let keys = leaf.indexes.iter().enumerate().filter(|(_, index)| may_arbitrate(leaf, index));
        let places = keys.map(|(place, index)| (!index.deferral.is_deferrable()).then_some(place));
        return places.collect::<Option<_>>().ok_or_else(deferrable_arbiter);
    }
    let places =
        clause.arbiters.iter().map(|own| catalog.inherited_index(leaf, root.indexes[*own].oid));
    places.collect::<Option<_>>().ok_or_else(|| SqlError::internal("a partition lacks a key"))
}
