//! Locks rows in batches, and checks a row again if it changed before the lock was granted.

use std::collections::{BTreeSet, VecDeque};
use std::slice;

use quorate_sql_plan::expr::Var;
use quorate_sql_plan::tree::{Kind, Lock, Node, Recheck};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{Locked, Locking, Row};
use quorate_sql_types::{Result, Value};

use super::batch::Batch;
use super::{Demand, Pull, large};
use crate::run::Run;

#[derive(Default)]
pub(super) struct Locker {
    batch: Batch,
    candidates: VecDeque<Candidate>,
    /// The memory of their versions.
    memory: Reservation,
    overwritten: Vec<Var>,
    /// The handles of this batch that were yielded for a change. A join can find a row twice.
    taken: BTreeSet<Value>,
}

struct Candidate {
    input: Row,
    /// The newest version for each table that is locked so far.
    versions: Vec<Row>,
    has_changed: bool,
}

impl Locker {
    pub(super) async fn next(
        &mut self,
        lock: &Lock,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        while !self.advance(lock, pull.input(), run).await? {
            if !self.lock_batch(lock, pull.input(), pull.demand, run).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Locks no more rows than `demand` asks for. Returns false at the end of the input.
    pub(super) async fn lock_batch(
        &mut self,
        lock: &Lock,
        input: &Node,
        demand: Demand,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        if self.overwritten.is_empty() {
            self.overwritten = overwritten(lock, input);
        }
        self.memory = Reservation::default();
        if self.batch.rows.is_empty()
            && !self.batch.fill(input, &self.overwritten, demand, run).await?
        {
            return Ok(false);
        }
        self.taken.clear();
        let unlocked = |input| Candidate {
            input,
            versions: Vec::with_capacity(lock.targets.len()),
            has_changed: false,
        };
        self.candidates.extend(self.batch.rows.drain(..).map(unlocked));
        for target in &lock.targets {
            let place = input
                .output
                .binary_search(&target.vars.last())
                .expect("the input supplies handles");
            let handles = Vec::from_iter(
                self.candidates.iter().map(|candidate| candidate.input[place].clone()),
            );
            let mut results =
                run.storage.lock(&target.table, &handles, target.locking).await?.into_iter();
            // Wide rows are locked a few at a time. The others wait in the batch, in their order.
            for candidate in self.candidates.drain(results.len()..).rev() {
                self.batch.rows.push_front(candidate.input);
            }
            let mut bytes = 0;
            self.candidates.retain_mut(|candidate| {
                let Some(Locked::Row { row, has_changed }) = results.next() else { return false };
                bytes += row_size(&row);
                candidate.has_changed |= has_changed;
                candidate.versions.push(row);
                true
            });
            self.memory.grow(bytes, run.host.share())?;
        }
        Ok(true)
    }

    /// A trigger has skipped the current row, so the join may yield it again.
    pub(super) fn give_back(&mut self, lock: &Lock, run: &Run<'_>) {
        self.taken.remove(run.state.row.get(lock.targets[0].vars.last()));
    }

    /// Moves to the batch's next row that still qualifies.
    pub(super) async fn advance(
        &mut self,
        lock: &Lock,
        input: &Node,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        while let Some(candidate) = self.candidates.pop_front() {
            run.pace().await;
            run.state.row.restore(&input.output, candidate.input);
            for (target, version) in lock.targets.iter().zip(candidate.versions) {
                run.state.row.load(target.vars, version);
                if large::has_unread(target.vars, run) {
                    Box::pin(large::read_for_plan(target.vars, run)).await?;
                }
            }
            if candidate.has_changed && !recheck(&lock.recheck, run).await? {
                continue;
            }
            let target = &lock.targets[0];
            if matches!(target.locking, Locking::Read(..))
                || is_plain_scan(input)
                || self.taken.insert(run.state.row.0[target.vars.last().0].clone())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Locks the current row of the only table. Returns whether its newest version still qualifies.
pub(super) async fn lock_current_row(lock: &Lock, run: &mut Run<'_>) -> Result<bool> {
    let target = &lock.targets[0];
    let handle = [run.state.row.get(target.vars.last()).clone()];
    let locked = run.storage.lock(&target.table, &handle, target.locking).await?.pop();
    let Some(Locked::Row { row, has_changed }) = locked else { return Ok(false) };
    run.state.row.load(target.vars, row);
    if large::has_unread(target.vars, run) {
        Box::pin(large::read_for_plan(target.vars, run)).await?;
    }
    Ok(!has_changed || recheck(&lock.recheck, run).await?)
}

/// It yields each row once.
fn is_plain_scan(input: &Node) -> bool {
    match &input.kind {
        Kind::Filter(_) => is_plain_scan(&input.inputs[0]),
        Kind::Scan(scan) => scan.partitions.is_none() && scan.ranges.len() <= 1,
        _ => false,
    }
}

fn overwritten(lock: &Lock, input: &Node) -> Vec<Var> {
    let mut vars = input.output.clone();
    vars.extend(lock.targets.iter().flat_map(|target| target.vars.iter()));
    for step in &lock.recheck {
        match step {
            Recheck::Require(_) => {}
            Recheck::Define(definition) => vars.push(definition.var),
            Recheck::NullUnless(_, optional) => vars.extend(optional),
        }
    }
    vars
}

async fn recheck(steps: &[Recheck], run: &mut Run<'_>) -> Result<bool> {
    for step in steps {
        match step {
            Recheck::Define(definition) => run.define(slice::from_ref(definition)).await?,
            Recheck::Require(condition) => {
                if !run.holds(slice::from_ref(condition)).await? {
                    return Ok(false);
                }
            }
            Recheck::NullUnless(condition, vars) => {
                if !run.holds(slice::from_ref(condition)).await? {
                    run.state.row.clear(vars);
                }
            }
        }
    }
    Ok(true)
}
