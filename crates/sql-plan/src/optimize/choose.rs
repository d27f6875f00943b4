//! Walks down a tree with the conditions on its rows, and builds the final operators on the way up.

use quorate_sql_types::{Result, Value};

use super::{Planner, cost};
use crate::expr::{Expr, Var};
use crate::tree::SortKey;
use crate::tree::{Definition, HashKeys, Join, JoinKind, JoinMethod, Kind, Limit, Node, Recheck};

/// A condition with computed columns in it stays above them if it would become larger than this.
const SUBSTITUTED_SIZE_MAX: usize = 1_000;

/// What the consumer of some rows would like.
#[derive(Clone, Copy)]
pub(super) struct Goal<'a> {
    /// This order would save a sort.
    pub(super) order: &'a [SortKey],
    /// Given that order, it stops after about this many rows.
    pub(super) rows: Option<f64>,
    /// About how often it runs the operator.
    pub(super) repeats: f64,
    /// Equalities that a join tests itself, and offers as keys for a lookup.
    pub(super) lookup: &'a [Expr],
}

impl Goal<'_> {
    pub(super) const ONCE: Self = Self { order: &[], rows: None, repeats: 1.0, lookup: &[] };

    /// The goal of a consumer that reads all rows in any order.
    pub(super) fn all(self) -> Goal<'static> {
        Goal { repeats: self.repeats, ..Goal::ONCE }
    }
}

/// A finished subtree.
#[derive(Default)]
pub(super) struct Chosen {
    pub(super) node: Node,
    /// Of reading all its rows once.
    pub(super) cost: f64,
    /// Whether its rows have the goal's order.
    pub(super) is_ordered: bool,
}

impl Chosen {
    pub(super) fn new(kind: Kind, inputs: Vec<Self>, rows: f64) -> Self {
        let cost = rows + inputs.iter().map(|input| input.cost).sum::<f64>();
        let node = Node::new(kind, inputs.into_iter().map(|input| input.node).collect());
        Self { node: Node { rows: rows.min(cost::ROWS_MAX), ..node }, cost, is_ordered: false }
    }

    /// Adds an operator that keeps the order.
    pub(super) fn then(self, kind: Kind) -> Self {
        Self { node: self.node.then(kind), ..self }
    }

    pub(super) fn reduced(mut self, fraction: f64) -> Self {
        self.node.rows = cost::part(self.node.rows, fraction).min(cost::ROWS_MAX);
        self
    }

    pub(super) fn unordered(self) -> Self {
        Self { is_ordered: false, ..self }
    }

    /// Conditions that cannot fail come first, and subqueries last.
    pub(super) fn filtered(self, mut conditions: Vec<Expr>) -> Self {
        conditions
            .sort_by_cached_key(|test| (test.has_subquery(), test.any(&|part| part.op.can_fail())));
        let fraction = cost::selectivity(&conditions);
        self.then(Kind::Filter(conditions)).reduced(fraction)
    }
}

impl HashKeys {
    /// Adds the condition if it equates a stored row with the probing row.
    pub(super) fn add(&mut self, condition: &Expr, is_stored: &dyn Fn(Var) -> bool) -> bool {
        let separates = |(probe, stored): &(&Expr, &Expr)| {
            !probe.reads(is_stored)
                && stored.reads(is_stored)
                && !stored.reads(&|var| !is_stored(var))
        };
        let Some((probe, stored)) = condition.equated().find(separates) else { return false };
        self.probe.push(probe.clone());
        self.stored.push(stored.clone());
        true
    }
}

/// Takes out the conditions that are not volatile and read none of the `blocked` variables.
pub(super) fn passing(conditions: &mut Vec<Expr>, blocked: &dyn Fn(Var) -> bool) -> Vec<Expr> {
    conditions.extract_if(.., |test| !test.reads(blocked) && !test.is_volatile()).collect()
}

/// Takes out the conditions that read nothing of the input but these keys.
fn on_keys(conditions: &mut Vec<Expr>, keys: &[Expr], input: &Node) -> Vec<Expr> {
    let inner = if conditions.is_empty() { Default::default() } else { input.defined() };
    passing(conditions, &|var| {
        inner.contains(&var) && keys.iter().all(|key| key.as_var() != Some(var))
    })
}

impl Planner<'_> {
    /// Plans the rows of `node` for which all `filters` hold.
    pub(super) fn choose(
        &mut self,
        mut node: Node,
        mut filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        let gate = passing(&mut filters, &|_| true);
        let chosen = match node.kind {
            _ if node.inputs.is_empty() => self.source(node.kind, filters, goal)?,
            Kind::Join(join) if join.kind == JoinKind::Full => {
                self.full_join(join, node.inputs, goal)?.filtered(filters)
            }
            Kind::Join(_) => self.joins(node, filters, goal)?,
            Kind::Append => self.append(node.inputs, filters, goal)?,
            Kind::Recursive(_) => {
                let rounds = Goal { repeats: goal.repeats * cost::FEW_ROWS, ..Goal::ONCE };
                let first = self.choose(node.inputs.remove(0), Vec::new(), goal.all())?;
                let step = self.choose(node.inputs.remove(0), Vec::new(), rounds)?;
                let rows = first.node.rows + step.node.rows * cost::FEW_ROWS;
                Chosen::new(node.kind, vec![first, step], rows).filtered(filters)
            }
            kind => self.unary(kind, node.inputs.remove(0), &mut filters, goal)?.filtered(filters),
        };
        Ok(chosen.then(Kind::Gate(gate)))
    }

    /// Leaves the filters that cannot move below the operator.
    fn unary(
        &mut self,
        kind: Kind,
        input: Node,
        filters: &mut Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        Ok(match kind {
            Kind::Filter(mut own) => {
                own.append(filters);
                self.choose(input, own, goal)?
            }
            Kind::Compute(definitions) => self.compute(definitions, input, filters, goal)?,
            Kind::Aggregate(aggregate) => self.aggregate(aggregate, input, filters, goal.all())?,
            Kind::Limit(limit) => self.limit(limit, input, goal)?,
            Kind::Sort(keys) => {
                let goal = Goal {
                    order: &keys,
                    rows: goal.rows.filter(|_| goal.order.is_empty()),
                    ..goal
                };
                let mut input = self.choose(input, passing(filters, &|_| false), goal)?;
                if !input.is_ordered {
                    input.cost += input.node.rows * cost::SORT_ROW;
                    input = input.then(Kind::Sort(keys));
                }
                input.unordered()
            }
            Kind::Distinct(ref keys) | Kind::Unique(ref keys) => {
                let below = on_keys(filters, keys, &input);
                self.choose(input, below, goal.all())?
                    .then(kind)
                    .reduced(cost::OPEN_RANGE)
                    .unordered()
            }
            Kind::Window(ref window) => {
                let mut movable =
                    passing(filters, &|var| window.calls.iter().any(|call| call.var == var));
                let below = on_keys(&mut movable, &window.partition, &input);
                filters.splice(..0, movable);
                self.choose(input, below, goal.all())?.then(kind).unordered()
            }
            Kind::Barrier => {
                let harmless = filters.extract_if(.., |test| !test.any(&|part| part.op.can_fail()));
                self.choose(input, harmless.collect(), goal)?.then(kind)
            }
            Kind::Expand(ref expand) => {
                let is_new =
                    |var| var == expand.ordinality || expand.sets.iter().any(|set| set.var == var);
                let below = passing(filters, &is_new);
                self.choose(input, below, goal)?.then(kind).reduced(cost::FEW_ROWS)
            }
            Kind::Lock(mut lock) => {
                let below = passing(filters, &|_| false);
                lock.recheck.extend(below.iter().cloned().map(Recheck::Require));
                // A row may have new values after a wait, so an outer ORDER BY must sort.
                let goal = if goal.order.is_empty() { goal } else { goal.all() };
                self.choose(input, below, goal)?.then(Kind::Lock(lock)).unordered()
            }
            kind => self.choose(input, Vec::new(), goal.all())?.then(kind).unordered(),
        })
    }

    fn compute(
        &mut self,
        definitions: Vec<Definition>,
        input: Node,
        filters: &mut Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        // A lookup may read a row twice, and a volatile value would then differ.
        let is_volatile = definitions.iter().any(|definition| definition.expr.is_volatile());
        let below = self.substitute(filters, &definitions);
        let lookup = self.substitute(&mut goal.lookup.to_vec(), &definitions);
        let source = |var| {
            let value = &definitions.iter().find(|definition| definition.var == var)?.expr;
            value.as_var().or_else(|| input.base_scan()?.key_for(value))
        };
        let order = Vec::from_iter(
            goal.order
                .iter()
                .map(|key| SortKey { var: source(key.var).unwrap_or(key.var), ..key.clone() }),
        );
        let goal = Goal { order: &order, lookup: if is_volatile { &[] } else { &lookup }, ..goal };
        Ok(self.choose(input, below, goal)?.then(Kind::Compute(definitions)))
    }

    /// Takes out the conditions that can be rewritten to do without the defined variables.
    pub(super) fn substitute(
        &mut self,
        conditions: &mut Vec<Expr>,
        definitions: &[Definition],
    ) -> Vec<Expr> {
        let value = |var| {
            definitions.iter().find(|definition| definition.var == var).map(|found| &found.expr)
        };
        let movable = conditions.extract_if(.., |condition| {
            let mut growth = 0;
            condition.each_var(&mut |var| growth += value(var).map_or(0, |value| value.size() - 1));
            !condition.is_volatile()
                && (growth == 0 || condition.size() + growth <= SUBSTITUTED_SIZE_MAX)
                && !condition.reads(&|var| value(var).is_some_and(|value| !value.is_repeatable()))
                && self.may_grow(growth)
        });
        let mut moved = Vec::from_iter(movable);
        for condition in &mut moved {
            condition.replace(&mut |part| value(part.as_var()?).cloned());
        }
        self.folder.conditions(moved)
    }

    pub(super) fn limit(
        &mut self,
        limit: Box<Limit>,
        input: Node,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        let guess = |count: &Expr| match count.as_constant() {
            Some(Value::Int(count)) => Some((*count as f64).max(1.0)),
            Some(_) => None,
            None => Some(cost::FEW_ROWS),
        };
        let count = guess(&limit.count);
        let rows = count.map(|count| count + guess(&limit.offset).unwrap_or(0.0));
        let mut chosen =
            self.choose(input, Vec::new(), Goal { rows, ..goal.all() })?.then(Kind::Limit(limit));
        chosen.node.rows = chosen.node.rows.min(count.unwrap_or(f64::MAX));
        Ok(chosen.unordered())
    }

    fn append(
        &mut self,
        inputs: Vec<Node>,
        mut filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        let below = Vec::from_iter(
            filters.extract_if(.., |test| test.is_repeatable() && self.may_grow(test.size())),
        );
        let inputs = inputs.into_iter().map(|input| self.choose(input, below.clone(), goal.all()));
        let inputs = inputs.collect::<Result<Vec<_>>>()?;
        let rows = inputs.iter().map(|input| input.node.rows).sum();
        Ok(Chosen::new(Kind::Append, inputs, rows).filtered(filters))
    }

    fn full_join(&mut self, mut join: Join, inputs: Vec<Node>, goal: Goal<'_>) -> Result<Chosen> {
        let right = inputs[1].defined();
        join.method = JoinMethod::Hash;
        join.conditions.retain(|condition| !join.keys.add(condition, &|var| right.contains(&var)));
        let inputs = inputs.into_iter().map(|input| self.choose(input, Vec::new(), goal.all()));
        let inputs = inputs.collect::<Result<Vec<_>>>()?;
        let rows = inputs.iter().map(|input| input.node.rows).sum();
        Ok(Chosen::new(Kind::Join(join), inputs, rows))
    }
}
