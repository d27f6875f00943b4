//! Finishes a tree whose operators are chosen: numbers them, and plans their subqueries.
//!
//! A subquery's best plan depends on how often it runs. For a single run it can scan a table, but for
//! 10,000 rows it should store it, or read it in batches. That number is known only once the outer tree
//! is chosen. So this walk carries a [`Usage`] down from the root, and plans each subquery where it finds
//! the call.

use std::sync::Arc;

use quorate_sql_types::{Result, Volatility};

use super::estimate::{self, FEW_ROWS, ROWS_MAX};
use super::goal::Goal;
use super::{Planner, cost, invariants, lists, read_ahead};
use crate::expr::{Expr, Op};
use crate::tree::{Access, Cache, CacheFill, HashKeys, JoinMethod, Kind, Node};
use crate::{LeafUse, SubqueryKind, Tree};

/// The executor searches them in turn. Further calls run for each row.
const FIXED_CALLS_MAX: usize = 64;

/// How much of an operator the statement uses.
#[derive(Clone, Copy)]
struct Usage {
    runs: f64,
    /// The part of its rows that each run reads.
    fraction: f64,
}

impl Usage {
    /// The usage of the input at this place.
    fn of_input(self, node: &Node, place: usize) -> Self {
        let first_rows = node.inputs[0].rows;
        let runs = match &node.kind {
            Kind::Limit(_) => {
                return Self { fraction: self.fraction * node.rows / first_rows, ..self };
            }
            Kind::Join(join) if place == 1 => match join.method {
                JoinMethod::Lateral => self.rows(first_rows),
                JoinMethod::Lookup => self.runs.max(self.rows(first_rows) / cost::BATCH_ROWS),
                JoinMethod::Hash | JoinMethod::OrderedHash => self.runs,
            },
            Kind::Recursive(_) if place == 1 => self.runs * FEW_ROWS,
            Kind::Cache(cache) if cache.fill == CacheFill::Batches => {
                (self.runs / cost::BATCH_ROWS).ceil()
            }
            Kind::Cache(_) => 1.0,
            Kind::Sort(_) | Kind::NearestSort(_) | Kind::Aggregate(_) => self.runs,
            _ => return self,
        };
        Self { runs, fraction: 1.0 }
    }

    /// The rows of all runs together.
    fn rows(self, each_run: f64) -> f64 {
        (self.runs * estimate::part(each_run, self.fraction).max(1.0)).min(ROWS_MAX)
    }
}

impl Planner<'_> {
    pub(super) fn complete(&mut self, mut tree: Tree, runs: f64) -> Result<Tree> {
        // Conditions have become key ranges, and operators have moved. So the outputs must be found again.
        self.pruner.prune(&mut tree, self.plan.var_count);
        lists::extract(&mut tree, self.plan);
        let usage = Usage { runs, fraction: 1.0 };
        self.complete_node(&mut tree.root, usage)?;
        for output in &tree.outputs {
            self.complete_expr(output, usage.rows(tree.root.rows))?;
        }
        if self.has_batches {
            read_ahead::for_outputs(&mut tree.root, &tree.outputs, self.plan);
            // The operators that read ahead have no outputs yet.
            self.pruner.prune(&mut tree, self.plan.var_count);
        }
        self.plan.cost += runs * tree.root.cost.total;
        Ok(tree)
    }

    fn complete_node(&mut self, node: &mut Node, usage: Usage) -> Result<()> {
        invariants::check_chosen(&node.kind);
        node.id = self.plan.new_node_id();
        self.plan.reads_snapshot |= matches!(&node.kind, Kind::Scan(scan)
            if matches!(scan.access, Access::Snapshot | Access::Lookup));
        let leaves = LeafUse::of(node, self.plan);
        self.plan.leaf_uses.extend(leaves);
        node.width = self.estimator.width(&node.output);
        // Most statements have nothing for `complete_expr` to find.
        if self.folder.has_failed || self.plan.calls_routines || !self.subqueries.is_empty() {
            let inputs = node.inputs.iter().enumerate();
            let rows = inputs.map(|(place, input)| usage.of_input(node, place).rows(input.rows));
            let repeats = rows.fold(usage.rows(node.rows), f64::max);
            let mut result = Ok(());
            node.kind.each_expr(&mut |expr| {
                if result.is_ok() {
                    result = self.complete_expr(expr, repeats);
                }
            });
            result?;
        }
        for place in 0..node.inputs.len() {
            let usage = usage.of_input(node, place);
            self.complete_node(&mut node.inputs[place], usage)?;
        }
        self.has_batches |=
            matches!(node.kind, Kind::Cache(Cache { fill: CacheFill::Batches, .. }));
        if self.has_batches {
            read_ahead::below(node, self.plan);
        }
        Ok(())
    }

    fn complete_expr(&mut self, expr: &Expr, repeats: f64) -> Result<()> {
        match &expr.op {
            // As in PostgreSQL, a constant that fails does so even if no row reaches it.
            Op::Fail(error) => return Err(error.clone()),
            Op::Subquery(subquery) => self.subquery(subquery.id, repeats)?,
            Op::Routine(call) if expr.is_fixed_call() => {
                // A volatile routine can change a setting that a stable one reads.
                let lasts = call.routine.volatility == Volatility::Immutable
                    || !(self.plan.calls_volatile_routines || self.plan.changes_settings);
                if lasts && self.plan.fixed_calls.len() < FIXED_CALLS_MAX {
                    self.plan.fixed_calls.push(Arc::clone(call));
                }
            }
            _ => {}
        }
        expr.args.iter().try_for_each(|arg| self.complete_expr(arg, repeats))
    }

    fn subquery(&mut self, id: usize, repeats: f64) -> Result<()> {
        let Some(tree) = self.subqueries[id].take() else { return Ok(()) };
        let kind = self.plan.subqueries[id].kind;
        let operands = if let SubqueryKind::Any { operands } = kind { operands } else { 0 };
        let is_correlated = self.plan.subqueries[id].parameters.len() > operands;
        let repeats = if is_correlated { repeats } else { 1.0 };
        let rows = (kind == SubqueryKind::Exists).then_some(1.0);
        let mut tree = self.plan_tree(tree, Goal { rows, repeats, ..Goal::ONCE })?;
        // An uncorrelated IN runs once, and stores its rows. If its comparison consists of equalities, each
        // outer row then searches a hash table. Otherwise it tests all stored rows.
        if operands > 0 && !is_correlated {
            let subquery = &mut self.plan.subqueries[id];
            let mut keys = HashKeys::default();
            let is_operand = |var| subquery.parameters.contains(&var);
            if tree.outputs[0]
                .conjuncts()
                .iter()
                .all(|test| keys.add(test, &|var| !is_operand(var)))
            {
                subquery.kind = SubqueryKind::HashedAny;
            } else {
                keys = HashKeys::default();
            }
            tree.root =
                tree.root.then(Kind::Cache(Cache { keys, fill: CacheFill::WholeWithUnknown }));
        }
        self.plan.subqueries[id].tree = Some(self.complete(tree, repeats)?);
        Ok(())
    }

    /// Plans a common table at its first use, and returns its estimated rows.
    pub(super) fn common_table(&mut self, id: usize, repeats: f64) -> Result<f64> {
        if let Some(tree) = self.common_tables[id].take() {
            let tree = self.plan_tree(tree, Goal { repeats, ..Goal::ONCE })?;
            self.plan.common_tables[id].tree = Some(self.complete(tree, repeats)?);
        }
        Ok(self.plan.common_tables[id].tree.as_ref().map_or(FEW_ROWS, |tree| tree.root.rows))
    }
}
