//! Turns the chosen order of a join into operators.

use std::mem::take;

use super::graph::{Edge, Graph, Pairing, Tables};
use super::members::Members;
use super::search::Sequence;
use super::step::{Method, Step};
use crate::Plan;
use crate::expr::Expr;
use crate::optimize::estimate;
use crate::optimize::goal::Chosen;
use crate::tree::{Definition, HashKeys, Join, JoinKind, JoinMethod, Kind, Limit, Node};

pub(super) fn build(mut members: Members, sequence: &Sequence, plan: &mut Plan) -> Chosen {
    let (mut left, mut joined) = (Chosen::default(), 0);
    for step in &sequence.steps {
        let input = take(&mut members.inputs[step.input]);
        left = match members.graph.semi_keys(step.member) {
            _ if joined != 0 => join(&members.graph, [left, input], joined, step, plan),
            Some(keys) => input.then(Kind::Distinct(keys)).with_rows(step.offer.rows),
            None => input,
        };
        joined |= 1 << step.member;
    }
    Chosen { sorted: sequence.offer.sorted, ..left.with_rows(sequence.offer.rows) }
}

fn conditions(edges: Vec<&Edge>) -> Vec<Expr> {
    edges.into_iter().map(|edge| edge.condition.clone()).collect()
}

fn join(
    graph: &Graph,
    mut inputs: [Chosen; 2],
    joined: Tables,
    step: &Step,
    plan: &mut Plan,
) -> Chosen {
    let member = &graph.members[step.member];
    let Pairing { mut keys, key_edges, mut others, filters } = graph.pairing(joined, step.member);
    let method = match step.method {
        Method::StoreMember if step.offer.sorted > 0 || keys.is_list => JoinMethod::OrderedHash,
        Method::StoreMember | Method::StoreOuter => JoinMethod::Hash,
        Method::Lookup { scale } => {
            rescale(&mut inputs[1].node, scale);
            JoinMethod::Lookup
        }
        Method::Loop | Method::PlainLoop => {
            keys = HashKeys::default();
            others.splice(..0, key_edges);
            others
                .retain(|edge| step.method == Method::PlainLoop || !edge.condition.is_repeatable());
            JoinMethod::Lateral
        }
    };
    let (mut conditions, mut filters) = (conditions(others), conditions(filters));
    // Above the join, a subquery can read ahead through the pairs.
    if member.kind == JoinKind::Inner {
        filters.extend(conditions.extract_if(.., |test| test.has_subquery()));
    }
    let ignores_member =
        |test: &mut Expr| graph.tables(test) & 1 << step.member == 0 && !test.is_volatile();
    let preconditions = conditions.extract_if(.., ignores_member).collect();
    compute_subquery_keys(&mut keys, &mut inputs, plan);
    if member.kind.needs_one_match()
        && keys.probe.is_empty()
        && conditions.is_empty()
        && !matches!(inputs[1].node.kind, Kind::Limit(_))
    {
        inputs[1] = take(&mut inputs[1]).then(Kind::Limit(Limit::first_row())).with_rows(1.0);
    }
    if step.method == Method::StoreOuter {
        inputs.reverse();
        keys = HashKeys { probe: keys.stored, stored: keys.probe, ..keys };
    }
    let rows =
        if filters.is_empty() { step.offer.rows } else { step.offer.rows.max(inputs[0].node.rows) };
    let (kind, lateral_reads) = (member.kind, Vec::new());
    let join = Kind::Join(Join { kind, method, keys, preconditions, conditions, lateral_reads });
    let joined = Chosen::new(join, inputs.into(), rows).costing(|_| step.offer.cost);
    joined.tested(filters).with_rows(step.offer.rows).costing(|_| step.offer.cost)
}

/// A lookup evaluates a key several times. So a key with a subquery becomes a column of its side.
fn compute_subquery_keys(keys: &mut HashKeys, inputs: &mut [Chosen; 2], plan: &mut Plan) {
    for (side, keys) in [&mut keys.probe, &mut keys.stored].into_iter().enumerate() {
        for key in keys.iter_mut().filter(|key| key.has_subquery()) {
            let var = plan.new_var();
            let expr = std::mem::replace(key, key.stand_in(var));
            inputs[1 - side].node.rewrite(&mut |range| {
                range.replace(&mut |part| (*part == expr).then(|| key.clone()));
            });
            inputs[side] =
                take(&mut inputs[side]).then(Kind::Compute(vec![Definition { var, expr }]));
        }
    }
}

/// Adjusts the estimates of a lookup's input to the size of its batches.
fn rescale(node: &mut Node, scale: f64) {
    if node.is_fully_keyed() {
        node.rows = estimate::part(node.rows, scale);
        node.cost.total = node.cost.of_first(scale);
        node.inputs.iter_mut().for_each(|input| rescale(input, scale));
    }
}
