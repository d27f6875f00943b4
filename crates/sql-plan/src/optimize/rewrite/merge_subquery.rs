//! Lifts the computed columns of a view above the join around it.
//!
//! They are all that separates the view's tables from the other tables. Afterwards, the planner
//! can order all of them together.

use std::mem::take;

use crate::optimize::Planner;
use crate::tree::{JoinKind, Kind, Node};

/// A larger join gains little from a common search, and could exceed the limit of tables.
const JOINS_MAX: usize = 24;

impl Planner<'_> {
    pub(in crate::optimize) fn merge_subqueries(&mut self, root: &mut Node) {
        if (2..=JOINS_MAX).contains(&root.count(|kind| matches!(kind, Kind::Join(_)))) {
            self.lift_below(root);
        }
    }

    fn lift_below(&mut self, mut node: &mut Node) {
        node.inputs.iter_mut().for_each(|input| self.lift_below(input));
        while self.lift(node, 1) || self.lift(node, 0) {
            node = &mut node.inputs[0];
        }
    }

    /// Swaps the node with its input at this place, if that computes columns of a join.
    fn lift(&mut self, node: &mut Node, place: usize) -> bool {
        // On the optional side of a join, a computed column must become NULL with its row.
        let conditions = match &mut node.kind {
            Kind::Join(join) if !join.lateral_reads.is_empty() => return false,
            Kind::Join(join) if join.kind == JoinKind::Inner => &mut join.conditions,
            Kind::Join(join) if join.kind != JoinKind::Full && place == 0 => &mut join.conditions,
            Kind::Filter(conditions) if place == 0 => conditions,
            _ => return false,
        };
        let input = &node.inputs[place];
        let (Kind::Compute(definitions), Kind::Join(_)) = (&input.kind, input.base()) else {
            return false;
        };
        let is_computed = |var| definitions.iter().any(|definition| definition.var == var);
        if definitions.iter().any(|definition| !definition.expr.is_repeatable())
            || node.inputs[place + 1..].iter().any(|lateral| lateral.reads(&is_computed))
        {
            return false;
        }
        let mut remaining = conditions.clone();
        let rewritten = self.substitute(&mut remaining, definitions);
        if !remaining.is_empty() {
            return false;
        }
        *conditions = rewritten;
        let mut compute = take(&mut node.inputs[place]);
        node.inputs[place] = compute.inputs.remove(0);
        *node = Node::new(compute.kind, vec![take(node)]);
        true
    }
}
