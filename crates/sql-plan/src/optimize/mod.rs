//! Turns the binder's trees into efficient ones.
//!
//! The binder's tree follows the text of the statement: it scans whole tables, joins them in the written
//! order, and filters afterwards. A statement has one main tree, and one for each subquery and each part of
//! WITH. Each tree passes through these steps:
//!
//! 1. `normalize` folds constants, and runs most [rewrites](rewrite), such as turning subqueries into joins.
//!    It also lets `recheck` derive what a lock must test again after a wait.
//! 2. `defer_columns` moves the columns of views that can fail to the expressions that use them.
//! 3. `prune` drops what nothing reads, so that the next step can find covering indexes.
//! 4. `choose` moves conditions down, and picks indexes, methods and the order of joins. It gets numbers of
//!    rows from `estimate`, and their prices from `cost`.
//! 5. `complete` records what each operator must pass on, and plans the remaining subqueries.
//!
//! The other trees wait until a planned tree needs them. So a rewrite can still merge one into its user, and
//! an unused one costs nothing.
//!
//! # Invariants
//!
//! - No result depends on statistics or on a [`Rule`], except that a vector index can miss a near row.
//! - A plan keeps more than the rows. Errors and volatile functions show when and how often an expression
//!   runs, so each step that moves or copies an expression asks `Expr::is_volatile`, `is_repeatable` or
//!   `can_fail`.
//! - Each variable that an operator reads is set below it, or by an outer query. `invariants` checks that.
//! - The work is bounded for any statement, by [`EFFORT_MAX`] and the [`GrowthBudget`].
//!
//! # The modules of `choose`
//!
//! | modules | work |
//! |---|---|
//! | `access` | indexes, their unions, skip scans, filters at the ranges |
//! | `join` | the order and the methods of joins |
//! | `order`, `groups`, `min_max`, `window` | sorts, limits, merges, groups and windows |
//! | `partial_aggregate`, `discard` | ranges that aggregate, or drop duplicates and surplus rows |
//! | `lookup`, `repeated` | reads for a batch of keys; caches for correlated subqueries |
//! | `nearest` | searches for the nearest vectors |
//! | `barrier` | keeps conditions away from hidden rows |
//!
//! The planner sees statistics, settings and the values of parameters only through the trait
//! `PlanContext`. Beyond `EFFORT_MAX` alternatives in a statement, a subtree gets only its first
//! plan.

mod access;
mod barrier;
mod choose;
mod complete;
mod correlation;
mod cost;
mod ctid_index;
mod defer_columns;
mod discard;
mod estimate;
mod goal;
mod groups;
mod invariants;
mod join;
mod lists;
mod lookup;
mod min_max;
mod nearest;
mod node_trees;
mod normalize;
mod order;
mod partial_aggregate;
mod prune;
mod read_ahead;
mod recheck;
mod repeated;
pub(crate) mod rewrite;
mod single_read;
mod substitute;
mod window;

use std::mem::take;

use quorate_sql_types::{Result, SqlError, SqlState};

pub use self::access::pushed::can_push;
use self::estimate::Estimator;
use self::goal::Goal;
use self::substitute::GrowthBudget;
use crate::expr::{Expr, Folder, Op};
use crate::tree::{Definition, Kind, Node};
use crate::{Plan, PlanContext, Rule, Rules, Timing, Tree};

struct Planner<'a> {
    plan: &'a mut Plan,
    rules: Rules,
    estimator: Estimator<'a>,
    folder: Folder,
    pruner: prune::Pruner,
    /// The trees that no planned expression has needed so far. The plan has only finished ones.
    subqueries: Vec<Option<Tree>>,
    common_tables: Vec<Option<Tree>>,
    growth: GrowthBudget,
    /// What remains of [`EFFORT_MAX`].
    effort_left: usize,
    /// Whether a finished cache fills in batches.
    has_batches: bool,
}

/// Alternatives of nested subtrees multiply. This bounds them for a statement, in copied operations
/// and steps of join searches. Afterwards, each subtree gets only its first plan.
const EFFORT_MAX: usize = 200_000;
/// Planning an operator counts as so many operations.
const OPERATOR_EFFORT: usize = 20;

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
    if plan.casts_node_tree {
        node_trees::mark_searched_casts(plan);
    }
    plan.rules = context.rules();
    let main = take(&mut plan.main);
    let mut planner = Planner {
        subqueries: plan.subqueries.iter_mut().map(|subquery| subquery.tree.take()).collect(),
        common_tables: plan.common_tables.iter_mut().map(|table| table.tree.take()).collect(),
        plan,
        rules: context.rules(),
        estimator: Estimator::new(context),
        folder: Folder::default(),
        pruner: prune::Pruner::default(),
        growth: GrowthBudget::new(),
        effort_left: EFFORT_MAX,
        has_batches: false,
    };
    let mut main = planner.plan_tree(main, Goal::ONCE)?;
    let has_one_tree = planner.subqueries.is_empty() && planner.common_tables.is_empty();
    if has_one_tree && !planner.plan.calls_routines {
        single_read::avoid_snapshot(&mut main.root);
    }
    planner.plan.main = planner.complete(main, 1.0)?;
    // A change in WITH runs even if nothing reads it.
    for id in 0..planner.common_tables.len() {
        if planner.plan.common_tables[id].timing != Timing::OnDemand {
            planner.common_table(id, 1.0)?;
        }
    }
    planner.plan.size += planner.folder.folded_bytes;
    Ok(())
}

impl Planner<'_> {
    /// All steps but `complete`.
    fn plan_tree(&mut self, mut tree: Tree, goal: Goal<'_>) -> Result<Tree> {
        let outer_vars = cfg!(debug_assertions).then(|| invariants::free_vars(&tree));
        tree.outputs.iter_mut().for_each(|output| self.folder.fold(output));
        normalize::normalize(&mut self.rewrite_context(), &mut tree.root, &mut Vec::new())?;
        self.defer_columns(&mut tree);
        self.pruner.simplify(&mut tree, self.plan.var_count, self.rules);
        rewrite::after_pruning(&mut self.rewrite_context(), &mut tree.root);
        if let Some(outer_vars) = outer_vars {
            invariants::check_vars(&tree, &outer_vars);
        }

        if self.plan.reads_system_columns {
            ctid_index::add_to_scans(&mut tree.root, self.plan);
        }
        self.estimator.learn(&tree.root);
        tree.root = self.choose(tree.root, Vec::new(), goal)?.node;
        Ok(tree)
    }

    /// A copy of a subtree, to plan it in a further way. `None` once the effort is used up. A single
    /// table contains no choices that multiply, so it is always copied.
    fn copy(&mut self, node: &Node) -> Option<Node> {
        if !matches!(node.base(), Kind::Scan(_) | Kind::Virtual(_) | Kind::Common(_)) {
            if self.effort_left == 0 {
                return None;
            }
            let mut size = 0;
            node.walk(&mut |part| {
                size += OPERATOR_EFFORT;
                part.kind.each_expr(&mut |expr| size += expr.size());
            });
            self.effort_left = self.effort_left.saturating_sub(size);
        }
        Some(node.clone())
    }

    /// The extra cost of a method that is switched off, but may be the only one.
    fn penalty(&self, rule: Rule) -> f64 {
        if self.rules.allow(rule) { 0.0 } else { cost::DISABLED }
    }

    /// Notes that known values of the parameters could improve the plan. Call it with the expressions on
    /// which a choice rests.
    fn note_parameters<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) {
        let has_parameter = |expr: &Expr| expr.any(&|part| matches!(part.op, Op::Parameter(_)));
        self.plan.depends_on_values |= exprs.into_iter().any(has_parameter);
    }

    fn substitute(&mut self, conditions: &mut Vec<Expr>, definitions: &[Definition]) -> Vec<Expr> {
        substitute::substitute(conditions, definitions, &mut self.folder, &mut self.growth)
    }

    fn rewrite_context(&mut self) -> rewrite::Context<'_> {
        rewrite::Context {
            plan: self.plan,
            subqueries: &mut self.subqueries,
            common_tables: &mut self.common_tables,
            folder: &mut self.folder,
            growth: &mut self.growth,
        }
    }
}
