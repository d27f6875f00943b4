//! Does the work of a repair on the member's own disk, and looks for damage there.

use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_raft::Term;
use quorate_replica::repair::{Mending, RepairAction, RepairEvent};

use super::state::{CallsInSecond, MenderCall, Repairing};
use super::task::RepairTask;
use crate::Rng;
use crate::checkers::Verdict;
use crate::counters::{Counter, Counters};
use crate::member::Input;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::storage::{broken, do_half};
use crate::store::stopped;
use crate::violation::Checker;
use crate::workload::Workload;

/// The longest slice of a mender's work, in milliseconds. A rebuild has many.
const SLICE_MS_MAX: u64 = 50;

/// More calls of a mender would be a busy loop, because simulated stores are small.
const CALLS_PER_SECOND_MAX: u32 = 300;

impl<W: Workload> Repairing<W> {
    /// Does the work that a crash is about to interrupt.
    pub(crate) fn interrupt(&mut self, rng: &mut Rng, disk: &MemoryDisk, counters: &mut Counters) {
        if let (Some(MenderCall { loan }), Some(mender)) = (self.call.take(), &self.mender) {
            counters.count(Counter::CrashesInMending);
            do_half(rng, disk, || drop(mender.work(loan.as_deref())));
        }
        if let Some(fetching) = &mut self.fetching {
            counters.count(Counter::CrashesInFetches);
            do_half(rng, disk, || fetching.write_interrupted());
        }
    }
}

impl<W: Workload> Simulation<W> {
    pub(super) fn queue_log_action(&mut self, place: Place, action: RepairAction) {
        let Some(life) = &mut self.members[place].life else { return };
        life.repair.log_actions.push_back(action);
        let delay_ms = self.damage_rng.between(0, self.options.host.write_ms_max);
        self.schedule_repair(place, delay_ms, RepairTask::ChangeLog);
    }

    pub(super) fn change_log(&mut self, place: Place) -> Verdict {
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return Ok(()) };
        let reader = life.wal.reader();
        let done = match life.repair.log_actions.pop_front() {
            Some(RepairAction::MendEntry(entry)) => {
                let event = match reader.mend(&entry) {
                    Ok(true) => RepairEvent::EntryMended(entry.id),
                    Ok(false) | Err(_) => RepairEvent::EntriesUnusable { through: entry.id.index },
                };
                self.tell_repair(place, event);
                return Ok(());
            }
            Some(RepairAction::Load(load)) => return self.finish_load(place, load),
            Some(RepairAction::KeepRemains { owed, .. }) => reader.keep_remains(owed).map(drop),
            Some(RepairAction::RemoveRemains) => reader.remove_remains(),
            other => unreachable!("{other:?} is no action on the log"),
        };
        match done {
            Err(error) if !member.disk_full => Err(broken(place, "change its remains", &error)),
            _ => Ok(()),
        }
    }

    pub(super) fn begin_mending(&mut self, place: Place, call: MenderCall) {
        let Some(life) = &mut self.members[place].life else { return };
        let earlier = life.repair.call.replace(call);
        assert!(earlier.is_none(), "one call of the mender runs at a time");
        let delay_ms_max = if self.healed { 1 } else { self.options.host.store_ms_max };
        // Time must pass, or a mender that never ends would hang the run.
        let delay_ms = self.damage_rng.between(1, delay_ms_max.clamp(1, SLICE_MS_MAX));
        self.schedule_repair(place, delay_ms, RepairTask::Mend);
    }

    pub(super) fn call_mender(&mut self, place: Place) -> Verdict {
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return Ok(()) };
        let MenderCall { loan } = life.repair.call.take().expect("it was scheduled");
        let mender = Arc::clone(life.repair.mender.as_ref().expect("only a mender reports damage"));
        let (second, calls) = (self.schedule.now_ms() / 1000, &mut life.repair.calls);
        *calls = CallsInSecond {
            second,
            count: if calls.second == second { calls.count + 1 } else { 1 },
        };
        Checker::Liveness.require(calls.count <= CALLS_PER_SECOND_MAX, || {
            format!("the mender of {} is called without a pause", member.id)
        })?;
        let was_damaged = mender.damage().is_some();
        let mending = match mender.work(loan.as_deref()) {
            Ok(mending) => mending,
            Err(_) if member.disk_full => Mending::Failed,
            Err(error) => return Err(stopped(place, "mend its store", &error)),
        };
        life.machine.disturb();
        if was_damaged && mender.damage().is_none() {
            self.counters.count(Counter::DisksRepaired);
            self.counters.count(match mender.lacks_state() {
                true => Counter::UnloadedStatesRebuilt,
                false => Counter::StatesRebuilt,
            });
        }
        self.note(format_args!("{} mends its store: {mending:?}", self.id_of(place)));
        if mending == Mending::Done {
            let rebuilt = mender.take_state();
            let rebuilt =
                rebuilt.map_err(|error| stopped(place, "use its rebuilt state", &error))?;
            if let Some((meta, state)) = rebuilt {
                self.push_input(place, Input::Adopt { term: Term(0), meta, state });
            }
        }
        self.tell_repair(place, RepairEvent::StateWorked(mending));
        self.schedule_background(place);
        Ok(())
    }

    /// Reads the member's whole log and store, and reports their damage.
    pub(crate) fn scrub(&mut self, place: Place) -> Verdict {
        let Some(life) = &self.members[place].life else { return Ok(()) };
        let (reader, scrubbed) = (life.wal.reader(), self.workload.scrub(life.machine.machine()));
        match scrubbed {
            Err(error) if !self.is_covered(place, &error) => {
                return Err(stopped(place, "scrub its store", &error));
            }
            _ => self.hear_alarms()?,
        }
        for segment in reader.segments() {
            let found = match reader.inspect(segment) {
                Ok(found) => found,
                Err(_) if self.members[place].disk_full => continue,
                Err(error) => return Err(broken(place, "inspect its log", &error)),
            };
            for entry in found.damaged {
                self.report_damage(place, RepairEvent::EntryDamaged { entry, load: None })?;
            }
            if let Some(through) = found.unusable_through {
                self.report_damage(place, RepairEvent::EntriesUnusable { through })?;
            }
        }
        Ok(())
    }
}
