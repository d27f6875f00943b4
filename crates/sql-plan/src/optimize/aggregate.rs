//! Aggregates that need not see every row: extremes from an index, and partial results of ranges.

use quorate_sql_functions::Role;
use quorate_sql_types::key::Order;
use quorate_sql_types::{Collating, Result};

use super::access::pushed::{PUSHED_SIZE_MAX, can_push};
use super::goal::{Chosen, Goal};
use super::{Planner, cost};
use crate::Rule;
use crate::expr::{Expr, Op};
use crate::tree::{Aggregate, AggregateCall, Cost, Kind, Limit, Node, SortKey};

/// The most calls of `min` and `max` that get a scan each.
const EXTREMES_MAX: usize = 8;
/// The most groups that ranges compute.
pub(super) const PARTIAL_GROUPS_MAX: f64 = 2_000.0;

impl Planner<'_> {
    /// If all calls are `min` or `max`, and indexes have their orders: the first row of each order.
    pub(super) fn extremes(
        &mut self,
        aggregate: &Aggregate,
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Option<Chosen>> {
        let order: Option<Vec<_>> = aggregate.calls.iter().map(extreme_order).collect();
        let Some(order) = order.filter(|order| (1..=EXTREMES_MAX).contains(&order.len())) else {
            return Ok(None);
        };
        if !self.rules.allow(Rule::MinMax)
            || !aggregate.keys.is_empty()
            || input.base_scan().is_none()
            || input.is_volatile()
        {
            return Ok(None);
        }
        let mut candidates = Vec::new();
        for (key, call) in order.into_iter().zip(&aggregate.calls) {
            let not_null = vec![call.args[0].without_collation().0.clone().test(Op::IsNotNull)];
            let rows = self.choose(
                input.clone(),
                not_null,
                Goal { order: &[key], rows: Some(1.0), ..goal },
            )?;
            if rows.sorted == 0 {
                return Ok(None);
            }
            let total = rows.node.cost.of_first(1.0 / rows.node.rows);
            let first = Chosen::new(Kind::Limit(Limit::first_row()), vec![rows], 1.0);
            candidates.push(first.costing(|cost| Cost { total, ..cost }));
        }
        let rows = candidates.len() as f64;
        Ok(if candidates.len() == 1 {
            candidates.pop()
        } else {
            Some(Chosen::new(Kind::Append, candidates, rows))
        })
    }

    /// Lets each range aggregate its own rows, if it can. `aggregate` then merges their results.
    pub(super) fn split(&mut self, aggregate: &mut Aggregate, input: &mut Node, groups: f64) {
        let Kind::Scan(scan) = &mut input.kind else { return };
        // A merge of partitions needs their rows.
        if scan.partitions.as_ref().is_some_and(|partitions| !partitions.order.is_empty()) {
            return;
        }
        // With very many groups, each page would return about as many results as it has rows.
        if !self.rules.allow(Rule::AggregateAtRange) || groups > PARTIAL_GROUPS_MAX {
            return;
        }
        let (mut size, mut fits) = (aggregate.calls.len(), !scan.is_point());
        aggregate.each_expr(&mut |expr| {
            size += expr.size();
            fits = fits && size <= PUSHED_SIZE_MAX && can_push(expr, scan.vars);
        });
        if !fits
            || aggregate.calls.iter().any(|call| call.sorts() || !call.spec.function.can_merge())
        {
            return;
        }
        let mut partial = aggregate.clone();
        for (key, partial) in aggregate.keys.iter_mut().zip(&mut partial.keys) {
            partial.var = self.plan.new_var();
            key.expr = key.expr.stand_in(partial.var);
        }
        for (call, partial) in aggregate.calls.iter_mut().zip(&mut partial.calls) {
            partial.var = self.plan.new_var();
            (call.args, call.filter) = (vec![Expr::default().stand_in(partial.var)], Vec::new());
        }
        aggregate.merges = true;
        scan.aggregate = Some(partial);
        input.cost = input.cost.plus(-(input.rows - groups) * (cost::RETURNED_ROW - cost::ROW));
        input.rows = groups;
    }
}

fn extreme_order(call: &AggregateCall) -> Option<SortKey> {
    let order = match (call.spec.function.role()?, &call.args[..], &call.filter[..]) {
        (Role::Min, [_], []) => Order::ASC,
        (Role::Max, [_], []) => Order::DESC,
        _ => return None,
    };
    let (value, collation) = call.args[0].without_collation();
    Some(SortKey { var: value.as_var()?, order, collating: Collating::Whole(collation) })
}
