//! Plans the scan below a [search for the nearest rows](crate::optimize::nearest).
//!
//! | the floors come from | the ranges read | the filters run |
//! |---|---|---|
//! | a vector index | all its entries, which are short | after the fetch, so selective ones cost much |
//! | a column | the table, or a part of its primary key | at the ranges, before the distance |
//!
//! If a filter has an index of its own, the plan with a plain sort competes too.

use quorate_sql_types::Type;

use super::pushed;
use crate::Rule;
use crate::expr::Expr;
use crate::optimize::goal::{Goal, OrderScope, Subplan};
use crate::optimize::{Planner, cost};
use crate::tree::{Cost, Definition, KeyRange, Kind, NearestScan, Node, Scan};

/// A search with estimated floors fetches about this many rows to be sure of one.
const FETCHES_PER_RESULT: f64 = 5.0;

impl Planner<'_> {
    pub(super) fn nearest_scan(
        &mut self,
        scan: Box<Scan>,
        nearest: &NearestScan,
        filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Subplan {
        let floor = scan.vars.last();
        let wants_order = goal.order_scope == OrderScope::AllRows
            && goal.lookup.is_empty()
            && goal.order.first().is_some_and(|key| key.var == floor);
        let mut best = None;
        if wants_order {
            best = self.by_column(scan.clone(), nearest, filters.clone(), goal);
            for place in 0..scan.table.indexes.len() {
                if let Some(search) = self.by_index(&scan, place, nearest, &filters, goal) {
                    best = Some(self.cheaper(search, best, goal));
                }
            }
        }
        best.unwrap_or_else(|| {
            // This floor is true for any row, but a sort that relies on it must read all of them.
            let expr = Expr::constant(f64::NEG_INFINITY.into(), Type::FLOAT8);
            let penalty = if wants_order { cost::DISABLED } else { 0.0 };
            let plain = self.scan(scan, filters, goal.unordered());
            let floored = plain.then(Kind::Compute(vec![Definition { var: floor, expr }]));
            floored.costing(|cost| cost.after(penalty))
        })
    }

    fn by_column(
        &mut self,
        scan: Box<Scan>,
        nearest: &NearestScan,
        filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Option<Subplan> {
        nearest.key.as_var()?;
        let Subplan { mut node, .. } = self.single_scan(scan, filters, goal.all());
        let found = node.rows;
        let source = if node.inputs.is_empty() { &mut node } else { &mut node.inputs[0] };
        let (ranked, Kind::Scan(scan)) = (source.rows, &mut source.kind) else { return None };
        let reads_rows = scan.index.is_none_or(|place| scan.table.indexes[place].is_primary());
        if !reads_rows || scan.is_point() || scan.skips() {
            return None;
        }
        rank(scan, nearest, ranked * goal.fraction(found), goal);
        let ranking = cost::REQUEST + ranked * (cost::DISTANCE - cost::RETURNED_ROW);
        let fetching = ranked * (cost::SCATTERED_FETCH + cost::RETURNED_ROW);
        let search = Subplan { node, sorted: 1 };
        Some(search.costing(|cost| cost.blocking().after(ranking).plus(fetching)))
    }

    fn by_index(
        &self,
        scan: &Scan,
        place: usize,
        nearest: &NearestScan,
        filters: &[Expr],
        goal: Goal<'_>,
    ) -> Option<Subplan> {
        let index = &scan.table.indexes[place];
        let is_usable = nearest.may_estimate
            && self.rules.allow(Rule::IndexScan)
            && index.is_readable
            && index.metric() == Some(nearest.metric)
            && scan.keys(place).next().map(|(key, _)| key) == scan.key_for(&nearest.key)
            && scan.predicate(place).is_none_or(|predicate| predicate.follows_from(filters));
        if !is_usable {
            return None;
        }
        let table = self.estimator.table(scan);
        let found = (table.rows * self.estimator.selectivity_in(scan.vars, filters)).max(1.0);
        let predicate = scan.predicate(place).map_or(&[][..], Expr::conjuncts);
        let entries = (table.rows * self.estimator.selectivity_in(scan.vars, predicate)).max(found);
        let each_fetch = cost::SCATTERED_FETCH + cost::RETURNED_ROW + cost::testing(filters.iter());
        let cost = Cost::default()
            .after(2.0 * cost::REQUEST + entries * cost::ESTIMATED_DISTANCE)
            .plus(entries * FETCHES_PER_RESULT * each_fetch);

        let mut scan =
            Scan { index: Some(place), ranges: vec![KeyRange::default()], ..scan.clone() };
        let mut filters = filters.to_vec();
        scan.filter = pushed::take_filters(&mut filters, scan.vars);
        rank(&mut scan, nearest, entries * goal.fraction(found), goal);
        let node = Node { rows: found, cost, ..Node::leaf(Kind::Scan(scan.into())) };
        Some(Subplan { node, sorted: 1 }.tested(filters))
    }
}

fn rank(scan: &mut Scan, nearest: &NearestScan, wanted: f64, goal: Goal<'_>) {
    scan.nearest = Some(NearestScan { wanted: wanted.round() as usize, ..nearest.clone() }.into());
    super::partitions::keep_order(scan, goal, 1);
}
