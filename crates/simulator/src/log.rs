//! Simulates the thread that works on a member's log. Writes and truncations happen in order, and
//! each takes time. Loads happen at the same time.

use quorate_raft::{Load, LogIndex, Persist, SnapshotMeta};
use quorate_replica::Event;
use quorate_replica::repair::RepairEvent;
use quorate_wal::{Wal, WalError};

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::{Input, LogWork};
use crate::schedule::{Place, Task};
use crate::simulation::Simulation;
use crate::storage::broken;
use crate::trace::Run;
use crate::workload::Workload;

impl<W: Workload> Simulation<W> {
    /// Queues a write, with the commit index that the member knew when it requested the write.
    pub(crate) fn queue_write(
        &mut self,
        place: Place,
        persist: Persist,
        commit: LogIndex,
    ) -> Verdict {
        self.watch_write(place, &persist)?;
        let (id, write) = (self.id_of(place), persist.write.0);
        let entries = Run::new(persist.entries.first(), persist.entries.last());
        self.note(format_args!("{id} writes #{write} {:?} {entries}", persist.hard_state));
        if let Some(snapshot) = &persist.snapshot {
            self.note(format_args!("{id} writes #{write} with the snapshot {}", snapshot.last));
        }
        self.queue_log_work(place, LogWork::Write(persist, commit));
        Ok(())
    }

    pub(crate) fn queue_compaction(&mut self, place: Place, snapshot: SnapshotMeta) -> Verdict {
        self.checkers.compaction_asked(place, &snapshot)?;
        self.note(format_args!("{} cuts its log at {}", self.id_of(place), snapshot.last));
        self.counters.count(Counter::LogCompactions);
        self.queue_log_work(place, LogWork::Compact(snapshot));
        Ok(())
    }

    pub(crate) fn queue_log_work(&mut self, place: Place, work: LogWork) {
        if let Some(life) = &mut self.members[place].life {
            life.writes.push_back(work);
        }
        self.begin_write(place);
    }

    fn begin_write(&mut self, place: Place) {
        let host = &self.options.host;
        let mut delay_ms = self.host_rng.between(0, host.write_ms_max);
        let batch_max = self.host_rng.between(1, host.write_batch_max as u64);
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return };
        if life.writing > 0 || life.writes.is_empty() {
            return;
        }
        if let Some(stall_ms) = member.faults.stall_write_ms.take() {
            self.counters.count(Counter::WritesStalled);
            delay_ms = stall_ms;
        }
        // Only writes are batched.
        let batch_max = usize::try_from(batch_max).unwrap_or(usize::MAX);
        let is_write = |work: &&LogWork| matches!(work, LogWork::Write(..));
        let writes = life.writes.iter().take(batch_max).take_while(is_write).count();
        life.writing = writes.max(1);
        life.write_number += 1;
        let number = life.write_number;
        self.schedule_task(place, delay_ms, Task::FinishWrite(number));
    }

    /// Executes a batch of work, and fails it if a fault is pending.
    pub(crate) fn finish_write(&mut self, place: Place, number: u64) -> Verdict {
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return Ok(()) };
        if life.writing == 0 || life.write_number != number {
            return Ok(());
        }
        let batch: Vec<LogWork> = life.writes.iter().take(life.writing).cloned().collect();
        let failure = member.faults.fail_write.take();
        if let Some(failure) = failure {
            failure.inject(&member.disk, 0);
        }
        let result = do_log_work(&mut life.wal, &batch);
        // A write that succeeds despite an injected fault had nothing to write.
        let is_write = matches!(batch[..], [LogWork::Write(..), ..]);
        if result.is_ok() && (failure.is_none() || is_write) {
            life.writes.drain(..life.writing);
            life.writing = 0;
            self.checkers.durable(place, &batch);
            if let Some(LogWork::Write(last, _)) = batch.last() {
                self.note(format_args!("{} has #{}", self.id_of(place), last.write.0));
                self.push_input(place, Input::Event(Event::Persisted(last.write)));
            }
            self.begin_write(place);
            return self.prepare_if_idle(place);
        }
        let error = result.err();
        if let Some(error) = error.as_ref().filter(|_| failure.is_none() && !member.disk_full) {
            return Err(broken(place, "write its log", error));
        }
        let injected = failure.is_some();
        self.counters.count(if injected { Counter::WritesFailed } else { Counter::LogsFull });
        self.stop_after_failure(place, error.as_ref().map(|error| error as _));
        Ok(())
    }

    /// Sometimes prepares the next segment while the log is idle, as a host may.
    fn prepare_if_idle(&mut self, place: Place) -> Verdict {
        const PREPARES_PERMILLE: u64 = 50;
        let prepares = self.host_rng.chance(PREPARES_PERMILLE);
        let member = &mut self.members[place];
        let Some(life) = member.life.as_mut().filter(|life| prepares && life.writing == 0) else {
            return Ok(());
        };
        match life.wal.prepare() {
            Err(error) if !member.disk_full => Err(broken(place, "prepare a segment", &error)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Passes loaded entries to the replica, or none if they were truncated meanwhile.
    pub(crate) fn finish_load(&mut self, place: Place, load: Load) -> Verdict {
        let Some(life) = &self.members[place].life else { return Ok(()) };
        let entries = match life.wal.reader().read_intact(load.from, load.to, load.bytes_max) {
            Ok(entries) => entries,
            Err(WalError::OutOfRange { .. }) => {
                self.counters.count(Counter::LoadsInVain);
                Vec::new()
            }
            Err(error) => {
                let entry = error.damaged_entry();
                let entry = entry.ok_or_else(|| broken(place, "load entries", &error))?;
                let load = Some(load);
                return self.report_damage(place, RepairEvent::EntryDamaged { entry, load });
            }
        };
        self.push_input(place, Input::Event(Event::EntriesLoaded { load: load.id, entries }));
        Ok(())
    }
}

/// Executes several writes, or one piece of other work.
pub(crate) fn do_log_work(wal: &mut Wal, batch: &[LogWork]) -> Result<(), WalError> {
    let (mut writes, mut committed) = (Vec::new(), LogIndex(0));
    for work in batch {
        match work {
            LogWork::Write(persist, commit) => {
                writes.push(persist.clone());
                committed = *commit;
            }
            LogWork::Commit(commit) => committed = *commit,
            LogWork::Compact(snapshot) => wal.compact(snapshot)?,
        }
    }
    wal.append_with_commit(&writes, committed)
}
