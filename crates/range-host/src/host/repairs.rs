//! Carries out the repairs of damaged or lost entries, which `quorate_replica::repair` plans.
//!
//! The log is shared, but each range repairs its own entries from its own peers, with the state machine
//! that the store's members use. A read or the periodic scrub finds the damage. If no copy arrives in time,
//! the log drops the damaged entries that are flushed, since the engine has their effects.

use std::ops::RangeInclusive;

use quorate_raft::{GroupId, LogIndex, Millis};
use quorate_range_placement::{FormatLevel, NodeNumber, RangeId};
use quorate_replica::Event;
use quorate_replica::repair::{Answer, Question, RepairAction, RepairEvent, Report, Round};
use quorate_wal::shared::GroupWrite;

use super::group::Group;
use super::{Host, node_of};
use crate::error::HostError;
use crate::message::{LogDescription, Message};
use crate::request::News;
use crate::workers::{FileJob, LogJob};

/// Milliseconds that damaged entries wait for copies, before the log drops the flushed ones.
const COPY_WAIT_MS: u64 = 2000;

/// Unreadable entries of a replica.
#[derive(Clone, Copy)]
pub(super) struct Damage {
    through: LogIndex,
    since: Millis,
}

impl Group {
    pub(super) fn drop_damaged_entries(&mut self, now: Millis) {
        let Some(Damage { through, since }) = self.damage else { return };
        if now.since(since) >= COPY_WAIT_MS {
            self.raft.event(Event::Compact(through.min(self.flushed)));
        }
        if self.node().status().compacted.index >= through {
            self.damage = None;
        }
    }
}

impl Host {
    pub(super) fn carry_out_repair(
        &mut self,
        range: RangeId,
        action: RepairAction,
    ) -> Result<(), HostError> {
        match action {
            RepairAction::Ask { peer, round, question: Question::Log { from, to } } => {
                if self.is_doubted(range) {
                    self.groups.running(range).asked_in_doubt.insert(peer);
                }
                if self.is_waived(range, peer) && self.groups.running(range).node().is_doubtful() {
                    let answer = Answer::Unsupported;
                    self.repair_event(range, RepairEvent::Answered { peer, round, answer });
                } else if self.groups.is_reachable(node_of(peer)) {
                    self.send(node_of(peer), Message::AskLog { range, round: round.0, from, to });
                } else {
                    self.repair_event(
                        range,
                        RepairEvent::Answered { peer, round, answer: Answer::None },
                    );
                }
            }
            RepairAction::MendEntry(entry) => self.file_job(FileJob::Mend(range, entry)),
            RepairAction::Load(load) => self.loads.push_back((range, load)),
            RepairAction::KeepRemains { kept, owed } => {
                self.log_job(LogJob::KeepRemains { range, kept, owed });
            }
            RepairAction::RemoveRemains => {
                self.write_later(GroupWrite::Settle { group: GroupId(range.0) });
            }
            RepairAction::FetchState { peer, at_least } => {
                self.receiver.want_for_repair(range, node_of(peer), at_least);
            }
            RepairAction::MendState { .. } => self.review_fence(range),
            // It comes when the installation begins. The host reports its end.
            RepairAction::Report(Report::StateMended) => {}
            // The node reports the end of its doubt once, and not for each range.
            RepairAction::Report(Report::Trusted | Report::LogRestored)
                if self.is_doubted(range) => {}
            RepairAction::Restart(entry) => return Err(HostError::EntryLost { range, entry }),
            RepairAction::Report(report) => self.report(News::Repair { range, report }),
            other => unreachable!("a range borrows no parts of a state: {other:?}"),
        }
        Ok(())
    }

    pub(super) fn repair_event(&mut self, range: RangeId, event: RepairEvent) {
        let through = match event {
            RepairEvent::EntryDamaged { entry, load } => {
                self.loads_running -= usize::from(load.is_some());
                Some(entry.index)
            }
            RepairEvent::EntriesUnusable { through } => Some(through),
            _ => None,
        };
        let Some(group) = self.groups.wake(range) else { return };
        if let Some(through) = through {
            let damage = group.damage.get_or_insert(Damage { through, since: self.now });
            damage.through = damage.through.max(through);
        }
        group.raft.repair_event(event);
        // The write buffer may now have the only intact copy of those writes.
        if through.is_some_and(|through| group.flushed < through.min(group.node().handed_out())) {
            self.flush_soon();
        }
    }

    /// Answers a peer's repair with a description of the log, and the copies that it has.
    pub(super) fn lend_entries(
        &mut self,
        to: NodeNumber,
        range: RangeId,
        round: u64,
        asked: RangeInclusive<LogIndex>,
    ) {
        let Some(group) = self.groups.wake(range) else {
            // The repair may need every voter's answer, and its replica may not campaign.
            return self.receiver.want(range, to, LogIndex(0));
        };
        let (from, through) = asked.into_inner();
        let mut log = Box::new(LogDescription::new(group.raft.describe_log(from, through)));
        log.damaged = log.damaged.filter(|_| self.level >= FormatLevel::FOUR);
        let status = group.node().status();
        // Only the part that this log has on disk can be copied.
        let from = from.max(status.compacted.index.next());
        let through = through.min(status.durable);
        if from <= through {
            self.file_job(FileJob::Lend { to, range, round, log, from, through });
        } else {
            self.send(to, Message::answer_log(range, round, log));
        }
    }

    pub(super) fn take_copies(
        &mut self,
        from: NodeNumber,
        range: RangeId,
        round: u64,
        log: LogDescription,
    ) {
        let Some((group, answer)) = self.groups.get(range).zip(log.into_answer()) else { return };
        let peers = group.asked_on(from);
        self.hear_configuration(range, answer.configuration.version);
        for peer in peers {
            let round = Round(round);
            let answer = Answer::Log(Box::new(answer.clone()));
            self.repair_event(range, RepairEvent::Answered { peer, round, answer });
        }
    }
}
