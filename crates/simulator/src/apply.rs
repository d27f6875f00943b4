//! Simulates the thread that applies entries to a member's state machine, and answers reads, some
//! of them in slices.

use quorate_raft::{Entry, LogIndex, NodeId};
use quorate_replica::{Event, StateMachine};

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::{ApplyItem, Input};
use crate::schedule::{Place, Task};
use crate::simulation::Simulation;
use crate::slow_member::SLOW_APPLY_MS;
use crate::storage::Death;
use crate::store::stopped;
use crate::trace::Run;
use crate::violation::{Checker, Violation};
use crate::workload::{
    AfterInstall, BesideEvent, MachineError, OperationId, Outcome, RecordKind, Workload,
};

/// Checks the workload's invariant for a machine that has applied the entry at `index`.
pub(crate) fn check_invariant<W: Workload>(
    workload: &W,
    machine: &W::Machine,
    member: NodeId,
    index: LogIndex,
) -> Verdict {
    workload.check(machine).map_err(|evidence| {
        Violation::new(Checker::Invariant, format!("{member} at {index}: {evidence}"))
    })
}

impl<W: Workload> Simulation<W> {
    pub(crate) fn queue_apply(&mut self, place: Place, item: ApplyItem<W>) {
        let Some(life) = &mut self.members[place].life else { return };
        life.applies.push_back(item);
        self.begin_apply(place);
    }

    fn begin_apply(&mut self, place: Place) {
        let Some(life) = &mut self.members[place].life else { return };
        if !life.applying && !life.applies.is_empty() {
            life.applying = true;
            let is_slow = self.slow_member == Some(place)
                && matches!(life.applies.front(), Some(ApplyItem::Entries(_)));
            let drawn_ms = self.host_rng.between(0, self.options.host.apply_ms_max);
            let delay_ms = if is_slow { SLOW_APPLY_MS } else { drawn_ms };
            self.schedule_task(place, delay_ms, Task::FinishApply);
        }
    }

    /// Does the first piece of work in the queue.
    pub(crate) fn finish_apply(&mut self, place: Place) -> Verdict {
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        life.applying = false;
        match life.applies.pop_front() {
            Some(ApplyItem::Entries(entries)) => self.apply_some(place, entries)?,
            Some(ApplyItem::Serve(operations)) => {
                operations.into_iter().for_each(|operation| self.serve(place, operation));
            }
            Some(ApplyItem::Flush(at)) => self.begin_flush(place, at)?,
            Some(ApplyItem::Install(at, state)) => self.install(place, &at, state)?,
            Some(ApplyItem::Turn) => self.handle_beside_event(place, BesideEvent::Turn),
            None => {}
        }
        self.begin_apply(place);
        Ok(())
    }

    /// Applies at most one batch, and returns the rest to the queue.
    fn apply_some(
        &mut self,
        place: Place,
        mut entries: Vec<(Entry, Option<OperationId>)>,
    ) -> Verdict {
        let is_slow = self.slow_member == Some(place);
        let batch_max = if is_slow { 1 } else { self.options.host.apply_batch_max };
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        if entries.len() > batch_max {
            let rest = entries.split_off(batch_max);
            life.applies.push_front(ApplyItem::Entries(rest));
        }
        let first = entries.first().map(|(entry, _)| entry);
        let last = entries.last().map(|(entry, _)| entry);
        self.note(format_args!("{} applies {}", self.id_of(place), Run::new(first, last)));
        let last = last.map(|entry| entry.id.index);
        for (entry, waiting) in entries {
            if self.members[place].life.is_some() {
                self.apply(place, &entry, waiting)?;
            }
        }
        if let Some(last) = last {
            self.push_input(place, Input::Event(Event::Applied(last)));
        }
        self.schedule_beside(place);
        self.schedule_background(place);
        Ok(())
    }

    fn apply(&mut self, place: Place, entry: &Entry, waiting: Option<OperationId>) -> Verdict {
        self.checkers.state_machine_safety.applied(place, entry)?;
        self.counters.count(Counter::Applied);
        self.tell_time(place);
        let (member, index) = (self.id_of(place), entry.id.index);
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        life.applied = index;
        let response = match life.machine.apply(entry) {
            Ok(response) => response,
            Err(error) => return self.fail_apply(place, &error),
        };
        let machine = life.machine.machine();
        self.checkers.digests.applied(member, index, machine.digest())?;
        check_invariant(&self.workload, machine, member, index)?;
        if let Some((operation, response)) = waiting.zip(response) {
            self.checkers.freshness.answered(index);
            self.finish(operation, Outcome::Ok(response), None);
        }
        Ok(())
    }

    /// Restarts a member whose entry needs a damaged record. The start rebuilds the state.
    fn fail_apply(&mut self, place: Place, error: &MachineError<W>) -> Verdict {
        if !self.is_covered(place, error) {
            return Err(stopped(place, "apply an entry", error));
        }
        self.note(format_args!("{} restarts: {error}", self.id_of(place)));
        self.counters.count(Counter::AppliesFailed);
        self.members[place].wounds.failed_apply = true;
        self.restart(place, Death::Kill);
        Ok(())
    }

    // ---- Reads

    /// Answers a read from the current state, or begins to read it in slices.
    pub(crate) fn serve(&mut self, place: Place, operation: OperationId) {
        let Some(life) = &mut self.members[place].life else { return };
        let record = self.history.record(operation);
        let (requested, applied) = (&record.operation, life.applied);
        if record.kind == RecordKind::StaleRead {
            self.checkers.freshness.read(place, applied, life.readiness);
        } else {
            self.checkers.freshness.answered(applied);
        }
        if let Some(reading) = self.workload.begin_read(life.machine.machine_mut(), requested) {
            life.readings.insert(operation, (Some(applied), reading));
            return self.continue_read(place, operation);
        }
        let response = self.workload.read(life.machine.machine(), requested);
        self.finish(operation, Outcome::Ok(response), Some(applied));
    }

    /// Continues, restarts or fails the reads in slices after a snapshot replaced the state.
    pub(crate) fn continue_reads_after_install(&mut self, place: Place) {
        let Some(life) = &mut self.members[place].life else { return };
        let mut failed = Vec::new();
        for (operation, (applied, reading)) in &mut life.readings {
            match reading.state_replaced() {
                AfterInstall::Fails => failed.push(*operation),
                AfterInstall::BeginsAnew => *applied = None,
                AfterInstall::GoesOn => {}
            }
        }
        life.readings.retain(|operation, _| !failed.contains(operation));
        for operation in failed {
            self.finish(operation, Outcome::Failed, None);
        }
    }

    /// Does a slice of a read.
    pub(crate) fn continue_read(&mut self, place: Place, operation: OperationId) {
        let delay_ms = self.host_rng.between(0, self.options.host.read_slice_ms_max);
        let given_up = self.history.record(operation).ended.is_some();
        let Some(life) = &mut self.members[place].life else { return };
        let Some((applied, mut reading)) = life.readings.remove(&operation) else { return };
        let applied = applied.unwrap_or(life.applied);
        let response = if given_up { None } else { reading.go_on(life.machine.machine_mut()) };
        let failure = reading.take_failure();
        if response.is_none() && failure.is_none() && !given_up {
            life.readings.insert(operation, (Some(applied), reading));
            return self.schedule_task(place, delay_ms, Task::Read(operation));
        }
        // The read may have delayed background work.
        drop(reading);
        life.machine.disturb();
        if let Some(response) = response {
            let overtaken = life.applied > applied;
            self.counters.add(Counter::ReadsBesideApplying, u64::from(overtaken));
            self.finish(operation, Outcome::Ok(response), Some(applied));
        }
        if let Some(error) = failure {
            if !self.is_covered(place, &error) {
                self.failed_read.get_or_insert(stopped(place, "read", &error));
            }
            self.counters.count(Counter::ReadsMetDamage);
            self.finish(operation, Outcome::Failed, None);
        }
        self.schedule_background(place);
    }
}
