//! Windows pass on an order, a limit, and conditions on their partitions.

use quorate_sql_functions::{Comparison, FunctionKind, WindowFunction};
use quorate_sql_types::Result;

use super::choose::{on_keys, take_movable};
use super::goal::{Chosen, Goal};
use super::{Planner, cost};
use crate::Rule;
use crate::expr::{Expr, Op, mirrored};
use crate::tree::{Cost, Kind, Limit, Node, Window};

impl Planner<'_> {
    pub(super) fn window(
        &mut self,
        window: Box<Window>,
        input: Node,
        filters: &mut Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        self.note_parameters(&*filters);
        if self.rules.allow(Rule::WindowLimit)
            && let Some(limit) = filters.iter().find_map(|test| implied_limit(&window, test))
        {
            return self.limit(limit.into(), input.then(Kind::Window(window)), goal);
        }
        let is_result = |var| window.calls.iter().any(|call| call.var == var);
        let mut movable = take_movable(filters, &is_result);
        let below = on_keys(&mut movable, &window.partition, &input);
        filters.splice(..0, movable);
        let lookup = on_keys(&mut goal.lookup.to_vec(), &window.partition, &input);
        let goal = Goal { lookup: &lookup, ..self.goal_below(filters, goal) };
        let needs_all_rows =
            window.partition.is_empty() && (window.order.is_empty() || window.frame.end.is_none());
        let input = if needs_all_rows {
            self.choose(input, below, goal.unordered())?.costing(Cost::blocking)
        } else {
            self.choose(input, below, goal)?
        };
        let storing = input.node.rows * cost::STORED_ROW;
        Ok(input.then(Kind::Window(window)).costing(|cost| cost.plus(storing)))
    }
}

/// In a single partition, `row_number() <= 40` holds only for the first 40 rows.
fn implied_limit(window: &Window, condition: &Expr) -> Option<Limit> {
    let (Op::Compare(comparison), [left, right], []) =
        (&condition.op, &condition.args[..], &window.partition[..])
    else {
        return None;
    };
    let (result, comparison, bound) = match left.as_var() {
        Some(var) => (var, *comparison, right),
        None => (right.as_var()?, mirrored(*comparison), left),
    };
    let ties = match window.calls.iter().find(|call| call.var == result)?.spec.function.kind() {
        FunctionKind::Window(WindowFunction::RowNumber) => Vec::new(),
        FunctionKind::Window(WindowFunction::Rank) if !window.order.is_empty() => {
            window.order.clone()
        }
        _ => return None,
    };
    let count = Expr::bigint(bound.as_constant()?.as_int()?.max(0));
    matches!(comparison, Comparison::Lt | Comparison::Le | Comparison::Eq).then(|| Limit {
        offset: Expr::default(),
        count,
        ties,
    })
}
