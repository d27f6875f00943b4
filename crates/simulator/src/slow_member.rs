//! Checks that a member whose state machine stays slow harms no one. Other liveness checks begin when
//! all faults are over, so they would pass a group that waits for this member, or fills its disk.
//!
//! 1. One member begins to take seconds for each entry, and gets a backlog. If it leads, it hands over.
//! 2. The others commit at their own pace, and its log does not grow.
//! 3. So many members stop that the quorum needs it. A fit member is elected, and commits at once.
//! 4. Clients write as fast as they can, and its backlog stays within its bound.

use quorate_raft::{Replication, Status};
use quorate_replica::LagConfig;

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::options::{HostOptions, Options};
use crate::schedule::{Occurrence, Place};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::violation::Checker;
use crate::workload::Workload;

/// Milliseconds that the slow member takes for one entry.
pub(crate) const SLOW_APPLY_MS: u64 = 2000;
/// Milliseconds in which a slow leader must hand over.
const HAND_OVER_MS: u64 = 8000;
/// Writes in each of the first two steps.
const WRITES: u64 = 20;
/// Milliseconds for which clients write while the quorum needs the slow member.
const NEEDED_MS: u64 = 20_000;
/// Milliseconds between two of their writes.
const WRITE_PAUSE_MS: u64 = 100;
/// The backlog at which it is spared. The writes of the first step exceed it.
const LAGGING_BYTES: u64 = 1 << 10;
/// The bound of its backlog. Only the writes of the last step reach it.
const BACKLOG_BYTES_MAX: u64 = 1 << 13;
/// The size of an entry without a command.
const ENTRY_BYTES_MIN: u64 = 64;
/// Entries by which its backlog may exceed the bound: the writes that the leader takes before it refuses
/// more.
const EXCESS_ENTRIES_MAX: u64 = 20;

impl Options {
    /// It depends on the seed's number, to leave other seeds unchanged.
    fn has_slow_member(&self) -> bool {
        self.seed.is_multiple_of(10) && !self.faults.kinds.is_empty()
    }

    /// Seeds with a slow member have limits that their runs reach.
    pub(crate) fn lag(&self) -> LagConfig {
        let mut config = LagConfig::default();
        if self.has_slow_member() {
            config.lagging_bytes = LAGGING_BYTES;
            config.backlog_bytes_max = BACKLOG_BYTES_MAX;
        }
        config
    }
}

/// Runs the steps, in some seeds. All members must be voters, and have converged.
pub(crate) fn serve_beside_slow_member<W: Workload>(simulation: &mut Simulation<W>) -> Verdict {
    let raft = &simulation.options.raft;
    let is_usual = raft.replication == Replication::Immediate
        && raft.forward_proposals
        && raft.entry_on_election
        && raft.pre_vote;
    // A member that lost its disk may never vote again.
    let has_spare =
        simulation.members.len() >= 3 && simulation.members.iter().all(|it| it.disks_lost == 0);
    if !simulation.options.has_slow_member()
        || !is_usual
        || !has_spare
        || simulation.damages_disks()
    {
        return Ok(());
    }
    // The other members must be fast.
    let quick = HostOptions {
        write_ms_max: 2,
        apply_ms_max: 1,
        load_ms_max: 2,
        store_ms_max: 5,
        background_ms_max: 5,
        ..simulation.options.host.clone()
    };
    let drawn = std::mem::replace(&mut simulation.options.host, quick);
    simulation.probe(0, true)?;
    simulation.converge()?;
    let slow = simulation.fault_rng.position(simulation.members.len());
    let fast = (slow + 1) % simulation.members.len();
    simulation.note(format_args!("{} becomes slow", simulation.id_of(slow)));
    simulation.slow_member = Some(slow);
    let mut trial = Trial { simulation, slow, fast };
    trial.commit_without()?;
    let stopped = trial.stop_spare_members();
    trial.commit_with()?;
    simulation.slow_member = None;
    simulation.options.host = drawn;
    stopped.into_iter().for_each(|place| simulation.schedule.after(1, Occurrence::Start(place)));
    simulation.probe(fast, true)?;
    simulation.converge()
}

/// The steps of a run.
struct Trial<'a, W: Workload> {
    simulation: &'a mut Simulation<W>,
    slow: Place,
    /// The member through which clients write.
    fast: Place,
}

impl<W: Workload> Trial<'_, W> {
    fn commit_without(&mut self) -> Verdict {
        let id = self.simulation.id_of(self.slow);
        (0..WRITES).try_for_each(|_| self.simulation.probe(self.fast, true))?;
        self.simulation.run_for(HAND_OVER_MS)?;
        let before = self.status();
        if before.applied == before.commit {
            return Ok(());
        }
        self.simulation.counters.count(Counter::SlowMembers);
        Checker::Liveness
            .require(!self.simulation.members[self.slow].leads(), || format!("slow {id} leads"))?;
        (0..WRITES).try_for_each(|_| self.simulation.probe(self.fast, true))?;
        let after = self.status();
        Checker::Liveness.require(after.applied.0 < before.applied.0 + WRITES / 2, || {
            format!("the group waits for slow {id}")
        })?;
        // Without a backlog, it may take entries again.
        let is_bounded = after.last == before.last || after.applied >= before.commit;
        Checker::Liveness.require(is_bounded, || {
            format!("the log of slow {id} grows from {} to {}", before.last, after.last)
        })
    }

    /// Leaves a bare quorum with the slow and the fast member. The leader stops first.
    fn stop_spare_members(&mut self) -> Vec<Place> {
        let mut spare: Vec<Place> = (0..self.simulation.members.len())
            .filter(|place| ![self.slow, self.fast].contains(place))
            .collect();
        spare.sort_by_key(|&place| !self.simulation.members[place].leads());
        spare.truncate((self.simulation.members.len() - 1) / 2);
        spare.iter().for_each(|&place| self.simulation.die(place, Death::Kill));
        spare
    }

    fn commit_with(&mut self) -> Verdict {
        let id = self.simulation.id_of(self.slow);
        let began = self.status();
        self.simulation.probe(self.fast, true)?;
        let before = self.status();
        // A snapshot skips entries, but only after the entries that were handed out.
        let has_waited =
            before.applied >= began.commit && began.commit.0 > began.applied.0 + WRITES / 2;
        Checker::Liveness
            .require(!has_waited || before.compacted.index > began.last.index, || {
                format!("the group waits until slow {id} has applied its backlog")
            })?;
        for _ in 0..NEEDED_MS / WRITE_PAUSE_MS {
            let write = self.simulation.workload.probe_write();
            self.simulation.ask(self.fast, write);
            self.simulation.run_for(WRITE_PAUSE_MS)?;
        }
        let after = self.status();
        let backlog = |status: &Status| status.last.index.0 - status.applied.0;
        let (before, after) = (backlog(&before), backlog(&after));
        let entries_max = BACKLOG_BYTES_MAX / ENTRY_BYTES_MIN + EXCESS_ENTRIES_MAX;
        let is_restoring = self.status().compacted.index > began.last.index;
        Checker::Liveness.require(after <= entries_max || is_restoring, || {
            format!("the backlog of slow {id} grows from {before} to {after} entries")
        })
    }

    fn status(&self) -> Status {
        self.simulation.members[self.slow]
            .life
            .as_ref()
            .expect("no faults remain")
            .replica()
            .status()
    }
}
