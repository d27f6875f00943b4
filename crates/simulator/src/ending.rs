//! Runs the last phase, which checks that the cluster makes progress. All faults end, all members
//! start, and the cluster has limited time to serve a new write and a new read at every member and
//! to converge. A cluster that does nothing would pass all other checks.

use quorate_raft::{LogIndex, Replication, Term};
use quorate_replica::StateMachine;

use crate::checkers::Verdict;
use crate::member::{Member, PendingFaults};
use crate::schedule::{Occurrence, Place, Task};
use crate::simulation::Simulation;
use crate::slow_member::serve_beside_slow_member;
use crate::storage::Death;
use crate::violation::{Checker, Violation};
use crate::workload::{Outcome, Workload};

/// Milliseconds between two comparisons of all members, which take longer than most events.
const LOOK_MS: u64 = 20;

/// Milliseconds for a few repairs after each other, which wait for seconds before their last resorts.
const REPAIR_MS: u64 = 30_000;

/// The state on which all members must agree at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ending {
    last: LogIndex,
    commit: LogIndex,
    applied: LogIndex,
    /// The last entry in the store, if there is one.
    stored: Option<LogIndex>,
    digest: u64,
}

impl<W: Workload> Simulation<W> {
    /// Ends all faults, and checks that the cluster recovers.
    pub(crate) fn run_healed(&mut self) -> Verdict {
        self.heal();
        if self.damages_disks() {
            self.serve_without_one()?;
            self.repair_everything()?;
        }
        let limit_ms = self.schedule.now_ms() + self.patience_ms();
        let settled = self.run_until(limit_ms, |simulation| {
            simulation.members.iter().all(|member| member.life.is_some())
                && !simulation.checkers.outcomes.any_open()
                && simulation.clients.iter().all(|client| client.waiting_for.is_none())
        })?;
        Checker::Liveness.require(settled, || {
            "members are down, or proposals or reads are still open".to_owned()
        })?;
        self.make_all_voters()?;
        // Writes first: without an entry on election, a leader confirms nothing before a new write.
        for write in [true, false] {
            (0..self.members.len()).try_for_each(|place| self.probe(place, write))?;
        }
        self.await_expiry()?;
        self.converge()?;
        serve_beside_slow_member(self)?;
        if self.workload.keeps_state() { self.tidy_up() } else { Ok(()) }
    }

    /// Polls `done` for as long as a healthy cluster may take, plus `extra_ms`.
    pub(crate) fn poll(
        &mut self,
        interval_ms: u64,
        extra_ms: u64,
        mut done: impl FnMut(&mut Self) -> Result<bool, Violation>,
    ) -> Result<bool, Violation> {
        let limit_ms = self.schedule.now_ms() + extra_ms + self.patience_ms();
        while self.schedule.now_ms() < limit_ms {
            if done(self)? {
                return Ok(true);
            }
            self.run_for(interval_ms)?;
        }
        Ok(false)
    }

    /// Whether all members run, and this holds for their state machines.
    fn all_machines(&self, holds: impl Fn(&W::Machine) -> bool) -> bool {
        let holds = |member: &Member<W>| {
            member.life.as_ref().is_some_and(|life| holds(life.machine.machine()))
        };
        self.members.iter().all(holds)
    }

    /// Checks that everything with a limited lifetime, such as a lease, ends at all members.
    fn await_expiry(&mut self) -> Verdict {
        let slowest_permille = 1000 - self.options.host.drift_permille_max;
        let spent_within_ms = self.workload.spent_within_ms() * 1000 / slowest_permille;
        let is_spent = self.poll(LOOK_MS, 2 * spent_within_ms, |simulation| {
            if simulation.all_machines(|machine| simulation.workload.is_spent(machine)) {
                return Ok(true);
            }
            // An earlier request may still have changed the members.
            simulation.make_all_voters()?;
            Ok(false)
        })?;
        Checker::Liveness.require(is_spent, || "something with a limited lifetime remains".into())
    }

    /// Flushes until all machines have finished their cleanup, which may need several flushes.
    fn tidy_up(&mut self) -> Verdict {
        for _ in 0..=self.checkers.committed() {
            let are_tidy = self.all_machines(|machine| self.workload.is_tidy(machine));
            self.probe(0, true)?;
            self.converge()?;
            if are_tidy {
                return Ok(());
            }
        }
        Err(Violation::new(Checker::Liveness, "machines never finished their cleanup"))
    }

    pub(crate) fn converge(&mut self) -> Verdict {
        let has_converged = self.poll(LOOK_MS, 0, |simulation| Ok(simulation.has_converged()))?;
        Checker::Liveness.require(has_converged, || {
            let endings: Vec<_> = (0..self.members.len()).map(|place| self.ending(place)).collect();
            format!("members did not become equal: {endings:?}")
        })
    }

    /// Cuts the power of all members, and checks what their disks have kept.
    pub(crate) fn audit(&mut self) -> Verdict {
        for place in 0..self.members.len() {
            self.die(place, Death::PowerFailure);
        }
        (0..self.members.len()).try_for_each(|place| self.start(place))
    }

    /// Checks the records in every store, repeatedly because one cleanup may enable another.
    pub(crate) fn check_contents(&mut self) -> Verdict {
        const ROUNDS_MAX: u32 = 6;
        for _ in 1..ROUNDS_MAX {
            if self.contents_checked(&self.model()?).is_ok() {
                return Ok(());
            }
            self.probe(0, true)?;
            self.converge()?;
        }
        self.contents_checked(&self.model()?)
    }

    fn contents_checked(&self, model: &W::Model) -> Verdict {
        for member in &self.members {
            let Some(life) = &member.life else { continue };
            self.workload.audit(life.machine.machine(), model).map_err(|evidence| {
                Violation::new(Checker::StoreContents, format!("{}: {evidence}", member.id))
            })?;
        }
        Ok(())
    }

    /// The time that a cluster without faults may take for anything, in milliseconds. It covers
    /// many elections, open proposals and reads, and handling every entry separately.
    pub(crate) fn patience_ms(&self) -> u64 {
        let (raft, host) = (&self.options.raft, &self.options.host);
        let open_ms = raft.proposal_timeout_ms + self.options.clients.timeout_ms;
        let mut patience_ms = 30 * raft.election_timeout.minimum_ms() + 3 * open_ms;
        let mut entry_ms = 2 + host.apply_ms_max + host.load_ms_max + 2 * host.batch_ms_max;
        if raft.replication == Replication::OnHeartbeat {
            entry_ms += raft.heartbeat_interval_ms;
        }
        if self.workload.keeps_state() {
            // Several flushes and snapshots, each with a chunk for every entry.
            let flush_ms = self.options.storage.flush.flush_interval_ms;
            patience_ms += 6 * (raft.snapshot_retry_ms + raft.snapshot_timeout_ms + flush_ms);
            entry_ms += 6 * 10;
        }
        if self.members.iter().any(|member| member.wounds.had_any) {
            patience_ms += REPAIR_MS;
        }
        let committed = self.checkers.committed() as u64;
        let lives = self.members.iter().filter_map(|member| member.life.as_ref());
        let last = lives.map(|life| life.replica().status().last.index.0).max().unwrap_or(0);
        // Probes and expiries that time out behind a backlog are repeated, and may take two thirds
        // of the throughput.
        patience_ms + (committed + 3 * last.saturating_sub(committed)) * entry_ms
    }

    fn heal(&mut self) {
        self.note(format_args!("all faults are over"));
        self.healed = true;
        self.network.heal();
        for place in 0..self.members.len() {
            self.members[place].faults = PendingFaults::default();
            self.resume(place);
            self.make_room(place);
            // Stalled work finishes now.
            if let Some(life) = &self.members[place].life {
                let (job, write) = (life.job_number, life.write_number);
                let (job_runs, writes) = (life.job_runs, life.writing > 0);
                if job_runs {
                    self.schedule_task(place, 0, Task::FinishJob(job));
                }
                if writes {
                    self.schedule_task(place, 0, Task::FinishWrite(write));
                }
            }
            if self.members[place].recoveries < self.recoveries {
                self.die(place, Death::Kill);
                self.members[place].absent = true;
                self.schedule.after(1, Occurrence::Replace(place));
            }
            // This has no effect on a running member.
            self.schedule.after(1, Occurrence::Start(place));
        }
    }

    /// Checks that a new write or read at this member succeeds in time.
    pub(crate) fn probe(&mut self, place: Place, write: bool) -> Verdict {
        const RETRY_MS: u64 = 50;
        let limit_ms = self.schedule.now_ms() + self.patience_ms();
        let succeeded = self.poll(RETRY_MS, 0, |simulation| {
            let asked = simulation.member_for_probe(place, write);
            // A member that received a stop request just before the faults ended may be down.
            if simulation.members[asked].life.is_none() {
                return Ok(false);
            }
            let workload = &mut simulation.workload;
            let operation = if write { workload.probe_write() } else { workload.probe_read() };
            let leading = simulation.leading_term();
            let id = simulation.ask(asked, operation);
            simulation.run_until(limit_ms, |at| at.history.record(id).ended.is_some())?;
            if matches!(simulation.history.record(id).ended, Some((_, Outcome::Ok(_)))) {
                if write {
                    simulation.written_under = leading;
                }
                return Ok(true);
            }
            // Without an entry on election, a new leader confirms nothing before the next write.
            let written = simulation.written_under == simulation.leading_term();
            if !write && !written && !simulation.options.raft.entry_on_election {
                simulation.probe(place, true)?;
            }
            Ok(false)
        })?;
        Checker::Liveness.require(succeeded, || {
            let what = if write { "write" } else { "read" };
            format!("{} never served a fresh {what}", self.id_of(place))
        })
    }

    /// The latest term with a leader.
    fn leading_term(&self) -> Option<Term> {
        let leading = self.members.iter().filter(|member| member.leads());
        let terms = leading.filter_map(|member| member.life.as_ref());
        terms.map(|life| life.replica().status().role.term).max()
    }

    /// Only the leader accepts writes if followers do not forward them.
    fn member_for_probe(&self, place: Place, write: bool) -> Place {
        if !write || self.options.raft.forward_proposals {
            return place;
        }
        self.members.iter().position(Member::leads).unwrap_or(place)
    }

    fn ending(&self, place: Place) -> Option<Ending> {
        let life = self.members[place].life.as_ref()?;
        let status = life.replica().status();
        Some(Ending {
            last: status.last.index,
            commit: status.commit,
            applied: life.applied,
            stored: life.replica().store_status().map(|store| store.flushed),
            digest: life.machine.machine().digest(),
        })
    }

    /// Whether all members have committed, applied and stored the same entries, and are idle.
    fn has_converged(&self) -> bool {
        let Some(first) = self.ending(0) else { return false };
        let images = &self.checkers.recovery.images;
        let is_idle = |member: &Member<W>| {
            member.life.as_ref().is_some_and(|life| {
                life.jobs.is_empty() && !life.machine.is_busy() && life.is_repaired()
            })
        };
        first.last == first.commit
            && first.commit == first.applied
            && first.stored.is_none_or(|stored| stored == first.applied)
            && self.members.iter().all(is_idle)
            && (0..self.members.len()).all(|place| {
                self.ending(place) == Some(first)
                    && images[place].last() == first.last.0
                    && images[place].log == images[0].log
            })
    }
}
