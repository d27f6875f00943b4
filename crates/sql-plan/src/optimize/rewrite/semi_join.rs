//! Turns IN, EXISTS and NOT EXISTS into joins, which run in batches and can be reordered.

use std::mem::take;

use quorate_sql_types::Value;

use super::Planner;
use crate::expr::{Expr, Op};
use crate::tree::{JoinKind, Kind, Node};
use crate::{Subquery, SubqueryKind};

/// Further subqueries of a filter stay as they are, because the size of a join is limited.
const SEMI_JOINS_MAX: usize = 16;

impl Planner<'_> {
    pub(super) fn make_semi_joins(&mut self, conditions: &mut Vec<Expr>, input: &mut Node) {
        let mut made = 0;
        conditions.retain(|condition| {
            let is_joined = made < SEMI_JOINS_MAX && self.semi_join(condition, input).is_some();
            made += usize::from(is_joined);
            !is_joined
        });
    }

    /// Joins the subquery to `input`, if only its WHERE depends on the outer row.
    fn semi_join(&mut self, condition: &Expr, input: &mut Node) -> Option<()> {
        let (call, join) = match condition.op {
            Op::Not => (&condition.args[0], JoinKind::Anti),
            _ => (condition, JoinKind::Semi),
        };
        let Op::Subquery(reference) = call.op else { return None };
        let Subquery { kind, parameters, is_shared, .. } = &self.plan.subqueries[reference.id];
        let tree =
            self.subqueries[reference.id].as_mut().filter(|_| !is_shared && !call.is_volatile())?;
        match (kind, join) {
            (SubqueryKind::Exists, _) => skip_to_rows(&mut tree.root),
            (SubqueryKind::Any { .. }, JoinKind::Semi) => {}
            // NOT IN is not an anti join: one NULL in the subquery rejects every row.
            _ => return None,
        }
        let is_parameter = |var| parameters.contains(&var);
        let (body, filter) = match &tree.root.kind {
            Kind::Filter(filter) => (&tree.root.inputs[0], &filter[..]),
            _ => (&tree.root, &[][..]),
        };
        let tests = filter.iter().chain(&tree.outputs).flat_map(Expr::conjuncts);
        let has_key = tests
            .flat_map(Expr::equated)
            .any(|(a, b)| a.reads(&is_parameter) && !b.reads(&is_parameter));
        let outer = input.defined();
        if !has_key
            || body.reads(&is_parameter)
            || !call.reads(&|var| outer.contains(&var))
            || call.args.iter().any(Expr::has_subquery)
        {
            return None;
        }

        let mut tree = self.subqueries[reference.id].take()?;
        if let Kind::Filter(filter) = &mut tree.root.kind {
            tree.outputs.splice(..0, filter.extract_if(.., |test| test.reads(&is_parameter)));
        }
        for test in &mut tree.outputs {
            test.replace(&mut |part| {
                let var = part.as_var()?;
                Some(call.args[parameters.iter().position(|parameter| *parameter == var)?].clone())
            });
        }
        *input = take(input).join(join, tree.root, tree.outputs);
        Some(())
    }
}

/// Removes the operators on top that do not change whether there is a row.
fn skip_to_rows(node: &mut Node) {
    let number = |expr: &Expr| match &expr.op {
        Op::Cast(cast) if cast.is_noop() => expr.args[0].as_constant().and_then(Value::as_int),
        _ => None,
    };
    loop {
        match &node.kind {
            Kind::Compute(_) | Kind::Sort(_) | Kind::Distinct(_) | Kind::Unique(_) => {}
            Kind::Limit(limit)
                if limit.offset.as_constant() == Some(&Value::Null)
                    && number(&limit.count) > Some(0) => {}
            _ => return,
        }
        *node = node.inputs.remove(0);
    }
}
