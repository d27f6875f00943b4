//! Carries out the actions of a member's [repair](quorate_replica::repair), as the server does.
//! Questions and answers are delayed and lost like all other messages, and end with the life of
//! either member.

mod fetching;
mod mending;
mod questions;
pub(crate) mod state;
pub(crate) mod task;

use std::sync::atomic::Ordering;

use quorate_replica::repair::{RepairAction, RepairEvent, RepairStatus, Report};

use self::state::{MenderCall, Repairing};
use self::task::RepairTask;
use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::{Input, Life};
use crate::schedule::{Place, Task};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::violation::{Checker, Violation};
use crate::workload::{MachineError, Workload};

impl<W: Workload> Life<W> {
    /// Whether the member knows of no damage, and has no repair to finish.
    pub(crate) fn is_repaired(&self) -> bool {
        let Repairing { log_actions, call, fetching, .. } = &self.repair;
        self.host.repair_status() == RepairStatus::default()
            && log_actions.is_empty()
            && call.is_none()
            && fetching.is_none()
            && !self.inbox.iter().any(|input| matches!(input, Input::Repair(_)))
    }
}

impl<W: Workload> Simulation<W> {
    pub(crate) fn execute_repair_action(&mut self, place: Place, action: RepairAction) -> Verdict {
        if self.members[place].life.is_none() {
            return Ok(());
        }
        let id = self.id_of(place);
        match action {
            RepairAction::Ask { peer, round, question } => {
                self.send_question(place, peer, round, question);
            }
            RepairAction::KeepRemains { kept, owed } => {
                self.note(format_args!("{id} drops its entries after {kept} up to {owed}"));
                self.counters.count(Counter::DebtsForgiven);
                self.members[place].life.iter_mut().for_each(|life| life.repair.owed = None);
                self.queue_log_action(place, action);
            }
            RepairAction::MendEntry(_) | RepairAction::RemoveRemains | RepairAction::Load(_) => {
                self.queue_log_action(place, action);
            }
            RepairAction::MendState { loan } => self.begin_mending(place, MenderCall { loan }),
            RepairAction::FetchState { peer, at_least } => self.begin_fetch(place, peer, at_least),
            RepairAction::Restart(entry) => {
                self.note(format_args!("{id} restarts, because it has lost {entry}"));
                self.counters.count(Counter::HolesOwed);
                self.restart(place, Death::Kill);
            }
            RepairAction::Report(report) => return self.take_report(place, &report),
            other => unreachable!("the simulator does not know {other:?}"),
        }
        Ok(())
    }

    fn take_report(&mut self, place: Place, report: &Report) -> Verdict {
        let id = self.id_of(place);
        self.note(format_args!("{id} reports {report:?}"));
        let Some(life) = &self.members[place].life else { return Ok(()) };
        let node = life.replica().node();
        let counter = match report {
            Report::LogRestored => match life.repair.owed {
                None => return Ok(()),
                Some(owed) if node.term_at(owed.index) != Some(owed.term) => {
                    Counter::DebtsOvertaken
                }
                Some(_) if node.leader().is_none() => Counter::DebtsPaidWithoutLeader,
                Some(_) => Counter::DebtsPaid,
            },
            Report::WaitsFor { .. } => Counter::DebtsWaited,
            Report::EntryMended(_) => Counter::HolesMended,
            Report::EntriesCovered(_) => Counter::HolesCovered,
            Report::Trusted => {
                self.members[place].wounds.is_doubtful = false;
                return Ok(());
            }
            Report::CommittedEntryLost(_) if self.members[place].wounds.in_last_write => {
                Counter::LastWritesKept
            }
            Report::CommittedEntryLost(index) => {
                let evidence = format!("{id} finds no copy of the committed entry {index}");
                return Err(Violation::new(Checker::Recovery, evidence));
            }
            _ => return Ok(()),
        };
        self.counters.count(counter);
        Ok(())
    }

    pub(crate) fn perform_repair(&mut self, place: Place, task: RepairTask) -> Verdict {
        match task {
            RepairTask::Asked { by, question } => self.answer_question(place, by, &question),
            RepairTask::Answered { peer, round, answer } => {
                self.tell_repair(place, RepairEvent::Answered { peer, round, answer });
                Ok(())
            }
            RepairTask::ChangeLog => self.change_log(place),
            RepairTask::Mend => self.call_mender(place),
            RepairTask::Fetch => self.continue_fetch(place),
        }
    }

    fn schedule_repair(&mut self, place: Place, delay_ms: u64, task: RepairTask) {
        self.schedule_task(place, delay_ms, Task::Repair(task));
    }

    fn tell_repair(&mut self, place: Place, event: RepairEvent) {
        self.push_input(place, Input::Repair(event));
    }

    /// Reports damage that a member has found, which must have been injected.
    pub(crate) fn report_damage(&mut self, place: Place, event: RepairEvent) -> Verdict {
        let id = self.id_of(place);
        self.note(format_args!("{id} finds {event:?}"));
        Checker::Fault.require(self.members[place].wounds.had_any, || {
            format!("{id} finds damage on an intact disk: {event:?}")
        })?;
        self.tell_repair(place, event);
        Ok(())
    }

    /// Reports the damage that any use of a state machine has met.
    pub(crate) fn hear_alarms(&mut self) -> Verdict {
        for place in 0..self.members.len() {
            let life = self.members[place].life.as_ref();
            if life.is_some_and(|life| life.repair.alarm.load(Ordering::Relaxed)) {
                life.iter().for_each(|life| life.repair.alarm.store(false, Ordering::Relaxed));
                self.report_damage(place, RepairEvent::StateDamaged)?;
            }
        }
        Ok(())
    }

    /// Whether the member's mender takes care of the cause of this error.
    pub(crate) fn is_covered(&self, place: Place, error: &MachineError<W>) -> bool {
        let member = &self.members[place];
        let mender = member.life.as_ref().and_then(|life| life.repair.mender.as_ref());
        member.wounds.had_any && mender.is_some_and(|mender| mender.covers(error))
    }
}
