//! Sorts, limits, and the merge of sorted branches.
//!
//! A sort does not stay where the binder put it. It becomes the order of its input's [`Goal`], and a limit
//! becomes the goal's number of rows. `in_order` then adds what the chosen input lacks. For `ORDER BY a, b`:
//!
//! | the input is sorted by | the plan gets |
//! |---|---|
//! | `a, b` | no operator |
//! | `a` | an incremental sort, which sorts the rows with equal `a`, and so lets a limit stop early |
//! | neither | a full sort, which reads all rows before it yields one |
//!
//! Below a limit, UNION ALL passes the order on to its branches. If any of them serves a part of it, the
//! others are sorted too, and `MergeAppend` merges them.

use quorate_sql_types::{Result, Value};

use super::estimate::FEW_ROWS;
use super::goal::{Goal, Subplan, Summary};
use super::{Planner, cost, discard, rewrite};
use crate::Rule;
use crate::expr::Expr;
use crate::tree::{Cost, IncrementalSort, Kind, Limit, Node, SortKey};

/// A merge keeps a page of each branch in memory, so more branches are sorted together.
pub(super) const MERGED_SCANS_MAX: usize = 32;

pub(super) fn shared_prefix(first: &[SortKey], second: &[SortKey]) -> usize {
    first.iter().zip(second).take_while(|(key, other)| key == other).count()
}

impl Planner<'_> {
    pub(super) fn sort(
        &mut self,
        keys: &[SortKey],
        input: Node,
        filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Subplan> {
        let sorted = shared_prefix(keys, goal.order);
        // The consumer's limit applies only if it does not sort these rows all over again.
        let rows = goal.rows.filter(|_| sorted > 0 || goal.order.is_empty());
        let goal = Goal { order: keys, rows, ..goal };
        let input = self.choose(input, filters, goal)?;
        Ok(Subplan { sorted, ..self.in_order(input, goal) })
    }

    /// Adds the sort that the input lacks for the goal's order.
    pub(super) fn in_order(&self, mut input: Subplan, goal: Goal<'_>) -> Subplan {
        if input.sorted >= goal.order.len() {
            return input;
        }
        let keys = goal.order.to_vec();
        let cost = self.sorted_cost(input.summary(), goal);
        let kind = match self.usable_prefix(input.sorted) {
            0 => {
                if goal.rows.is_some() && self.rules.allow(Rule::DiscardAtRange) {
                    discard::beyond_limit(&keys, &mut input.node);
                }
                Kind::Sort(keys)
            }
            presorted => Kind::IncrementalSort(IncrementalSort { keys, presorted }),
        };
        Subplan { sorted: goal.order.len(), ..input.then(kind).costing(|_| cost) }
    }

    fn usable_prefix(&self, sorted: usize) -> usize {
        if self.rules.allow(Rule::IncrementalSort) { sorted } else { 0 }
    }

    /// The cost of an input together with that sort.
    pub(super) fn sorted_cost(
        &self,
        Summary { rows, cost, sorted }: Summary,
        goal: Goal<'_>,
    ) -> Cost {
        if sorted >= goal.order.len() {
            return cost;
        }
        if self.usable_prefix(sorted) == 0 {
            let sorting = cost::sort(rows, rows * goal.fraction(rows));
            return cost.blocking().after(sorting + self.penalty(Rule::Sort));
        }
        let prefix = goal.order[..sorted].iter().map(|key| key.var);
        let groups = self.estimator.groups_by_vars(prefix, rows);
        let cost = cost.plus(cost::sort(rows, rows / groups) + groups * cost::ROW);
        Cost { startup: cost.of_first(1.0 / groups), ..cost }
    }

    pub(super) fn limit(
        &mut self,
        mut limit: Box<Limit>,
        input: Node,
        goal: Goal<'_>,
    ) -> Result<Subplan> {
        self.note_parameters([&limit.count, &limit.offset]);
        let guess = |count: &Expr| match count.as_constant() {
            Some(Value::Int(count)) => Some((*count as f64).max(0.0)),
            Some(_) => None,
            None => Some(FEW_ROWS),
        };
        let count = guess(&limit.count);
        let offset = guess(&limit.offset).unwrap_or(0.0);
        // A limit keeps the order of its own sort, and windows do too. An outer ORDER BY may need no other.
        let mut source = &input;
        while let Kind::Window(_) = source.kind {
            source = &source.inputs[0];
        }
        let sorted = match &source.kind {
            Kind::Sort(keys) => shared_prefix(keys, goal.order),
            _ => 0,
        };
        let goal = Goal { rows: count.map(|count| (count + offset).max(1.0)), ..goal.all() };
        let search = if limit.ties.is_empty() { self.nearest_sort(&input, goal)? } else { None };
        let plain = self.choose(input, Vec::new(), goal)?;
        let mut node = self.cheaper(plain, search, goal).node;
        let cost = Cost {
            startup: node.cost.of_first(offset / node.rows),
            total: node.cost.of_first(goal.fraction(node.rows)),
        };
        let rows = node.rows.min(count.unwrap_or(f64::MAX)).max(1.0);
        rewrite::planned_limit(self.rules, &mut limit, &mut node);
        Ok(Subplan { node: Node { rows, cost, ..node.then(Kind::Limit(limit)) }, sorted })
    }

    pub(super) fn append(
        &mut self,
        node: Node,
        mut filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Subplan> {
        let below = Vec::from_iter(
            filters.extract_if(.., |test| test.is_repeatable() && self.growth.spend(test.size())),
        );
        let goal = self.branch_goal(&node, self.goal_below(&filters, goal));
        let inputs = node.inputs.into_iter().map(|input| self.choose(input, below.clone(), goal));
        let inputs = inputs.collect::<Result<Vec<_>>>()?;
        Ok(self.filtered(self.combine(inputs, goal), filters))
    }

    /// What a union of the rows of `node` asks of each branch.
    pub(super) fn branch_goal<'g>(&self, node: &Node, goal: Goal<'g>) -> Goal<'g> {
        if goal.order.is_empty() {
            return goal;
        }
        let can_merge = self.rules.allow(Rule::MergeAppend)
            && goal.rows.is_some()
            && node.count(|kind| matches!(kind, Kind::Scan(_))) <= MERGED_SCANS_MAX
            && !node.is_volatile();
        let defined = node.defined();
        match goal.order.iter().take_while(|key| defined.contains(&key.var)).count() {
            known @ 1.. if can_merge => Goal { order: &goal.order[..known], ..goal },
            _ => goal.unordered(),
        }
    }

    /// Unites branches that were planned for this goal, and keeps their order if any has one.
    pub(super) fn combine(&self, inputs: Vec<Subplan>, goal: Goal<'_>) -> Subplan {
        let rows = inputs.iter().map(|input| input.node.rows).sum();
        if inputs.iter().all(|input| input.sorted == 0) {
            return Subplan::new(Kind::Append, inputs, rows);
        }
        let inputs = Vec::from_iter(inputs.into_iter().map(|input| self.in_order(input, goal)));
        let startup = inputs.iter().map(|input| input.node.cost.startup).sum();
        let merged = Subplan::new(Kind::MergeAppend(goal.order.to_vec()), inputs, rows);
        Subplan { sorted: goal.order.len(), ..merged.costing(|cost| Cost { startup, ..cost }) }
    }
}
