//! Simulates the thread that works on a member's store. It runs flushes, background work of the
//! state machine and the removal of snapshots, one after another, and each takes time.

use std::fmt::Display;

use quorate_raft::SnapshotMeta;
use quorate_replica::{Event, JobTicket, Next, StateMachine, StoreWork};

use crate::apply::check_invariant;
use crate::checkers::{Origin, Verdict};
use crate::counters::Counter;
use crate::member::{Input, JobKind, StagedOf, StoreJob};
use crate::places::first_id_of;
use crate::schedule::{Place, Task};
use crate::simulation::Simulation;
use crate::violation::{Checker, Violation};
use crate::workload::{MachineError, Workload};

impl<W: Workload> Simulation<W> {
    /// Begins to flush the machine's current state, which is the one after `at`.
    pub(crate) fn begin_flush(&mut self, place: Place, at: SnapshotMeta) -> Verdict {
        self.checkers.flush_asked(place, &at)?;
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        self.counters.count(Counter::Flushes);
        self.workload.before_flush(life.machine.machine(), &mut self.counters);
        match life.machine.flush(&at) {
            Next::Run(work) => {
                self.note(format_args!("{} flushes {}", self.id_of(place), at.last));
                self.queue_work(place, work, |ticket| JobKind::Flush(at, ticket));
            }
            Next::Tell(event) => {
                self.checkers.store_position.reached(place, at.last.index);
                self.push_input(place, Input::Event(event));
            }
            Next::Rest | Next::GoOn => {}
        }
        Ok(())
    }

    fn queue_work(
        &mut self,
        place: Place,
        StoreWork { job, ticket }: StoreWork<MachineError<W>>,
        kind: impl FnOnce(JobTicket) -> JobKind,
    ) {
        self.queue_job(place, StoreJob { kind: kind(ticket), run: Box::new(|| job.run()) });
    }

    fn queue_job(&mut self, place: Place, job: StoreJob<W>) {
        if let Some(life) = &mut self.members[place].life {
            life.jobs.push_back(job);
        }
        self.begin_job(place);
    }

    fn begin_job(&mut self, place: Place) {
        // Slow stores are a fault, and end with the other faults.
        let delay_ms_max = if self.healed { 1 } else { self.options.host.store_ms_max };
        let mut delay_ms = self.host_rng.between(0, delay_ms_max);
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return };
        if life.job_runs || life.jobs.is_empty() {
            return;
        }
        if let Some(stall_ms) = member.faults.stall_job_ms.take() {
            self.counters.count(Counter::JobsStalled);
            delay_ms = stall_ms;
        }
        life.job_runs = true;
        life.job_number += 1;
        let number = life.job_number;
        self.schedule_task(place, delay_ms, Task::FinishJob(number));
    }

    /// Executes the first job, and fails it if a fault is pending.
    pub(crate) fn finish_job(&mut self, place: Place, number: u64) -> Verdict {
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return Ok(()) };
        if !life.job_runs || life.job_number != number {
            return Ok(());
        }
        life.job_runs = false;
        let Some(StoreJob { kind, run }) = life.jobs.pop_front() else { return Ok(()) };
        let failure = member.faults.fail_job.take();
        if let Some(failure) = failure {
            failure.inject(&member.disk, 0);
        }
        match (run(), failure) {
            (Ok(()), None) => self.job_done(place, &kind),
            (Err(error), None) if !member.disk_full => {
                return Err(stopped(place, "write its store", &error));
            }
            (result, failure) => {
                let injected = failure.is_some();
                self.counters.count(if injected {
                    Counter::JobsFailed
                } else {
                    Counter::StoresFull
                });
                let error = result.err();
                self.stop_after_failure(place, error.as_ref().map(|error| error as _));
            }
        }
        Ok(())
    }

    fn job_done(&mut self, place: Place, kind: &JobKind) {
        let id = self.id_of(place);
        let Some(life) = &mut self.members[place].life else { return };
        match kind {
            JobKind::Flush(at, ticket) => {
                if let Some(event) = life.machine.job_done(*ticket) {
                    self.checkers.store_position.reached(place, at.last.index);
                    self.note(format_args!("{id} has flushed {}", at.last));
                    self.push_input(place, Input::Event(event));
                } else {
                    self.note(format_args!("{id} delays its flush of {}", at.last));
                    self.counters.count(Counter::FlushesDelayed);
                }
            }
            JobKind::Background(ticket) => {
                life.machine.job_done(*ticket);
                self.counters.count(Counter::BackgroundJobs);
            }
            JobKind::Discard(at) => {
                self.note(format_args!("{id} has removed its copy of {}", at.last));
            }
        }
        self.schedule_background(place);
        self.begin_job(place);
    }

    /// Removes a received snapshot that is not needed. Dropping it deletes its files.
    pub(crate) fn discard(&mut self, place: Place, meta: SnapshotMeta, state: StagedOf<W>) {
        if self.members[place].life.is_none() {
            return;
        }
        self.counters.count(Counter::SnapshotsNotTaken);
        let run = Box::new(|| {
            drop(state);
            Ok(())
        });
        self.queue_job(place, StoreJob { kind: JobKind::Discard(meta), run });
    }

    // ---- Background work

    pub(crate) fn schedule_background(&mut self, place: Place) {
        let delay_ms = self.host_rng.between(0, self.options.host.background_ms_max);
        let Some(life) = &mut self.members[place].life else { return };
        if life.machine.is_busy() && !life.background_scheduled {
            life.background_scheduled = true;
            self.schedule_task(place, delay_ms, Task::Background);
        }
    }

    /// Runs a slice of the machine's background work.
    pub(crate) fn run_background(&mut self, place: Place) -> Verdict {
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        life.background_scheduled = false;
        let next = life.machine.background();
        match next.map_err(|error| stopped(place, "go on in the background", &error))? {
            Next::Rest | Next::GoOn => {}
            Next::Tell(event @ Event::Flushed(index)) => {
                self.checkers.store_position.reached(place, index);
                self.note(format_args!("{} ends its delayed flush of {index}", self.id_of(place)));
                self.push_input(place, Input::Event(event));
            }
            Next::Tell(event) => {
                self.counters.count(Counter::FlushesWanted);
                self.push_input(place, Input::Event(event));
            }
            Next::Run(work) => self.queue_work(place, work, JobKind::Background),
        }
        self.schedule_background(place);
        Ok(())
    }

    /// Replaces the machine's state with a received snapshot, after the log has recorded it.
    pub(crate) fn install(
        &mut self,
        place: Place,
        at: &SnapshotMeta,
        state: StagedOf<W>,
    ) -> Verdict {
        let (id, index) = (self.id_of(place), at.last.index);
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        life.machine.install(state).map_err(|error| stopped(place, "install", &error))?;
        life.applied = index;
        let adopted = life.repair.adopted.extract_if(.., |last| *last == at.last).next();
        let origin = if adopted.is_some() { Origin::Repair } else { Origin::Leader };
        let digest = life.machine.machine().digest();
        check_invariant(&self.workload, life.machine.machine(), id, index)?;
        self.note(format_args!("{id} installs {}", at.last));
        self.counters.count(Counter::SnapshotsInstalled);
        self.checkers.installed(place, at, digest, origin)?;
        self.continue_reads_after_install(place);
        self.push_input(place, Input::Event(Event::Applied(index)));
        self.schedule_background(place);
        Ok(())
    }
}

pub(crate) fn stopped<E: Display>(place: Place, what: &str, error: &E) -> Violation {
    Violation::new(Checker::Fault, format!("{} could not {what}: {error}", first_id_of(place)))
}
