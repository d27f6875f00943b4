//! Turns the actions of each replica into the node's messages and jobs.
//!
//! Most actions map to one message or job. Three do not:
//!
//! - A message that only announces a commit is dropped. With many ranges, few entries share a message, so
//!   the announcements would double the messages of a write. Followers learn of the commit with the next
//!   entry or heartbeat. A split, merge or move is still announced at once.
//! - A stored commit index or a compaction waits for the log's next write, or else for the next tick.
//! - A snapshot is only offered. The follower [fetches it](super::snapshot_receiver).
//!
//! The status of a replica is reported before its actions take effect. Other threads
//! [confirm a leadership](crate::RangeStatus::is_confirmed) from that status, so it must show a new term
//! before the replica's vote in that term leaves the node.

use std::mem;

use quorate_raft::{
    DropReason, Entry, Envelope, GroupId, LogIndex, ProgressState, ProposalOutcome,
};
use quorate_range_placement::RangeId;
use quorate_replica::{Event, StopCause};
use quorate_wal::shared::GroupWrite;

use super::group::{Action, Group};
use super::{Host, node_of};
use crate::error::HostError;
use crate::message::Message;
use crate::request::Refusal;
use crate::workers::{ApplyJob, LogJob};

impl Host {
    pub(super) fn step_touched(&mut self) -> Result<(), HostError> {
        while let Some(group) = self.groups.next_touched() {
            let range = group.descriptor.id;
            group.submit_batch(&mut self.outputs.refusals);
            if let Some(doubts) = &mut self.doubts {
                doubts.suspend_if_split_is_lost(group);
                group.submit_batch(&mut self.outputs.refusals);
            }
            group.drop_damaged_entries(self.now);
            let mut actions = group.raft.take_actions();
            let repairs = group.raft.take_repair_actions();
            let commit = group.node().commit_index();
            let applied = group.node().applied_index();
            // Raft has the proposed split or merge now, so it ends with the log at the latest.
            let last = || group.node().status().last.index;
            let reshaping = group.reshaping_until.map(|index| index.min(last()));
            group.reshaping_until = reshaping.filter(|index| applied < *index);
            // Before the actions, so that a deposed leader passes no barrier.
            group.report_status(&mut self.outputs.notices);
            // Announce a commit only if it changes the range. For example, a new half cannot elect a
            // leader before the followers have split.
            if mem::replace(&mut group.commit_seen, commit) < commit
                && group.reshaping_until.is_none()
                && group.node().configuration().version == group.descriptor.configuration
            {
                actions.retain(|action| !group.only_announces_commit(action));
            }
            self.groups.set_timer(range);
            actions.into_iter().try_for_each(|action| self.carry_out(range, action))?;
            repairs.into_iter().try_for_each(|action| self.carry_out_repair(range, action))?;
            self.review_doubt(range);
            self.review_fork(range);
            self.watch_system(range);
            self.rest_if_idle(range);
        }
        Ok(())
    }

    fn carry_out(&mut self, range: RangeId, action: Action) -> Result<(), HostError> {
        let group = GroupId(range.0);
        match action {
            Action::Send(envelope) if self.duty.withholds(&envelope.message) => {}
            Action::Send(envelope) => {
                let to = node_of(envelope.to);
                if envelope.message == quorate_raft::Message::TimeoutNow {
                    self.groups.running(range).successor = Some(to);
                }
                self.send(to, Message::Raft(envelope));
            }
            Action::Persist { persist, commit } => {
                self.stats.backlog_bytes +=
                    persist.entries.iter().map(Entry::size_bytes).sum::<usize>();
                self.keep_replaced(range, &persist);
                self.log_job(LogJob::Write(GroupWrite::Persist { group, persist }));
                self.write_commit(range, commit);
            }
            Action::NoteCommit(commit) => self.write_commit(range, commit),
            Action::CompactLog(base) => self.write_later(GroupWrite::Compact { group, base }),
            Action::Load(load) => self.loads.push_back((range, load)),
            Action::Apply(entries) => {
                let bytes = entries.iter().map(|(entry, _)| entry.size_bytes()).sum();
                let job = ApplyJob::Entries { range, entries: entries.into(), bytes };
                match &mut self.groups.running(range).after_installation {
                    Some(waiting) => waiting.push(job),
                    None => self.queue_apply(job),
                }
            }
            Action::Install { state, .. } => {
                let earlier = self.groups.running(range).after_installation.replace(Vec::new());
                assert!(earlier.is_none(), "range {range} installs two snapshots at once");
                self.begin_installation(state);
            }
            Action::Discard { .. } => self.end_receiving(),
            Action::SendSnapshot(to) => {
                // The follower fetches it when it has time. Until then the offer repeats.
                let at_least = self.groups.running(range).node().status().compacted.index;
                self.send(node_of(to), Message::OfferSnapshot { range, at_least });
                self.groups.event(range, Event::SnapshotSent { to, delivered: false });
            }
            Action::EndProposal { end, waiting } => {
                if let Some(proposers) = waiting {
                    self.outputs.refusals.extend(proposers.refusals(refusal(end.outcome)));
                }
            }
            Action::ServeReads { waiting, .. } => {
                self.groups.running(range).barriers.end_reads(&waiting, Ok(()));
            }
            Action::FailReads { waiting, .. } => {
                self.groups.running(range).barriers.end_reads(&waiting, Err(Refusal::Busy));
            }
            Action::ChangeRole { .. } | Action::Configure(_) => {}
            Action::Stop(StopCause::Fault(fault)) => return Err(HostError::Fault { range, fault }),
            // The applier removes the replica when it reaches that configuration.
            Action::Leave | Action::Stop(_) => {}
            Action::Flush(_) => unreachable!("the node plans the flushes"),
        }
        Ok(())
    }

    pub(super) fn write_commit(&mut self, range: RangeId, index: LogIndex) {
        let written = &mut self.groups.running(range).commit_written;
        if index > *written {
            *written = index;
            self.write_later(GroupWrite::Commit { group: GroupId(range.0), index });
        }
    }
}

impl Group {
    fn only_announces_commit(&self, action: &Action) -> bool {
        let Action::Send(Envelope { to, message, .. }) = action else { return false };
        matches!(message, quorate_raft::Message::AppendRequest { entries, .. } if entries.is_empty())
            && self.node().progress().any(|peer| {
                // For a follower that lags, the message also reveals lost entries.
                let is_close = peer.matched.0 + LAG_ENTRIES_MAX >= self.commit_seen.0;
                peer.id == *to && peer.state == ProgressState::Replicate && is_close
            })
    }
}

/// Entries that may be on their way to a follower that keeps up.
const LAG_ENTRIES_MAX: u64 = 16;

fn refusal(outcome: ProposalOutcome) -> Refusal {
    match outcome {
        ProposalOutcome::Dropped(
            DropReason::Overload | DropReason::Transfer | DropReason::Change(_),
        ) => Refusal::Busy,
        ProposalOutcome::Dropped(_) | ProposalOutcome::Superseded => Refusal::Moved,
        ProposalOutcome::Unknown | ProposalOutcome::Committed(_) => Refusal::Unknown,
    }
}
