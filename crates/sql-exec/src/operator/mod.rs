//! The operators. Each has a state, and a method that sets the variables of its next row.

mod aggregate;
mod batch;
pub(crate) mod by_key;
mod cache;
mod change;
pub(crate) mod common;
mod constraint;
mod distinct;
mod draw;
mod expand;
mod join;
mod large;
mod lock;
mod lock_ahead;
mod lookahead;
mod lookup;
mod merge;
mod merge_append;
mod nearest;
mod order;
pub(crate) mod page_output;
pub(crate) mod partition_scan;
mod policy;
pub(crate) mod read_ahead;
mod reduction;
mod routing;
mod scan;
mod search_trigger;
mod simple;
mod system_scan;
mod term_search;
mod transition;
pub(crate) mod trigger;
mod window;

use std::any::Any;

use quorate_sql_plan::tree::{CacheFill, Kind, Node};
use quorate_sql_schema::Pending;
use quorate_sql_types::Result;

use crate::BATCH_ROWS_MAX;
use crate::run::{ROW_STEPS, Run};

/// The progress of one run of an operator. A new cursor starts the operator again.
///
/// It borrows nothing from the plan, so an execution can own both.
#[derive(Default)]
pub(crate) struct Cursor {
    state: Option<Box<dyn Any + Send + Sync>>,
    is_started: bool,
}

impl Cursor {
    fn state<T: Any + Send + Sync + Default>(&mut self) -> &mut T {
        self.is_started = true;
        let state = self.state.get_or_insert_with(|| Box::new(T::default()));
        state.downcast_mut().expect("a cursor serves one operator")
    }

    /// Whether this is the first pull. Operators with a single row need no other state.
    fn start(&mut self) -> bool {
        !std::mem::replace(&mut self.is_started, true)
    }
}

/// How many more rows a consumer wants. It sizes pages, batches and sorts.
#[derive(Clone, Copy)]
pub(crate) enum Demand {
    All,
    Likely(usize),
    /// A promise: the operator may discard further rows.
    AtMost(usize),
    /// The same promise, from a consumer that is likely to stop much earlier.
    Capped {
        likely: u32,
        at_most: usize,
    },
    /// From a sort to the scan that names it as its consumer: it keeps only this many rows.
    FirstSorted(usize),
}

impl Demand {
    fn likely(self) -> Option<usize> {
        match self {
            Self::All | Self::FirstSorted(_) => None,
            Self::Likely(rows) | Self::AtMost(rows) => Some(rows),
            Self::Capped { likely, .. } => Some(likely as usize),
        }
    }

    fn at_most(self) -> Option<usize> {
        match self {
            Self::All | Self::Likely(_) | Self::FirstSorted(_) => None,
            Self::AtMost(at_most) | Self::Capped { at_most, .. } => Some(at_most),
        }
    }

    /// Adds the promise of a limit to the rows that are likely wanted.
    fn capped(likely: Option<usize>, at_most: usize) -> Self {
        // Reading a few needless rows is cheaper than risking another round trip.
        const SAVED_ROWS_MIN: usize = 100;
        let likely = likely.filter(|&rows| at_most.saturating_sub(rows) >= SAVED_ROWS_MIN);
        match likely.and_then(|rows| u32::try_from(rows).ok()) {
            Some(likely) => Self::Capped { likely, at_most },
            None => Self::AtMost(at_most),
        }
    }

    /// The demand of an operator that may drop rows.
    fn loose(self) -> Self {
        self.likely().map_or(Self::All, Self::Likely)
    }

    /// The demand of an operator that reads so many rows for each result, and one row ahead.
    fn ahead(self, rows_per_result: f64) -> Self {
        let rows = |results| (results as f64 * rows_per_result.max(1.0) + 1.0) as usize;
        self.likely().map(rows).map_or(Self::All, Self::Likely)
    }

    /// What is likely to remain after these rows.
    pub(crate) fn less(self, taken: usize) -> Self {
        self.likely().map_or(Self::All, |rows| Self::Likely(rows.saturating_sub(taken).max(1)))
    }

    pub(crate) fn batch_rows(self) -> usize {
        self.likely().unwrap_or(BATCH_ROWS_MAX).clamp(1, BATCH_ROWS_MAX)
    }
}

impl Run<'_> {
    /// Sets the variables of the node's next row. Returns false at the end, after which the cursor
    /// must not be used again.
    pub(crate) fn pull<'a>(
        &'a mut self,
        node: &'a Node,
        cursor: &'a mut Cursor,
        demand: Demand,
    ) -> Pending<'a, bool> {
        self.state.steps += ROW_STEPS;
        if self.should_yield() || !self.state.measured.is_empty() {
            return Box::pin(self.pull_slowly(node, cursor, demand));
        }
        self.dispatch(node, cursor, demand)
    }

    async fn pull_slowly(
        &mut self,
        node: &Node,
        cursor: &mut Cursor,
        demand: Demand,
    ) -> Result<bool> {
        self.pace().await;
        if self.state.measured.is_empty() {
            return self.dispatch(node, cursor, demand).await;
        }
        let is_first = !cursor.is_started;
        let unclaimed_reads = self.storage.rows_read() - self.state.claimed_reads;
        let (time, round_trips, spilled) =
            (self.host.clock(), self.storage.round_trips(), self.state.spilled_bytes);
        let has_row = self.dispatch(node, cursor, demand).await?;
        let measured = &mut self.state.measured[node.id];
        measured.rows += u64::from(has_row);
        measured.round_trips += self.storage.round_trips() - round_trips;
        measured.spilled_bytes += self.state.spilled_bytes - spilled;
        // Inputs and subqueries have claimed their own reads by now.
        let own_reads = self.storage.rows_read() - self.state.claimed_reads - unclaimed_reads;
        self.state.claimed_reads += own_reads;
        measured.rows_read += own_reads;
        let elapsed = self.host.clock().saturating_sub(time);
        measured.time += elapsed;
        if is_first {
            measured.loops += 1;
            measured.startup_time += elapsed;
        }
        Ok(has_row)
    }

    fn dispatch<'a>(
        &'a mut self,
        node: &'a Node,
        cursor: &'a mut Cursor,
        demand: Demand,
    ) -> Pending<'a, bool> {
        let pull = Pull { node, demand };
        match &node.kind {
            Kind::Unit => ready(cursor.start()),
            Kind::Values(vars, rows) => Box::pin(simple::values(cursor.state(), *vars, rows, self)),
            Kind::Fed(vars) => {
                ready(self.state.fed.next().map(|row| self.state.row.load(*vars, row)).is_some())
            }
            Kind::Scan(scan) => scan::next(cursor, scan, pull, self),
            Kind::Virtual(scan) => Box::pin(system_scan::Lookups::next(cursor.state(), scan, self)),
            Kind::Sequence(vars, it) if cursor.start() => Box::pin(scan::sequence(*vars, it, self)),
            Kind::Sequence(..) => ready(false),
            Kind::Common(scan) => Box::pin(common::scan(cursor.state(), scan, demand, self)),
            Kind::Transition(scan) => {
                Box::pin(std::future::ready(transition::scan(cursor.state(), scan, self)))
            }
            Kind::Filter(conditions) => Box::pin(simple::filter(cursor, conditions, pull, self)),
            Kind::Gate(conditions) => Box::pin(simple::gate(cursor, conditions, pull, self)),
            Kind::Compute(values) => Box::pin(simple::compute(cursor, values, pull, self)),
            Kind::Expand(it) => Box::pin(expand::Expanding::next(cursor.state(), it, pull, self)),
            Kind::Join(it) => Box::pin(join::Joining::next(cursor.state(), it, pull, self)),
            Kind::Cache(cache) if cache.fill == CacheFill::Batches => {
                Box::pin(read_ahead::replay(cursor, cache, pull, self))
            }
            Kind::ReadAhead(keys) => Box::pin(read_ahead::next(cursor.state(), keys, pull, self)),
            Kind::Cache(it) => Box::pin(cache::Replay::next(cursor.state(), it, pull, self)),
            Kind::Aggregate(it) => {
                Box::pin(aggregate::Groups::next(cursor.state(), it, pull, self))
            }
            Kind::Window(it) => Box::pin(window::Windowing::next(cursor.state(), it, pull, self)),
            Kind::Barrier => self.pull(pull.input(), cursor, demand),
            Kind::Distinct(keys) => {
                Box::pin(distinct::Seen::next(cursor.state(), keys, pull, self))
            }
            Kind::Unique(keys) => Box::pin(distinct::Runs::next(cursor.state(), keys, pull, self)),
            Kind::Sort(keys) => Box::pin(order::sort(cursor.state(), keys, pull, self)),
            Kind::IncrementalSort(sort) => {
                Box::pin(order::PartialSorting::next(cursor.state(), sort, pull, self))
            }
            Kind::NearestSort(sort) => Box::pin(nearest::sort(cursor.state(), sort, pull, self)),
            Kind::SortedAggregate(aggregate) => {
                Box::pin(aggregate::SortedGroups::next(cursor.state(), aggregate, pull, self))
            }
            Kind::MergeAppend(keys) => {
                Box::pin(merge_append::Merging::next(cursor.state(), keys, pull, self))
            }
            Kind::Limit(it) => Box::pin(order::Limiting::next(cursor.state(), it, pull, self)),
            Kind::Append => Box::pin(simple::Appending::next(cursor.state(), pull, self)),
            Kind::With(with) => Box::pin(common::reset(cursor, with, pull, self)),
            Kind::Recursive(it) => Box::pin(common::Rounds::next(cursor.state(), it, pull, self)),
            Kind::Lock(it) => Box::pin(lock::Locker::next(cursor.state(), it, pull, self)),
            Kind::Change(it) if cursor.is_started => Box::pin(change::returned(cursor, it, self)),
            Kind::Change(it) => Box::pin(change::apply(cursor, it, pull, self)),
        }
    }
}

/// A request for the next row of a node.
#[derive(Clone, Copy)]
struct Pull<'a> {
    node: &'a Node,
    demand: Demand,
}

impl<'a> Pull<'a> {
    fn input(self) -> &'a Node {
        &self.node.inputs[0]
    }
}

/// These futures have no size, so boxing them allocates nothing.
fn ready(has_row: bool) -> Pending<'static, bool> {
    use std::future::poll_fn;
    use std::task::Poll::Ready;
    if has_row {
        Box::pin(poll_fn(|_| Ready(Ok(true))))
    } else {
        Box::pin(poll_fn(|_| Ready(Ok(false))))
    }
}
