//! Aggregates that need not see every row: extremes from an index, and partial results of ranges.

use quorate_sql_functions::Role;
use quorate_sql_types::key::Order;
use quorate_sql_types::{Collating, Result};

use super::access::pushed::{PUSHED_SIZE_MAX, can_push};
use super::choose::{Chosen, Goal, passing};
use super::{Planner, cost};
use crate::expr::{Expr, Op};
use crate::tree::{Aggregate, AggregateCall, Kind, Limit, Node, Scan, SortKey};

/// The most calls of `min` and `max` that get a scan each.
const EXTREMES_MAX: usize = 8;

impl Planner<'_> {
    pub(super) fn aggregate(
        &mut self,
        mut aggregate: Aggregate,
        input: Node,
        filters: &mut Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        let mut below = Vec::new();
        if !aggregate.keys.is_empty() && aggregate.totals.is_empty() {
            let mut on_keys =
                passing(filters, &|var| aggregate.calls.iter().any(|call| call.var == var));
            // A test of the string that stands for a group could tell its equal members apart.
            let tells_apart =
                |test: &mut Expr| test.any(&|part| matches!(part.op, Op::Uncollate(_)));
            filters.extend(on_keys.extract_if(.., tells_apart));
            below = self.substitute(&mut on_keys, &aggregate.keys);
            filters.splice(..0, on_keys);
        }
        let mut input = match self.extremes(&aggregate, &input, goal)? {
            Some(candidates) => candidates,
            None => self.choose(input, below, goal)?,
        };
        if let Kind::Scan(scan) = &mut input.node.kind {
            self.split(&mut aggregate, scan);
        }
        let rows =
            if aggregate.keys.is_empty() { 1.0 } else { cost::part(input.node.rows, cost::EQUAL) };
        Ok(Chosen::new(Kind::Aggregate(aggregate), vec![input], rows))
    }

    /// If all calls are `min` or `max`, and indexes have their orders: the first row of each order.
    fn extremes(
        &mut self,
        aggregate: &Aggregate,
        input: &Node,
        goal: Goal<'_>,
    ) -> Result<Option<Chosen>> {
        let order: Option<Vec<_>> = aggregate.calls.iter().map(extreme_order).collect();
        let Some(order) = order.filter(|order| (1..=EXTREMES_MAX).contains(&order.len())) else {
            return Ok(None);
        };
        if !aggregate.keys.is_empty() || input.base_scan().is_none() || input.is_volatile() {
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
            if !rows.is_ordered {
                return Ok(None);
            }
            candidates.push(Chosen {
                cost: cost::SEEK,
                ..Chosen::new(Kind::Limit(Limit::first_row()), vec![rows], 1.0)
            });
        }
        let rows = candidates.len() as f64;
        Ok(if candidates.len() == 1 {
            candidates.pop()
        } else {
            Some(Chosen::new(Kind::Append, candidates, rows))
        })
    }

    /// Lets each range aggregate its own rows, if it can. `aggregate` then merges their results.
    fn split(&mut self, aggregate: &mut Aggregate, scan: &mut Scan) {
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
