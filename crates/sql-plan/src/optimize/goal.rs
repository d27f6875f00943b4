//! What an operator asks of its input, and how the offers compare.

use super::estimate::{self, ROWS_MAX};
use super::{Planner, cost};
use crate::expr::Expr;
use crate::tree::{Cost, Kind, Node, SortKey};

/// The rows that pass a condition may lie late. So a consumer that stops early is expected to read
/// this many times what an even spread would take.
pub(super) const CAUTION: f64 = 2.0;

/// What the consumer of some rows would like. An input may ignore all of it.
#[derive(Clone, Copy)]
pub(super) struct Goal<'a> {
    /// This order would save a sort.
    pub(super) order: &'a [SortKey],
    pub(super) order_scope: OrderScope,
    /// Given that order, it stops after about this many rows.
    pub(super) rows: Option<f64>,
    /// About how often it runs the operator.
    pub(super) repeats: f64,
    /// Equalities with a batch of outer rows. The consumer tests them itself, and the input may
    /// leave out the rows that meet them for no outer row.
    pub(super) lookup: &'a [Expr],
    /// The size of that batch.
    pub(super) batch_keys: f64,
}

/// The rows among which a goal's order must hold.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum OrderScope {
    AllRows,
    /// The rows of one key of the lookup.
    EachKey,
}

impl<'a> Goal<'a> {
    pub(super) const ONCE: Self = Self {
        order: &[],
        order_scope: OrderScope::AllRows,
        rows: None,
        repeats: 1.0,
        lookup: &[],
        batch_keys: 1.0,
    };

    /// The goal of a consumer that needs all rows, in any order.
    pub(super) fn all(self) -> Goal<'static> {
        Goal { repeats: self.repeats, ..Goal::ONCE }
    }

    /// The same, but a lookup still applies.
    pub(super) fn unordered(self) -> Self {
        Self { order: &[], order_scope: OrderScope::AllRows, rows: None, ..self }
    }

    /// The goal for the input of an operator that yields one row for so many of its input.
    pub(super) fn times(self, factor: f64) -> Self {
        Self { rows: self.rows.map(|rows| (rows * factor).clamp(1.0, ROWS_MAX)), ..self }
    }

    /// The part of `rows` that the consumer reads.
    pub(super) fn fraction(self, rows: f64) -> f64 {
        self.rows.map_or(1.0, |wanted| (wanted / rows).min(1.0))
    }
}

/// A finished subtree.
#[derive(Clone, Default)]
pub(super) struct Chosen {
    pub(super) node: Node,
    /// Its rows are in the order of so many of the goal's keys.
    pub(super) sorted: usize,
}

/// The figures by which a goal compares its inputs.
#[derive(Clone, Copy)]
pub(super) struct Offer {
    pub(super) rows: f64,
    pub(super) cost: Cost,
    /// See [`Chosen::sorted`].
    pub(super) sorted: usize,
}

impl Chosen {
    /// An operator that reads its inputs one after the other.
    pub(super) fn new(kind: Kind, inputs: Vec<Self>, rows: f64) -> Self {
        let mut node = Node::new(kind, inputs.into_iter().map(|input| input.node).collect());
        node.rows = rows.clamp(1.0, ROWS_MAX);
        node.cost.total =
            node.inputs.iter().fold(node.rows * cost::ROW, |sum, input| sum + input.cost.total);
        Self { node, sorted: 0 }
    }

    /// Adds an operator that keeps the order, with the cost of its expressions.
    pub(super) fn then(self, kind: Kind) -> Self {
        if kind.is_idle() {
            return self;
        }
        let mut each_row = cost::ROW;
        kind.each_expr(&mut |expr| each_row += cost::evaluation([expr]));
        let rows = if matches!(kind, Kind::Gate(_)) { 1.0 } else { self.node.rows };
        Self { node: self.node.then(kind), ..self }.costing(|cost| cost.plus(rows * each_row))
    }

    pub(super) fn costing(mut self, change: impl FnOnce(Cost) -> Cost) -> Self {
        self.node.cost = change(self.node.cost);
        self
    }

    pub(super) fn with_rows(mut self, rows: f64) -> Self {
        self.node.rows = rows;
        self
    }

    pub(super) fn reduced(self, fraction: f64) -> Self {
        let rows = estimate::part(self.node.rows, fraction);
        self.with_rows(rows)
    }

    pub(super) fn unordered(self) -> Self {
        Self { sorted: 0, ..self }
    }

    /// Adds a filter, and keeps the estimate.
    pub(super) fn tested(self, mut conditions: Vec<Expr>) -> Self {
        conditions.sort_by_cached_key(Expr::test_rank);
        self.then(Kind::Filter(conditions))
    }

    pub(super) fn offer(&self) -> Offer {
        Offer { rows: self.node.rows, cost: self.node.cost, sorted: self.sorted }
    }
}

impl Planner<'_> {
    /// What the consumer pays for an input: any sort that remains, and the rows that it reads.
    pub(super) fn price(&self, offer: Offer, goal: Goal<'_>) -> f64 {
        self.sorted_cost(offer, goal).of_first(goal.fraction(offer.rows))
    }

    /// The first wins a tie.
    pub(super) fn cheaper(&self, first: Chosen, second: Option<Chosen>, goal: Goal<'_>) -> Chosen {
        second
            .filter(|second| self.price(second.offer(), goal) < self.price(first.offer(), goal))
            .unwrap_or(first)
    }

    pub(super) fn filtered(&self, input: Chosen, conditions: Vec<Expr>) -> Chosen {
        if conditions.is_empty() {
            return input;
        }
        let fraction = self.estimator.selectivity(&conditions);
        input.tested(conditions).reduced(fraction)
    }

    /// The goal for rows that must still pass these conditions.
    pub(super) fn goal_below<'g>(&self, conditions: &[Expr], goal: Goal<'g>) -> Goal<'g> {
        if goal.rows.is_none() || conditions.is_empty() {
            return goal;
        }
        goal.times(CAUTION / self.estimator.selectivity(conditions))
    }
}
