//! Rewrites the binder's trees into efficient ones.
//!
//! Each tree passes through four steps:
//!
//! 1. `normalize` folds constants, inlines common tables, and turns subqueries into joins.
//! 2. `prune` drops what nothing reads, so that the next step can find covering indexes.
//! 3. `choose` moves conditions down, and picks indexes and the order of joins.
//! 4. `prune` runs again, and records what each operator must pass on.

mod access;
mod aggregate;
mod choose;
mod cost;
mod join;
mod lists;
mod prune;
mod rewrite;
mod source;

use std::mem::take;

use quorate_sql_types::{Result, SqlError, SqlState};

use self::choose::Goal;
use crate::expr::{Expr, Folder, Op};
use crate::tree::{Access, Cache, HashKeys, Kind, Node};
use crate::{Plan, PlanContext, SubqueryKind, Timing, Tree};

struct Planner<'a> {
    plan: &'a mut Plan,
    context: &'a dyn PlanContext,
    folder: Folder,
    pruner: prune::Pruner,
    /// The trees that no planned expression has needed so far. The plan has only finished ones.
    subqueries: Vec<Option<Tree>>,
    common_tables: Vec<Option<Tree>>,
    /// The operations that moving conditions may still add to the statement.
    growth_left: usize,
}

/// Conditions are copied into each branch of a UNION, and grow with each computed column in them.
const GROWTH_MAX: usize = 100_000;

/// The error for a statement that has more than `limit` of something.
pub fn too_complex(limit: usize, what: &str) -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "statement is too complex")
        .with_detail(format!("It can have at most {limit} {what}."))
}

/// Makes the binder's plan ready to run.
///
/// # Errors
/// Those of its constants, 0A000 for a row lock behind an outer join, and 54001 beyond a limit.
pub fn optimize(plan: &mut Plan, context: &dyn PlanContext) -> Result<()> {
    if let Some(values) = context.parameters() {
        plan.bind_parameters(values);
    }
    let main = take(&mut plan.main);
    let mut planner = Planner {
        subqueries: plan.subqueries.iter_mut().map(|subquery| subquery.tree.take()).collect(),
        common_tables: plan.common_tables.iter_mut().map(|table| table.tree.take()).collect(),
        plan,
        context,
        folder: Folder::default(),
        pruner: prune::Pruner::default(),
        growth_left: GROWTH_MAX,
    };
    let mut main = planner.rewrite(main, Goal::ONCE)?;
    if planner.subqueries.is_empty() && planner.common_tables.is_empty() {
        avoid_snapshot(&mut main.root);
    }
    planner.plan.main = planner.complete(main, 1.0)?;
    for id in 0..planner.common_tables.len() {
        if planner.plan.common_tables[id].timing != Timing::OnDemand {
            planner.common_table(id, 1.0)?;
        }
    }
    planner.plan.size += planner.folder.folded_bytes;
    Ok(())
}

impl Planner<'_> {
    /// The first three steps.
    fn rewrite(&mut self, mut tree: Tree, goal: Goal<'_>) -> Result<Tree> {
        tree.outputs.iter_mut().for_each(|output| self.folder.fold(output));
        self.normalize(&mut tree.root, &mut Vec::new())?;
        self.pruner.prune(&mut tree, self.plan.var_count);
        tree.root = self.choose(tree.root, Vec::new(), goal)?.node;
        Ok(tree)
    }

    /// The last step. Then plans the subqueries that the tree still has.
    fn complete(&mut self, mut tree: Tree, repeats: f64) -> Result<Tree> {
        self.pruner.prune(&mut tree, self.plan.var_count);
        lists::extract(&mut tree, self.plan);
        self.complete_node(&mut tree.root, repeats)?;
        tree.outputs
            .iter()
            .try_for_each(|output| self.complete_expr(output, repeats * tree.root.rows))?;
        Ok(tree)
    }

    fn complete_node(&mut self, node: &mut Node, repeats: f64) -> Result<()> {
        node.id = self.plan.node_count;
        self.plan.node_count += 1;
        if self.folder.has_failed || !self.subqueries.is_empty() {
            let rows = node.inputs.iter().fold(node.rows, |most, input| most.max(input.rows));
            let mut result = Ok(());
            node.kind.each_expr(&mut |expr| {
                if result.is_ok() {
                    result = self.complete_expr(expr, repeats * rows);
                }
            });
            result?;
        }
        node.inputs.iter_mut().try_for_each(|input| self.complete_node(input, repeats))
    }

    fn complete_expr(&mut self, expr: &Expr, repeats: f64) -> Result<()> {
        match &expr.op {
            // As in PostgreSQL, a constant that fails does so even if no row reaches it.
            Op::Fail(error) => return Err(error.clone()),
            Op::Subquery(subquery) => self.subquery(subquery.id, repeats)?,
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
        let mut tree = self.rewrite(tree, Goal { rows, repeats, ..Goal::ONCE })?;
        if operands > 0 && !is_correlated {
            let subquery = &mut self.plan.subqueries[id];
            let (mut keys, is_operand) =
                (HashKeys::default(), |var| subquery.parameters.contains(&var));
            if tree.outputs[0]
                .conjuncts()
                .iter()
                .all(|test| keys.add(test, &|var| !is_operand(var)))
            {
                subquery.kind = SubqueryKind::HashedAny;
            } else {
                keys = HashKeys::default();
            }
            tree.root = tree.root.then(Kind::Cache(Cache { keys, yields_unknown: true }));
        }
        self.plan.subqueries[id].tree = Some(self.complete(tree, repeats)?);
        Ok(())
    }

    /// Plans a common table at its first use, and returns its estimated rows.
    fn common_table(&mut self, id: usize, repeats: f64) -> Result<f64> {
        if let Some(tree) = self.common_tables[id].take() {
            let tree = self.rewrite(tree, Goal { repeats, ..Goal::ONCE })?;
            self.plan.common_tables[id].tree = Some(self.complete(tree, repeats)?);
        }
        Ok(self.plan.common_tables[id].tree.as_ref().map_or(cost::FEW_ROWS, |tree| tree.root.rows))
    }

    fn may_grow(&mut self, size: usize) -> bool {
        self.growth_left.checked_sub(size).map(|left| self.growth_left = left).is_some()
    }
}

/// If the tree reads only once, chooses the call of the storage that needs the fewest messages.
fn avoid_snapshot(node: &mut Node) {
    if let Kind::Scan(scan) = &mut node.kind {
        scan.access = if scan.is_point() { Access::Get } else { Access::Only };
    }
    let [input] = &mut node.inputs[..] else { return };
    let Some(lock) = node.kind.lock_mut().filter(|lock| !lock.targets.is_empty()) else {
        return avoid_snapshot(input);
    };
    if let Kind::Scan(scan) = &mut input.kind
        && scan.is_point()
    {
        scan.access = Access::LockOne(take(lock).targets[0].locking);
    }
}
