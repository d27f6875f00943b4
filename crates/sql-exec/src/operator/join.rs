//! All joins. The methods differ only in where the left rows and their candidates come from.

use quorate_sql_plan::tree::{Join, JoinKind, JoinMethod, Node};
use quorate_sql_resources::Reservation;
use quorate_sql_types::Result;

use super::batch::Batch;
use super::lookup::{Keyed, Lookup, Upcoming};
use super::{Cursor, Demand, Pull};
use crate::run::Run;
use crate::spill::{RowTable, Sorter, Wanted, hash_of};

#[derive(Default)]
pub(super) struct Joining {
    phase: Phase,
    left: Cursor,
    /// The left rows in the order of their hashes, so that a spilled table is read only once.
    sorted_left: Option<Box<Sorter>>,
    /// The left rows of a lookup.
    batch: Batch,
    /// The right side of a lookup.
    lookup: Lookup,
    /// The right side of a lateral join.
    right: Cursor,
    /// The right side of any other.
    table: Option<Box<RowTable>>,
    /// For a full join: whether each row of the table has found a match.
    matched: Vec<bool>,
    memory: Reservation,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    NeedsLeft,
    /// The first candidate will make the current left row face the preconditions.
    Untested,
    /// The current left row has no match yet.
    Searching,
    Matched,
    /// A full join yields the right rows without a match.
    Remainder,
}

impl Joining {
    pub(super) async fn next(
        &mut self,
        join: &Join,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let right = &pull.node.inputs[1];
        loop {
            run.pace().await;
            if self.phase == Phase::NeedsLeft && !self.start_search(join, pull, run).await? {
                return Ok(false);
            }
            let mut candidate = match &mut self.table {
                Some(table) => table.advance(&right.output, &mut run.state.row)?,
                None if join.method == JoinMethod::Lookup => {
                    self.lookup.advance(keyed(join, pull), run).await?.then_some(0)
                }
                None => run.pull(right, &mut self.right, pull.demand.loose()).await?.then_some(0),
            };
            if self.phase == Phase::Untested {
                self.phase = Phase::Searching;
                if candidate.is_some() && !run.holds(&join.preconditions).await? {
                    candidate = None;
                }
            }
            match (self.phase, candidate) {
                (Phase::Remainder, Some(number)) if self.matched[number] => {}
                (Phase::Remainder, _) => return Ok(candidate.is_some()),
                (_, Some(number)) => {
                    if run.holds(&join.conditions).await? && self.accept(join.kind, number) {
                        return Ok(true);
                    }
                }
                (phase, None) => {
                    self.phase = Phase::NeedsLeft;
                    if phase == Phase::Searching && keeps_unmatched(join.kind) {
                        run.state.row.clear(&right.output);
                        return Ok(true);
                    }
                }
            }
        }
    }

    /// Records a match, and returns whether the join yields it.
    fn accept(&mut self, kind: JoinKind, number: usize) -> bool {
        self.phase = if kind.needs_one_match() { Phase::NeedsLeft } else { Phase::Matched };
        if kind == JoinKind::Full {
            self.matched[number] = true;
        }
        kind != JoinKind::Anti
    }

    /// Moves to the next left row, or to the remainder. Returns false at the end of the join.
    async fn start_search(
        &mut self,
        join: &Join,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let left = pull.input();
        let has_left = match (join.method, &mut self.sorted_left) {
            (JoinMethod::Lookup, _) => return self.look_up(join, pull, run).await,
            (JoinMethod::Hash | JoinMethod::OrderedHash, _) if self.table.is_none() => {
                Box::pin(self.build(join, pull, run)).await?
            }
            (_, Some(sorter)) => restore_next(sorter, left, run)?,
            (_, None) => run.pull(left, &mut self.left, pull.demand.loose()).await?,
        };
        self.phase = if has_left { Phase::Untested } else { Phase::Remainder };
        match &mut self.table {
            _ if !has_left && join.kind != JoinKind::Full => return Ok(false),
            None => self.right = Cursor::default(),
            Some(table) if has_left => {
                table.search(Wanted::of(run.values(&join.keys.probe).await?, &join.keys));
            }
            Some(table) => {
                run.state.row.clear(&left.output);
                table.search(Wanted::All);
            }
        }
        Ok(true)
    }

    /// Reads the first left row and the whole right side. An empty side can spare the other.
    async fn build(&mut self, join: &Join, pull: Pull<'_>, run: &mut Run<'_>) -> Result<bool> {
        let (left, right) = (pull.input(), &pull.node.inputs[1]);
        let mut has_left = run.pull(left, &mut self.left, pull.demand.loose()).await?;
        if !has_left && join.kind != JoinKind::Full {
            return Ok(false);
        }
        let table = self.table.insert(RowTable::build(right, &join.keys.stored, run).await?);
        if join.kind == JoinKind::Full {
            self.memory.grow(table.count(), run.host.share())?;
            self.matched = vec![false; table.count()];
        }
        if !table.is_spilled()
            || join.keys.probe.is_empty()
            || join.method == JoinMethod::OrderedHash
        {
            return Ok(has_left && (table.count() > 0 || keeps_unmatched(join.kind)));
        }
        let sorter = self.sorted_left.insert(Sorter::by_first(1).into());
        while has_left {
            let hash = hash_of(&run.values(&join.keys.probe).await?);
            sorter.push(run.state.row.save_after(vec![hash.into()], &left.output), run).await?;
            has_left = run.pull(left, &mut self.left, Demand::All).await?;
        }
        sorter.finish(run).await?;
        restore_next(sorter, left, run)
    }

    /// Moves to the next left row of a lookup, and reads right rows if its key is new.
    async fn look_up(&mut self, join: &Join, pull: Pull<'_>, run: &mut Run<'_>) -> Result<bool> {
        let left = pull.input();
        if self.batch.rows.is_empty() {
            Box::pin(self.batch.fill_growing(left, pull.demand.loose(), run)).await?;
        }
        if !self.batch.advance(left, run) {
            return Ok(false);
        }
        let probe = run.values(&join.keys.probe).await?;
        if !self.lookup.search(&probe, &join.keys) {
            let upcoming = Upcoming { vars: &left.output, rows: &self.batch.rows };
            Box::pin(self.lookup.read(probe, keyed(join, pull), upcoming, run)).await?;
        }
        self.phase = Phase::Untested;
        Ok(true)
    }
}

fn keyed<'a>(join: &'a Join, pull: Pull<'a>) -> Keyed<'a> {
    let demand = if join.kind.needs_one_match() { Demand::Likely(1) } else { pull.demand.loose() };
    Keyed { input: &pull.node.inputs[1], keys: &join.keys, demand }
}

fn keeps_unmatched(kind: JoinKind) -> bool {
    matches!(kind, JoinKind::Left | JoinKind::Full | JoinKind::Anti)
}

pub(super) fn restore_next(sorter: &mut Sorter, input: &Node, run: &mut Run<'_>) -> Result<bool> {
    Ok(sorter.next()?.map(|row| run.state.row.restore(&input.output, row)).is_some())
}
