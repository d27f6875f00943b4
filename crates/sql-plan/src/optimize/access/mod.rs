//! Chooses how to read a table: by which index, or by which union of indexes.
//!
//! Take `WHERE shop = 1 AND total > 9 AND note LIKE '%x'`, with an index on `(shop, total)`:
//!
//! 1. `key_test` reads the conditions as tests of single columns. The pattern gives none.
//! 2. `ranges` finds the tests that each index can use: equalities on its first columns, then bounds.
//! 3. `paths` prices each index and the whole table. `index_order` tells it which of them save a sort.
//! 4. The first two conditions become the scan's key range. `pushed` decides whether the third runs at the
//!    ranges, or in a filter above the scan.
//!
//! One scan reads one index. For `code = 'a' OR customer = 7`, a *union of indexes* competes with it: a scan
//! for `code = 'a'`, and one for `customer = 7 AND (code = 'a') IS NOT TRUE`. No row appears twice, so the
//! union needs no memory.
//!
//! # Invariants
//!
//! - The key ranges contain each row that meets the conditions.
//! - A condition is dropped only if the ranges or the index's predicate enforce it exactly.
//! - The ends of a range are expressions that read no row of the table. The executor evaluates them when the
//!   scan starts, so one plan serves all parameters and outer rows.

mod index_order;
pub(super) mod key_test;
mod nearest;
mod partitions;
mod paths;
pub(super) mod pushed;
mod ranges;
mod system_scan;

use quorate_sql_schema::IndexMethod;

use self::key_test::{Branch, KeyPart, KeyTest, branches};
use self::paths::{Paths, Shape};
use super::estimate;
use super::goal::{Goal, Subplan};
use super::{Planner, cost, rewrite};
use crate::Rule;
use crate::expr::{Expr, Op};
use crate::tree::{Access, KeyMatch, Kind, Node, Scan};

/// The most conditions with OR that are tried as the source of ranges.
const UNIONS_MAX: usize = 4;
/// The most scans in a union of indexes.
const UNION_SCANS_MAX: usize = 16;

impl Planner<'_> {
    pub(super) fn scan(
        &mut self,
        mut scan: Box<Scan>,
        mut filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Subplan {
        rewrite::scan_conditions(self.rules, &scan, &mut filters);
        if let Some(whole) = scan.partitions.as_ref().filter(|whole| whole.family.is_none()) {
            return self.partitioned_scan(&scan, whole, filters, goal);
        }
        if let Some(nearest) = scan.nearest.take() {
            self.note_parameters(&filters);
            return self.nearest_scan(scan, &nearest, filters, goal);
        }
        let may_unite = self.rules.allow(Rule::IndexUnion) && goal.lookup.is_empty();
        let unions = (0..filters.len())
            .filter(|&place| may_unite && has_keyed_branches(&filters[place], &scan));
        let unions = unions
            .take(UNIONS_MAX)
            .filter_map(|place| self.index_union(&scan, &filters, place, goal));
        let unions = Vec::from_iter(unions);
        let single = self.single_scan(scan, filters, goal);
        // All alternatives yield the same rows, so they must share one estimate.
        let rows = single.node.rows;
        unions
            .into_iter()
            .fold(single, |best, union| self.cheaper(best, Some(union.with_rows(rows)), goal))
    }

    /// One scan for each branch of the OR at this place. Each leaves out the rows of the earlier ones.
    fn index_union(
        &mut self,
        scan: &Scan,
        filters: &[Expr],
        place: usize,
        goal: Goal<'_>,
    ) -> Option<Subplan> {
        let mut others = filters.to_vec();
        let alternatives = others.remove(place).args;
        let (mut shared, above): (Vec<_>, Vec<_>) =
            others.into_iter().partition(Expr::is_repeatable);
        if !self.growth.spend(alternatives.len() * filters.iter().map(Expr::size).sum::<usize>()) {
            return None;
        }
        let goal = self.branch_goal(
            &Node::leaf(Kind::Scan(scan.clone().into())),
            self.goal_below(&above, goal),
        );
        let mut inputs = Vec::new();
        for alternative in alternatives {
            let conditions = [&shared, alternative.conjuncts()].concat();
            inputs.push(self.single_scan(scan.clone().into(), conditions, goal));
            shared.push(alternative.test(Op::IsTrue).test(Op::Not));
        }
        Some(self.combine(inputs, goal).tested(above))
    }

    fn single_scan(
        &mut self,
        mut scan: Box<Scan>,
        mut filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Subplan {
        let mut conditions =
            Vec::from_iter(filters.iter().chain(goal.lookup).map(|test| branches(test, &scan)));
        if !goal.lookup.is_empty() {
            // The table's own lists must not multiply the keys, so that the size of a batch is known.
            let is_list = |test: &KeyTest| matches!(test.part, KeyPart::Match(KeyMatch::AnyOf(_)));
            let several = conditions[..filters.len()]
                .iter_mut()
                .filter(|branches| branches.len() > 1 || branches[0].tests.iter().any(is_list));
            several.for_each(|branches| *branches = vec![Branch::default()]);
        }
        let path = Paths::new(self, &scan, &filters, &conditions, goal).best();
        if path.shape != Shape::OneKey {
            self.note_parameters(&filters);
            let effort =
                filters.iter().map(Expr::size).sum::<usize>() * scan.table.indexes.len().max(1);
            self.effort_left = self.effort_left.saturating_sub(effort);
        }

        // Only a B-tree returns exactly the rows of its ranges and its predicate.
        let exact =
            path.index.filter(|&place| scan.table.indexes[place].method == IndexMethod::Btree);
        let predicate =
            exact.and_then(|place| scan.predicate(place)).map_or(&[][..], Expr::conjuncts);
        let mut enforced =
            conditions.iter().enumerate().map(|(place, branches)| path.enforces(place, branches));
        filters.retain(|test| {
            !(enforced.next() == Some(true) && exact.is_some() || predicate.contains(test))
        });
        // Write the path into the scan.
        scan.ranges =
            path.ranges.iter().map(|tests| ranges::key_range(&scan, path.index, tests)).collect();
        if path.shape == Shape::Skip {
            scan.ranges[0].prefix.insert(0, KeyMatch::Skip);
        }
        scan.index = path.index;
        scan.direction = path.order.direction;
        scan.access = path.access;
        partitions::keep_order(&mut scan, goal, path.order.sorted);
        if self.rules.allow(Rule::FilterAtRange)
            && (!scan.is_point() || scan.access == Access::Lookup)
        {
            scan.filter = pushed::take_filters(&mut filters, scan.vars);
        }

        // A range reads `path.rows`, and returns those that pass its filter. `path.found` pass all
        // conditions.
        let returned = if filters.is_empty() || path.shape == Shape::OneKey {
            path.found
        } else {
            estimate::part(path.rows, self.estimator.selectivity_in(scan.vars, &scan.filter))
                .max(path.found)
        };
        let cost = path
            .cost
            .plus(path.rows * cost::testing(scan.filter.iter()) + returned * cost::RETURNED_ROW);
        let node = Node { rows: returned, cost, ..Node::leaf(Kind::Scan(scan)) };
        Subplan { node, sorted: path.order.sorted }.tested(filters).with_rows(path.found)
    }
}

/// Whether the condition is an OR whose branches all test an indexed column.
fn has_keyed_branches(condition: &Expr, scan: &Scan) -> bool {
    matches!(condition.op, Op::Or)
        && condition.args.len() <= UNION_SCANS_MAX
        && condition.is_repeatable()
        && branches(condition, scan).len() > 1
}
