//! Plans `ORDER BY e <=> $1 LIMIT k` as a search that stops early.
//!
//! A vector index knows distances only roughly, so it cannot serve the order itself. But it can give each row
//! a *floor*, which its distance is not below, and yield the rows in the order of their floors:
//!
//! ```text
//! Limit 10
//!   Nearest Sort by distance          stops once it has 10 rows that are nearer than the current floor
//!     Compute distance := e <=> $1    the exact distance
//!       filters, policies, joins      any that keep the order of the floors
//!         Scan by floor
//! ```
//!
//! The floor is a variable, and its order an ordinary [`Goal`], so joins need not know about vectors.
//! Without an index, the ranges compute exact distances as the floors. `access::nearest` plans the scan.
//!
//! # Invariants
//!
//! - The sort is above every operator that can drop a row. So it yields k rows if k exist, and in order.
//! - A floor that is too high can only make the sort stop before that row.
//!
//! Tests: `tests/sql/logic/indexes/vectors.slt`.

use quorate_sql_functions::Role;
use quorate_sql_types::key::Order;
use quorate_sql_types::{Collating, Result};

use super::goal::{Goal, Subplan};
use super::{Planner, cost};
use crate::Rule;
use crate::expr::{Expr, Op};
use crate::tree::{Cost, JoinKind, Kind, NearestScan, NearestSort, Node, Scan, SortKey};

impl Planner<'_> {
    /// A plan for the input of a limit, if that sorts by a distance to one vector.
    pub(super) fn nearest_sort(&mut self, node: &Node, goal: Goal<'_>) -> Result<Option<Subplan>> {
        let (Kind::Sort(keys), [input]) = (&node.kind, &node.inputs[..]) else { return Ok(None) };
        let Some(distance) = distance_of(&keys[0], input) else { return Ok(None) };
        // A volatile function must run for all rows.
        if goal.rows.is_none() || !self.rules.allow(Rule::NearestAtRange) || input.is_volatile() {
            return Ok(None);
        }
        let Some(nearest) = search_for(distance, input) else { return Ok(None) };
        let Some(mut input) = self.copy(input) else { return Ok(None) };
        // The floor takes the place of the handle.
        let scan = scan_of(&nearest.key, &mut input).filter(|scan| !scan.needs_handle);
        let Some(scan) = scan else { return Ok(None) };
        let floor = scan.vars.last();
        scan.nearest = Some(nearest.into());

        let collating = Collating::Whole(Default::default());
        let order = [SortKey { var: floor, order: Order::ASC, collating }];
        let input = self.choose(input, Vec::new(), Goal { order: &order, ..goal })?;
        if input.sorted == 0 {
            return Ok(None);
        }
        let fraction = goal.fraction(input.node.rows);
        let sorted_rows = fraction * input.node.rows;
        let work = input.node.cost.of_first(fraction) + cost::sort(sorted_rows, sorted_rows);
        let sort = Kind::NearestSort(NearestSort { keys: keys.clone(), floor });
        Ok(Some(input.then(sort).costing(|_| Cost::default().after(work))))
    }
}

/// The call behind a key that puts the nearest rows first.
fn distance_of<'n>(key: &SortKey, input: &'n Node) -> Option<&'n Expr> {
    let Kind::Compute(definitions) = &input.kind else { return None };
    let Some(definition) = definitions.iter().find(|definition| definition.var == key.var) else {
        return distance_of(key, &input.inputs[0]);
    };
    let Op::Call(function) = &definition.expr.op else { return None };
    let is_distance = matches!(function.role(), Some(Role::Distance(_)));
    (is_distance && key.order == Order::ASC).then_some(&definition.expr)
}

/// `None` unless exactly one side of the distance depends on the rows of the input.
fn search_for(distance: &Expr, input: &Node) -> Option<NearestScan> {
    let (Op::Call(function), [left, right]) = (&distance.op, &distance.args[..]) else {
        return None;
    };
    let Some(Role::Distance(metric)) = function.role() else { return None };
    let defined = input.defined();
    let (key, query) = match [left, right].map(|side| side.reads(&|var| defined.contains(&var))) {
        [true, false] => (left.clone(), right.clone()),
        [false, true] => (right.clone(), left.clone()),
        _ => return None,
    };
    Some(NearestScan { metric, key, query, may_estimate: function.is_operator(), wanted: 0 })
}

/// The scan that supplies all variables of the key, if its rows reach the node unchanged.
fn scan_of<'n>(key: &Expr, node: &'n mut Node) -> Option<&'n mut Scan> {
    let inputs = match &mut node.kind {
        Kind::Scan(scan) => return (!key.reads(&|var| !scan.vars.contains(var))).then_some(scan),
        Kind::Filter(_) | Kind::Compute(_) | Kind::Barrier => &mut node.inputs[..],
        Kind::Join(join) if join.kind == JoinKind::Inner => &mut node.inputs[..],
        // The right side of an outer join can be replaced by NULLs.
        Kind::Join(join) if join.kind != JoinKind::Full => &mut node.inputs[..1],
        _ => return None,
    };
    inputs.iter_mut().find_map(|input| scan_of(key, input))
}
