//! Orders the members of a join, and chooses the method for each.
//!
//! The search is greedy: from each of a few first members, it keeps adding the member that is
//! cheapest to add. So its time is polynomial in the number of tables.

mod graph;

use std::mem::take;

use quorate_sql_types::Result;
use quorate_sql_types::work;

use self::graph::{Edge, Graph, Origin, Tables};
use super::choose::{Chosen, Goal, passing};
use super::{Planner, cost};
use crate::expr::Expr;
use crate::tree::{Access, HashKeys, Join, JoinKind, JoinMethod, Kind, Limit, Node};

/// The number of first members to try, times the size of the join.
const SEARCH_SIZE_MAX: usize = 48;

struct Search {
    graph: Graph,
    /// For each member, the plan that reads it by its own conditions.
    alone: Vec<Chosen>,
    /// For each member, its rows before any condition.
    base_rows: Vec<f64>,
    /// About how often the join runs.
    repeats: f64,
}

struct Step {
    member: usize,
    method: JoinMethod,
    /// Replaces the member's plan in [`Search::alone`].
    input: Option<Chosen>,
    /// The rows after this step.
    rows: f64,
    cost: f64,
}

impl Planner<'_> {
    pub(super) fn joins(
        &mut self,
        node: Node,
        filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        let mut search = self.plan_members(Graph::new(node, filters)?, goal)?;
        let count = search.alone.len();
        let mut firsts = Vec::from_iter((0..count).filter(|&member| search.can_lead(member)));
        firsts.sort_by(|&a, &b| search.alone[a].node.rows.total_cmp(&search.alone[b].node.rows));
        firsts.truncate(SEARCH_SIZE_MAX.div_ceil(count));

        let mut orders = Vec::new();
        let leader = goal
            .order
            .first()
            .map_or(firsts[0], |key| search.graph.owner(key.var).trailing_zeros() as usize);
        if let Some(first) = self.ordered_start(&search, leader, goal)? {
            let mut steps = self.extend(&search, first)?;
            for step in steps[1..].iter_mut().filter(|step| step.method == JoinMethod::Hash) {
                step.method = JoinMethod::OrderedHash;
                // It cannot store the smaller side.
                step.cost += search.alone[step.member].node.rows;
            }
            orders.push(steps);
        }
        for member in firsts {
            let Chosen { node, cost, .. } = &search.alone[member];
            let first = Step {
                member,
                method: JoinMethod::Hash,
                input: None,
                rows: node.rows,
                cost: *cost,
            };
            let mut steps = self.extend(&search, first)?;
            if !goal.order.is_empty() {
                steps[0].cost += steps[count - 1].rows * cost::SORT_ROW;
            }
            orders.push(steps);
        }
        let total = |steps: &[Step]| steps.iter().map(|step| step.cost).sum::<f64>();
        let best = orders
            .into_iter()
            .min_by(|a, b| total(a).total_cmp(&total(b)))
            .expect("some member can lead");
        let (cost, is_ordered) = (total(&best), best[0].input.is_some());
        let mut volatile = take(&mut search.graph.unattached);
        let gate = passing(&mut volatile, &|_| false);
        Ok(Chosen { cost, is_ordered, ..search.build(best) }
            .filtered(volatile)
            .then(Kind::Gate(gate)))
    }

    fn plan_members(&mut self, mut graph: Graph, goal: Goal<'_>) -> Result<Search> {
        let (mut alone, mut base_rows) = (Vec::<Chosen>::new(), Vec::new());
        for member in &mut graph.members {
            let outer =
                alone.iter().enumerate().filter(|(place, _)| member.lateral & 1 << place != 0);
            let repeats =
                goal.repeats * outer.fold(1.0, |most, (_, outer)| outer.node.rows.max(most));
            // Only a scan is planned again, as a lookup or in an order. Doing so for nested joins
            // would take exponential time.
            let table_rows = match member.node.base() {
                Kind::Scan(scan) => Some(self.table_rows(&scan.table)),
                Kind::Virtual(_) => Some(cost::UNKNOWN_ROWS),
                _ => None,
            };
            let is_kept = table_rows.is_some()
                && !member.node.is_volatile()
                && !member.filters.iter().any(Expr::is_volatile);
            let node = if is_kept { member.node.clone() } else { take(&mut member.node) };
            let chosen =
                self.choose(node, member.filters.clone(), Goal { repeats, ..Goal::ONCE })?;
            base_rows.push(table_rows.unwrap_or(chosen.node.rows));
            alone.push(chosen);
        }
        Ok(Search { graph, alone, base_rows, repeats: goal.repeats })
    }

    /// Starts with a member whose index has the goal's order, so that LIMIT can end the join early.
    fn ordered_start(
        &mut self,
        search: &Search,
        member: usize,
        goal: Goal<'_>,
    ) -> Result<Option<Step>> {
        let Some(first) = search.graph.members.get(member) else { return Ok(None) };
        let is_wanted = goal.rows.is_some() || !goal.order.is_empty();
        if !is_wanted
            || first.kind != JoinKind::Inner
            || first.requires != 0
            || first.node.base_scan().is_none()
        {
            return Ok(None);
        }
        let input = self.choose(first.node.clone(), first.filters.clone(), goal)?;
        // The other members drop rows, so the first must supply more than the goal asks for.
        let inner = search
            .graph
            .members
            .iter()
            .enumerate()
            .filter(|(place, other)| *place != member && other.kind != JoinKind::Left);
        let kept = inner.fold(1.0, |least, (place, _)| {
            (search.alone[place].node.rows / search.base_rows[place]).min(least)
        });
        let share =
            goal.rows.map_or(1.0, |wanted| (2.0 * wanted / kept / input.node.rows).min(1.0));
        let (rows, cost) = (input.node.rows * share, input.cost * share);
        Ok(input.is_ordered.then_some(Step {
            member,
            method: JoinMethod::Hash,
            input: Some(input),
            rows,
            cost,
        }))
    }

    fn extend(&mut self, search: &Search, first: Step) -> Result<Vec<Step>> {
        let (mut joined, mut rows): (Tables, _) = (1 << first.member, first.rows);
        let mut steps = vec![first];
        loop {
            let members = search.graph.members.iter().enumerate();
            let ready = members.filter(|(place, member)| {
                joined & 1 << place == 0 && member.requires & !joined == 0
            });
            let mut ready = Vec::from_iter(ready.map(|(place, _)| place));
            // A product with an unrelated table comes last.
            let related = search.related(joined);
            if ready.iter().any(|member| related & 1 << member != 0) {
                ready.retain(|&member| {
                    related & 1 << member != 0 || search.alone[member].node.rows <= 1.0
                });
            }
            let options = ready.into_iter().map(|member| self.step(search, joined, rows, member));
            let options = options.collect::<Result<Vec<_>>>()?;
            let Some(step) = options.into_iter().min_by(|a, b| a.cost.total_cmp(&b.cost)) else {
                return Ok(steps);
            };
            (joined, rows) = (joined | 1 << step.member, step.rows);
            steps.push(step);
        }
    }

    /// Estimates the best way to add a member to `outer` rows.
    fn step(&mut self, search: &Search, joined: Tables, outer: f64, member: usize) -> Result<Step> {
        work::spend(16 + search.graph.edges.len());
        let (alone, added) = (&search.alone[member], &search.graph.members[member]);
        let edges = search.edges(joined, member).filter(|edge| search.decides_match(edge, member));
        let (keys, others): (Vec<_>, Vec<_>) = edges.partition(|edge| edge.key(member).is_some());
        // Assume a foreign key: each row of the larger table matches one of the smaller.
        let partner =
            |edge: &&Edge| search.base_rows[(edge.tables & joined).trailing_zeros() as usize];
        let distinct =
            keys.iter().map(partner).fold(1.0, f64::max).min(search.base_rows[member]).max(1.0);
        let mut matches = alone.node.rows / distinct;
        let mut step = Step {
            member,
            method: JoinMethod::Hash,
            input: None,
            rows: 0.0,
            cost: alone.cost + alone.node.rows + outer,
        };
        if added.lateral != 0 {
            (step.method, step.cost) =
                (JoinMethod::Lateral, outer * (alone.cost + cost::ROUND_TRIP));
        } else if matches!(added.node.base(), Kind::Virtual(_)) {
            self.try_probing(search, &mut step, outer, &[&keys[..], &others].concat())?;
            matches = step.input.as_ref().map_or(matches, |input| matches.min(input.node.rows));
        } else if !keys.is_empty()
            && added.node.base_scan().is_some_and(|scan| !scan.table.indexes.is_empty())
        {
            let lookup = Vec::from_iter(keys.iter().map(|edge| edge.condition.clone()));
            let input = self.choose(
                added.node.clone(),
                added.filters.clone(),
                Goal { lookup: &lookup, ..Goal::ONCE },
            )?;
            if let Some(scan) = input.node.base_scan().filter(|scan| scan.access == Access::Lookup)
            {
                matches = matches.min(input.node.rows);
                let row_cost = cost::index_row(scan, scan.index);
                let fetched = input.cost.min(search.base_rows[member] / distinct * row_cost);
                let cost =
                    outer * (1.0 + cost::SEEK) + (outer * fetched).min(alone.cost * row_cost);
                if cost < step.cost {
                    step = Step { method: JoinMethod::Lookup, input: Some(input), cost, ..step };
                }
            }
        }
        step.cost += outer * matches;
        matches *= cost::selectivity(others.iter().map(|edge| &edge.condition));
        let factor = match added.kind {
            JoinKind::Inner => matches,
            JoinKind::Left | JoinKind::Full => matches.max(1.0),
            JoinKind::Semi => matches.min(1.0),
            JoinKind::Anti => cost::OPEN_RANGE,
        };
        Ok(Step { rows: cost::part(outer, factor).min(cost::ROWS_MAX), ..step })
    }

    /// A built-in table needs no round trip, so it can be searched for each outer row.
    fn try_probing(
        &mut self,
        search: &Search,
        step: &mut Step,
        outer: f64,
        edges: &[&Edge],
    ) -> Result<()> {
        let added = &search.graph.members[step.member];
        let keys = edges.iter().map(|edge| &edge.condition).filter(|test| test.is_repeatable());
        let filters = added.filters.iter().chain(keys).cloned().collect();
        let goal = Goal { repeats: search.repeats * outer.max(2.0), ..Goal::ONCE };
        let input = self.choose(added.node.clone(), filters, goal)?;
        let cost = outer * (cost::SEEK + input.cost);
        // A hash join that repeats would store the whole table each time.
        if cost < step.cost || search.repeats > 1.0 {
            (step.method, step.input, step.cost) = (JoinMethod::Lateral, Some(input), cost);
        }
        Ok(())
    }
}

impl Search {
    /// The edges that apply when this member is added.
    fn edges(&self, joined: Tables, member: usize) -> impl Iterator<Item = &Edge> {
        self.graph.edges.iter().filter(move |edge| edge.tables & !joined == 1 << member)
    }

    /// The members that a condition or a lateral reference ties to the joined ones.
    fn related(&self, joined: Tables) -> Tables {
        let by_edge = self
            .graph
            .edges
            .iter()
            .map(|edge| edge.tables & !joined)
            .filter(|rest| rest.is_power_of_two());
        let lateral = self
            .graph
            .members
            .iter()
            .enumerate()
            .map(|(place, member)| Tables::from(member.lateral != 0) << place);
        by_edge.chain(lateral).fold(0, |all, member| all | member)
    }

    /// If not, the edge filters the join's result, including the rows without a match.
    fn decides_match(&self, edge: &Edge, member: usize) -> bool {
        self.graph.members[member].kind == JoinKind::Inner || edge.origin == Origin::On(member)
    }

    fn can_lead(&self, member: usize) -> bool {
        let first = &self.graph.members[member];
        first.lateral == 0 && (first.kind == JoinKind::Inner || self.semi_keys(member).is_some())
    }

    /// A semi join on equalities is an inner join with the distinct values of these keys.
    fn semi_keys(&self, member: usize) -> Option<Vec<Expr>> {
        if self.graph.members[member].kind != JoinKind::Semi {
            return None;
        }
        let edges = self.graph.edges.iter().filter(|edge| edge.origin == Origin::On(member));
        edges.map(|edge| Some(edge.key(member)?.1.clone())).collect()
    }

    fn build(&mut self, steps: Vec<Step>) -> Chosen {
        let (mut left, mut joined) = (Chosen::default(), 0);
        for mut step in steps {
            let input = step.input.take().unwrap_or_else(|| take(&mut self.alone[step.member]));
            left = match self.semi_keys(step.member) {
                _ if joined != 0 => self.join([left, input], joined, &step),
                Some(keys) => input.then(Kind::Distinct(keys)),
                None => input,
            };
            joined |= 1 << step.member;
        }
        left
    }

    fn join(&self, mut inputs: [Chosen; 2], joined: Tables, step: &Step) -> Chosen {
        let Step { member, method, rows, .. } = *step;
        let (mut keys, mut conditions, mut filters) = (HashKeys::default(), Vec::new(), Vec::new());
        for edge in self.edges(joined, member) {
            match edge.key(member).filter(|_| method != JoinMethod::Lateral) {
                _ if !self.decides_match(edge, member) => filters.push(edge.condition.clone()),
                Some((_, stored))
                    if edge.origin == Origin::Derived && keys.stored.contains(stored) => {}
                Some((probe, stored)) => {
                    keys.probe.push(probe.clone());
                    keys.stored.push(stored.clone());
                }
                None => conditions.push(edge.condition.clone()),
            }
        }
        let kind = self.graph.members[member].kind;
        if matches!(kind, JoinKind::Semi | JoinKind::Anti)
            && keys.probe.is_empty()
            && conditions.is_empty()
        {
            inputs[1] = take(&mut inputs[1]).then(Kind::Limit(Limit::first_row()));
        }
        // The smaller side goes into the hash table.
        if (kind, method) == (JoinKind::Inner, JoinMethod::Hash)
            && inputs[0].node.rows < inputs[1].node.rows
        {
            inputs.reverse();
            keys = HashKeys { probe: keys.stored, stored: keys.probe };
        }
        Chosen::new(Kind::Join(Join { kind, method, keys, conditions }), inputs.into(), rows)
            .filtered(filters)
    }
}
