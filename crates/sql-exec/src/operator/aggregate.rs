//! GROUP BY and aggregate functions.
//!
//! Groups live in a hash table while memory lasts. The rows of further groups are sorted, and
//! aggregated one group at a time. If a function collects its input, all groups take that path.

use std::mem::take;

use indexmap::IndexMap;
use quorate_sql_functions::AggregateState;
use quorate_sql_plan::expr::{Aggregator, Var};
use quorate_sql_plan::tree::{Aggregate, AggregateCall, Node};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::collation::uncollate;
use quorate_sql_types::key::Order;
use quorate_sql_types::{Result, Value};

use super::lookahead::Lookahead;
use super::reduction::Reducing;
use super::{Cursor, Demand, Pull};
use crate::run::{Run, Variables};
use crate::spill::{SortColumn, Sorter};
use crate::{Hasher, Host};

#[derive(Default)]
pub(super) struct Groups {
    /// `None` until the input is read.
    hashed: Option<indexmap::map::IntoIter<Row, Group>>,
    sorted: Sorter,
    key_vars: Vec<Var>,
    shared: Shared,
}

/// What the groups use in turn.
#[derive(Default)]
struct Shared {
    memory: Reservation,
    arguments: Row,
}

/// One for each call.
struct Group(Vec<Accumulator>);

struct Accumulator {
    state: State,
    /// Holds the arguments back, for DISTINCT or ORDER BY.
    sorter: Option<Box<Sorter>>,
}

enum State {
    BuiltIn(AggregateState),
    User(Reducing),
}

fn collects(call: &AggregateCall) -> bool {
    call.sorts() || call.spec.function.grows()
}

impl Groups {
    pub(super) async fn next(
        &mut self,
        aggregate: &Aggregate,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let input = pull.input();
        if self.hashed.is_none() {
            Box::pin(self.read(aggregate, input, run)).await?;
        }
        let (key, group) = match self.hashed.as_mut().and_then(Iterator::next) {
            Some(hashed) => hashed,
            None => {
                (self.hashed, self.shared.memory) =
                    (Some(Default::default()), Reservation::default());
                let Some(first) = self.sorted.peek() else { return Ok(false) };
                let (key, mut group) =
                    (first[..aggregate.keys.len()].to_vec(), Group::new(aggregate)?);
                while let Some(row) = self.sorted.next_with(&key)? {
                    run.state.row.restore(&input.output, row);
                    group.add(aggregate, &mut self.shared, run).await?;
                    run.pace().await;
                }
                (key, group)
            }
        };
        run.state.row.restore(&self.key_vars, key);
        group.finish(aggregate, &mut self.shared.memory, run).await.map(|()| true)
    }

    async fn read(&mut self, aggregate: &Aggregate, input: &Node, run: &mut Run<'_>) -> Result<()> {
        self.key_vars = aggregate.keys.iter().map(|key| key.var).collect();
        self.sorted = Sorter::by_first(aggregate.keys.len());
        let mut groups = IndexMap::<Row, Group, Hasher>::default();
        if aggregate.keys.is_empty() {
            groups.insert(Vec::new(), Group::new(aggregate)?);
        }
        for key in &aggregate.totals {
            groups.insert(key.clone(), Group::new(aggregate)?);
        }
        // Once a row is sorted, its group must never enter the table.
        let mut is_closed = aggregate.calls.iter().any(collects);
        let (mut cursor, mut key) = (Cursor::default(), Row::new());
        while run.pull(input, &mut cursor, Demand::All).await? {
            run.define(&aggregate.keys).await?;
            key.clear();
            key = run.state.row.save_after(key, &self.key_vars);
            let found = if key.is_empty() { Some(0) } else { groups.get_index_of(&key) };
            let group = match found {
                Some(group) => group,
                None if is_closed => {
                    self.sorted
                        .push(run.state.row.save_after(take(&mut key), &input.output), run)
                        .await?;
                    continue;
                }
                None => {
                    let bytes = row_size(&key)
                        + 2 * size_of::<Group>()
                        + aggregate.calls.len() * size_of::<Accumulator>();
                    self.shared.memory.grow(bytes, run.host.share())?;
                    is_closed = run.host.should_spill(&self.shared.memory);
                    groups.insert_full(take(&mut key), Group::new(aggregate)?).0
                }
            };
            groups[group].add(aggregate, &mut self.shared, run).await?;
        }
        self.hashed = Some(groups.into_iter());
        self.sorted.finish(run).await
    }
}

/// For an input in which equal keys are adjacent. It holds one group at a time.
#[derive(Default)]
pub(super) struct SortedGroups {
    input: Lookahead,
    /// The key of the row that was put back. It may be volatile, so it is not computed again.
    next_key: Option<Row>,
    shared: Shared,
}

impl SortedGroups {
    pub(super) async fn next(
        &mut self,
        aggregate: &Aggregate,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let input = pull.input();
        let demand = pull.demand.ahead(input.rows / pull.node.rows.max(1.0));
        self.shared.memory = Reservation::default();
        if !self.input.next(input, demand, run).await? {
            return Ok(false);
        }
        let key = match self.next_key.take() {
            Some(key) => key,
            None => {
                run.define(&aggregate.keys).await?;
                current_key(aggregate, &run.state.row).cloned().collect()
            }
        };
        self.shared.memory.grow(row_size(&key), run.host.share())?;
        let mut group = Group::new(aggregate)?;
        loop {
            group.add(aggregate, &mut self.shared, run).await?;
            if !self.input.next(input, demand, run).await? {
                break;
            }
            run.define(&aggregate.keys).await?;
            if current_key(aggregate, &run.state.row).ne(&key) {
                self.next_key = Some(current_key(aggregate, &run.state.row).cloned().collect());
                self.input.put_back(input, run)?;
                break;
            }
        }
        aggregate.vars().zip(key).for_each(|(var, value)| run.state.row.set(var, value));
        group.finish(aggregate, &mut self.shared.memory, run).await.map(|()| true)
    }
}

fn current_key<'a>(
    aggregate: &'a Aggregate,
    row: &'a Variables,
) -> impl Iterator<Item = &'a Value> {
    aggregate.keys.iter().map(|key| row.get(key.var))
}

impl Group {
    fn new(aggregate: &Aggregate) -> Result<Self> {
        let mut accumulators = Vec::with_capacity(aggregate.calls.len());
        for call in &aggregate.calls {
            let sorter = call.sorts().then(|| sorter_for(call).into());
            let state = match &call.spec.function {
                Aggregator::BuiltIn(function) => {
                    State::BuiltIn(function.aggregate()?.sorted_by(&call.spec.order))
                }
                Aggregator::User(reduction) => State::User(Reducing::new(reduction)),
            };
            accumulators.push(Accumulator { state, sorter });
        }
        Ok(Self(accumulators))
    }

    /// Adds the current row.
    async fn add(
        &mut self,
        aggregate: &Aggregate,
        shared: &mut Shared,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let Shared { memory, arguments } = shared;
        for (call, Accumulator { state, sorter }) in aggregate.calls.iter().zip(&mut self.0) {
            if !call.filter.is_empty() && !run.holds(&call.filter).await? {
                continue;
            }
            arguments.clear();
            run.append_values(&call.args, arguments).await?;
            match (sorter, state) {
                (Some(sorter), _) => sorter.push(arguments.clone(), run).await?,
                (None, State::User(state)) => Box::pin(state.add(arguments, memory, run)).await?,
                (None, State::BuiltIn(state)) if aggregate.merges => {
                    tracked(state, memory, run.host, |state| state.merge(&arguments[0]))?;
                }
                (None, State::BuiltIn(state)) => {
                    tracked(state, memory, run.host, |state| state.update(arguments, run.host))?;
                }
            }
        }
        Ok(())
    }

    /// Sets the variables of the results.
    async fn finish(
        self,
        aggregate: &Aggregate,
        memory: &mut Reservation,
        run: &mut Run<'_>,
    ) -> Result<()> {
        for (call, Accumulator { mut state, sorter }) in aggregate.calls.iter().zip(self.0) {
            if let Some(mut sorter) = sorter {
                sorter.finish(run).await?;
                while let Some(row) = sorter.next()? {
                    let arguments: &[Value] = &row[..row.len() - call.spec.order.len()];
                    // Only DISTINCT needed the sort keys, unless the function compares too.
                    let plain = (call.spec.distinct && !call.spec.function.compares_arguments())
                        .then(|| Vec::from_iter(arguments.iter().map(uncollate)));
                    let plain = plain.as_deref().unwrap_or(arguments);
                    match &mut state {
                        State::BuiltIn(state) => {
                            tracked(state, memory, run.host, |state| {
                                state.update(plain, run.host)
                            })?;
                        }
                        State::User(state) => Box::pin(state.add(plain, memory, run)).await?,
                    }
                    run.pace().await;
                    while call.spec.distinct && sorter.next_with(arguments)?.is_some() {
                        run.pace().await;
                    }
                }
            }
            let result = match &state {
                State::BuiltIn(state) => state.finish()?,
                State::User(state) => Box::pin(state.finish(run)).await?,
            };
            run.state.row.set(call.var, result);
        }
        Ok(())
    }
}

/// Sorts by ORDER BY, and then brings equal arguments together for DISTINCT.
fn sorter_for(call: &AggregateCall) -> Sorter {
    let arity = call.args.len() - call.spec.order.len();
    let keys = (arity..).zip(call.spec.order.iter().copied());
    let arguments = (0..arity).filter(|_| call.spec.distinct).map(|place| (place, Order::ASC));
    Sorter::new(
        keys.chain(arguments).map(|(place, order)| SortColumn { place, order }).collect(),
        None,
    )
}

/// Changes a state, and accounts for its growth.
pub(super) fn tracked(
    state: &mut AggregateState,
    memory: &mut Reservation,
    host: &dyn Host,
    change: impl FnOnce(&mut AggregateState) -> Result<()>,
) -> Result<()> {
    let before = state.memory_size();
    change(state)?;
    memory.resize(memory.bytes().saturating_sub(before) + state.memory_size(), host.share())
}
