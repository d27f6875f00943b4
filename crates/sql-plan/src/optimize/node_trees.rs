//! Finds searches in the text of a `pg_node_tree`.
//!
//! That text is good for a comparison or a checksum. But most of our trees lack the nodes that a search
//! looks for, so it would find nothing, and that would look like a true answer. This step follows the
//! argument of each search back through columns, subqueries and parts of WITH. It
//! [marks](quorate_sql_functions::Cast::for_search) the casts that it reaches, which then refuse such a tree.

use std::collections::BTreeSet;

use quorate_sql_functions::find_cast;
use quorate_sql_types::{CastContext, Category, Type, work};

use crate::expr::{Expr, Op, Var};
use crate::tree::{Definition, Kind, Node};
use crate::{Plan, Tree};

/// A place from which a searched text comes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Var(Var),
    Subquery(usize),
    CommonColumn { table: usize, position: usize },
}

struct Tracer {
    sources: BTreeSet<Source>,
    /// Those of each subquery.
    parameters: Vec<Vec<Var>>,
}

#[cold]
pub(super) fn mark_searched_casts(plan: &mut Plan) {
    let parameters = plan.subqueries.iter().map(|subquery| subquery.parameters.clone()).collect();
    let mut tracer = Tracer { sources: BTreeSet::new(), parameters };
    // Each round follows every source at least one step further.
    loop {
        let known = tracer.sources.len();
        tracer.visit_tree(&mut plan.main, |_| None);
        for (id, subquery) in plan.subqueries.iter_mut().enumerate() {
            if let Some(tree) = &mut subquery.tree {
                tracer.visit_tree(tree, |_| Some(Source::Subquery(id)));
            }
        }
        for (table, common) in plan.common_tables.iter_mut().enumerate() {
            if let Some(tree) = &mut common.tree {
                tracer.visit_tree(tree, |position| Some(Source::CommonColumn { table, position }));
            }
        }
        if tracer.sources.len() == known {
            return;
        }
    }
}

impl Tracer {
    fn visit_tree(&mut self, tree: &mut Tree, output_at: impl Fn(usize) -> Option<Source>) {
        tree.rewrite(&mut |expr| self.find_searches(expr));
        for (position, output) in tree.outputs.iter_mut().enumerate() {
            if output_at(position).is_some_and(|source| self.sources.contains(&source)) {
                self.trace(output);
            }
        }
        self.visit_node(&mut tree.root);
    }

    fn find_searches(&mut self, expr: &mut Expr) {
        work::spend(1);
        match &expr.op {
            Op::Call(function) | Op::Any(function) | Op::All(function)
                if searches(function.name()) =>
            {
                self.trace(&mut expr.args[0]);
            }
            Op::Subquery(subquery) => {
                for (place, argument) in expr.args.iter_mut().enumerate() {
                    self.trace_if_searched(self.parameters[subquery.id][place], argument);
                }
            }
            _ => {}
        }
        expr.args.iter_mut().for_each(|argument| self.find_searches(argument));
    }

    /// Follows the searched variables that the node defines.
    fn visit_node(&mut self, node: &mut Node) {
        match &mut node.kind {
            Kind::Compute(definitions) => self.visit_definitions(definitions),
            Kind::Expand(expand) => self.visit_definitions(&mut expand.sets),
            Kind::With(with) => self.visit_definitions(&mut with.parameters),
            Kind::Aggregate(aggregate) => {
                self.visit_definitions(&mut aggregate.keys);
                for call in &mut aggregate.calls {
                    call.args.iter_mut().for_each(|own| self.trace_if_searched(call.var, own));
                }
            }
            Kind::Window(window) => {
                for call in &mut window.calls {
                    call.args.iter_mut().for_each(|own| self.trace_if_searched(call.var, own));
                }
            }
            Kind::Values(vars, rows) => {
                for (var, value) in rows.iter_mut().flat_map(|row| vars.iter().zip(row)) {
                    self.trace_if_searched(var, value);
                }
            }
            Kind::Common(scan) => {
                for (position, var) in scan.vars.iter().enumerate() {
                    if self.sources.contains(&Source::Var(var)) {
                        self.sources.insert(Source::CommonColumn { table: scan.table, position });
                    }
                }
            }
            _ => {}
        }
        node.inputs.iter_mut().for_each(|input| self.visit_node(input));
    }

    fn visit_definitions(&mut self, definitions: &mut [Definition]) {
        definitions.iter_mut().for_each(|own| self.trace_if_searched(own.var, &mut own.expr));
    }

    fn trace_if_searched(&mut self, var: Var, value: &mut Expr) {
        if self.sources.contains(&Source::Var(var)) {
            self.trace(value);
        }
    }

    /// Notes that a search reads this value.
    fn trace(&mut self, value: &mut Expr) {
        // A test or a count keeps nothing of the text.
        if matches!(value.ty.category(), Category::Boolean | Category::Numeric) {
            return;
        }
        match &mut value.op {
            Op::Cast(cast) => *cast = cast.for_search(),
            Op::Var(var) => drop(self.sources.insert(Source::Var(*var))),
            // Its arguments count only where it returns them.
            Op::Subquery(subquery) => {
                self.sources.insert(Source::Subquery(subquery.id));
                return;
            }
            Op::Call(function) if is_checksum(function.name()) => return,
            Op::Call(function) if takes_text_without_cast(function.name()) => {
                for tree in value.args.iter_mut().filter(|own| own.ty == Type::PG_NODE_TREE) {
                    let cast = find_cast(tree.ty, Type::TEXT, CastContext::Explicit);
                    let cast = Op::Cast(cast.expect("every type has a cast to text"));
                    *tree = Expr::new(cast, vec![std::mem::take(tree)], Type::TEXT);
                }
            }
            _ => {}
        }
        value.args.iter_mut().for_each(|argument| self.trace(argument));
    }
}

/// Whether the function or operator searches in its first argument.
fn searches(function: &str) -> bool {
    match function {
        "~~" | "~~*" | "!~~" | "!~~*" | "~" | "~*" | "!~" | "!~*" | "^@" => true,
        "position" | "strpos" | "substring" | "split_part" | "starts_with" => true,
        // Scripts remove the locations from a tree before they compare it.
        "regexp_replace" => false,
        other => other.starts_with("regexp_"),
    }
}

fn takes_text_without_cast(function: &str) -> bool {
    matches!(function, "concat" | "concat_ws" | "format" | "to_json" | "to_jsonb")
}

fn is_checksum(function: &str) -> bool {
    function == "md5" || function.starts_with("sha")
}
