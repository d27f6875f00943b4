//! Passes each event of a run to the checkers, which have a file each. Checkers observe what
//! members do: messages sent, entries written, disk acknowledgements and applied entries. They
//! receive each event at once, so a violation is reported at the step that broke the promise.

mod common;
mod debts;
mod digests;
mod durable_commit;
mod durable_promises;
mod election_safety;
mod freshness;
mod leader_completeness;
mod linearizability;
mod log_matching;
mod outcomes;
mod recovery;
mod snapshots;
mod stalled_leader;
mod state_machine_safety;
mod store_position;
mod vote_once;

use quorate_raft::{
    Entry, EntryId, Envelope, LogIndex, Node, NodeId, Persist, Recovered, SnapshotMeta, Term,
};

use crate::member::LogWork;
use crate::places::first_id_of;
use crate::places::first_snapshot;
use crate::violation::{Checker, Violation};

use common::position;
pub(crate) use common::{Verdict, fingerprint};
use debts::Debts;
use digests::Digests;
use durable_commit::DurableCommit;
pub(crate) use durable_commit::is_quorum;
use durable_promises::DurablePromises;
use election_safety::ElectionSafety;
use freshness::Freshness;
use leader_completeness::LeaderCompleteness;
pub(crate) use linearizability::check_linearizability;
use log_matching::LogMatching;
use outcomes::Outcomes;
pub(crate) use recovery::Salvaged;
use recovery::{DiskImage, Recovery};
use snapshots::check_snapshot;
use stalled_leader::StalledLeader;
use state_machine_safety::StateMachineSafety;
use store_position::StorePosition;
use vote_once::VoteOnce;

/// The checkers that observe a run as it proceeds.
#[derive(Debug, Default)]
pub(crate) struct Checkers {
    election_safety: ElectionSafety,
    log_matching: LogMatching,
    leader_completeness: LeaderCompleteness,
    durable_commit: DurableCommit,
    durable_promises: DurablePromises,
    debts: Debts,
    vote_once: VoteOnce,
    pub(crate) recovery: Recovery,
    pub(crate) state_machine_safety: StateMachineSafety,
    pub(crate) digests: Digests,
    pub(crate) outcomes: Outcomes,
    pub(crate) freshness: Freshness,
    pub(crate) stalled_leader: StalledLeader,
    pub(crate) store_position: StorePosition,
}

/// Where an installed state comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Leader,
    Repair,
}

/// What a member's disk has acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    log: DiskImage,
    stored: LogIndex,
}

impl Checkers {
    /// Observes `members` members, of which the first `first_members` form the cluster at the
    /// start.
    pub(crate) fn new(members: usize, first_members: usize) -> Self {
        let bases: Vec<_> =
            (0..members).map(|place| first_snapshot(place, first_members)).collect();
        Self {
            recovery: Recovery::new(&bases),
            state_machine_safety: StateMachineSafety::new(members, &bases[0]),
            ..Self::default()
        }
    }

    /// A member sent a message.
    pub(crate) fn sent(&mut self, place: usize, envelope: &Envelope) -> Verdict {
        self.election_safety.sent(envelope)?;
        self.vote_once.sent(envelope)?;
        self.debts.sent(place, envelope, |id| self.durable_commit.contains(id))?;
        self.durable_promises.sent(place, envelope, &self.recovery.images[place])
    }

    /// A member requested a write of entries; `previous` is the term of the entry before them.
    pub(crate) fn appended(&mut self, member: NodeId, previous: Term, write: &Persist) -> Verdict {
        if let Some(snapshot) = &write.snapshot {
            check_snapshot(member, "begins its log with", snapshot, &self.state_machine_safety)?;
        }
        LeaderCompleteness::appended(member, &write.entries, self.durable_commit.committed())?;
        self.log_matching.appended(member, previous, &write.entries)
    }

    /// A member's log acknowledged this work.
    pub(crate) fn durable(&mut self, place: usize, done: &[LogWork]) {
        self.recovery.acknowledged(place, done, self.state_machine_safety.entries());
        self.debts.reached(place, self.recovery.images[place].last_id());
        for work in done {
            if let LogWork::Write(Persist { snapshot: Some(snapshot), .. }, _) = work {
                self.store_position.reached(place, snapshot.last.index);
            }
            if let LogWork::Write(_, commit) | LogWork::Commit(commit) = work {
                self.freshness.remembered(place, *commit);
            }
        }
    }

    /// A member lost its disk. The new one has an empty log that begins after `base`. The member's
    /// promises about entries no longer hold, but its votes for others do.
    pub(crate) fn disk_lost(&mut self, place: usize, base: &SnapshotMeta) {
        self.recovery.disk_lost(place, base);
        self.vote_once.forget_candidate(first_id_of(place));
        self.durable_promises.disk_lost(place);
        self.debts.disk_lost(place);
        self.freshness.disk_lost(place);
        self.store_position.disk_lost(place);
    }

    /// Whether this member's disk holds every entry that was ever committed.
    pub(crate) fn has_all_committed(&self, place: usize) -> bool {
        let disk = &self.recovery.images[place];
        let committed = self.durable_commit.committed();
        (1..).zip(committed).all(|(index, entry)| disk.term(index) == Some(entry.term))
    }

    /// One member continues alone, by force, with its log up to `last`. The recovered group may use
    /// the terms of the abandoned one again, with other entries, votes and leaders.
    pub(crate) fn recovered_by_force(&mut self, last: LogIndex) {
        self.election_safety = ElectionSafety::default();
        self.vote_once = VoteOnce::default();
        self.log_matching.forget_after(last);
        self.recovery.forget_lost_disks();
    }

    /// A new member takes this place, with an empty log that begins after `base`.
    pub(crate) fn member_replaced(&mut self, place: usize, base: &SnapshotMeta) {
        self.disk_lost(place, base);
        self.recovery.forget_lost_disks();
        self.vote_once.forget(first_id_of(place));
    }

    /// A member restarted. Returns how many of the interrupted writes had reached the disk.
    pub(crate) fn recovered(
        &mut self,
        place: usize,
        found: &Recovered,
        entries: &[Entry],
        interrupted: &[LogWork],
    ) -> Result<usize, Violation> {
        let applied = self.state_machine_safety.entries();
        let survivors = self.recovery.recovered(place, found, entries, interrupted, applied)?;
        // An unacknowledged record of a snapshot may have survived.
        self.store_position.reached(place, found.snapshot.last.index);
        Ok(survivors)
    }

    /// A member restarted with a log that may have lost entries.
    pub(crate) fn salvaged(
        &mut self,
        place: usize,
        found: &Salvaged<'_>,
        interrupted: &[LogWork],
    ) -> Verdict {
        let base = &found.recovered.snapshot;
        if base.last.index > LogIndex(0) {
            self.check_snapshot(place, "begins its log with", base)?;
        }
        let applied = self.state_machine_safety.entries();
        let was_written = |entry: &Entry| self.log_matching.knows(entry);
        let lost = self.recovery.salvaged(place, found, interrupted, applied, was_written)?;
        self.debts.lost(place, lost.into_iter());
        self.debts.reached(place, found.recovered.last_id());
        self.store_position.reached(place, base.last.index);
        if found.is_damaged {
            // The damage may hide the commit index.
            self.freshness.disk_lost(place);
        }
        Ok(())
    }

    /// A member started with a log from a backup. It must vote as if it had all its earlier entries.
    pub(crate) fn restored(
        &mut self,
        place: usize,
        found: &Recovered,
        entries: &[Entry],
    ) -> Verdict {
        let base = &found.snapshot;
        if base.last.index > LogIndex(0) {
            self.check_snapshot(place, "begins its log with", base)?;
        }
        Checker::Recovery
            .require(entries.iter().all(|entry| self.log_matching.knows(entry)), || {
                format!("{} has restored an entry that no member has written", first_id_of(place))
            })?;
        let lost = self.recovery.images[place].ids_after(LogIndex(0)).collect::<Vec<_>>();
        self.disk_lost(place, base);
        self.recovery.images[place] =
            DiskImage::of(found, entries, self.state_machine_safety.entries());
        self.debts.lost(place, lost.into_iter());
        self.debts.reached(place, found.last_id());
        Ok(())
    }

    /// A member owes nothing after this entry any more, because no member has a copy.
    pub(crate) fn forgiven(&mut self, place: usize, kept: EntryId) -> Verdict {
        self.durable_promises.disk_lost(place);
        self.debts.accepts(place, kept, |id| self.durable_commit.contains(id))
    }

    pub(crate) fn written(&self, place: usize) -> Written {
        let log = self.recovery.images[place].clone();
        Written { log, stored: self.store_position.durable(place) }
    }

    /// A member that has promised nothing since returns to an earlier copy of its disk.
    pub(crate) fn return_to(&mut self, place: usize, Written { log, stored }: Written) {
        self.recovery.images[place] = log;
        self.store_position.disk_lost(place);
        self.store_position.reached(place, stored);
    }

    // ---- The store

    /// A member begins to flush the state after `at`.
    pub(crate) fn flush_asked(&self, place: usize, at: &SnapshotMeta) -> Verdict {
        self.check_snapshot(place, "flushes", at)?;
        let applied = self.state_machine_safety.applied[place];
        StorePosition::asked(place, at.last.index, applied, &self.recovery.images[place])
    }

    /// A member truncates the beginning of its log.
    pub(crate) fn compaction_asked(&self, place: usize, at: &SnapshotMeta) -> Verdict {
        self.check_snapshot(place, "truncates its log at", at)?;
        self.store_position.compaction_asked(place, at.last.index)
    }

    /// A member's state machine installed a state.
    pub(crate) fn installed(
        &mut self,
        place: usize,
        at: &SnapshotMeta,
        digest: u64,
        origin: Origin,
    ) -> Verdict {
        let is_adopted = origin == Origin::Repair;
        self.check_snapshot(place, "installs", at)?;
        if is_adopted && self.recovery.images[place].term(at.last.index.0) == Some(at.last.term) {
            // The log stays, and a start finds the state because the log has its last entry.
            self.store_position.reached(place, at.last.index);
            self.state_machine_safety.adopted(place, at.last)?;
        } else {
            self.store_position.installed(place, at.last.index, &self.recovery.images[place])?;
            self.state_machine_safety.installed(place, at.last)?;
        }
        self.digests.found(first_id_of(place), at.last.index, digest)
    }

    /// A member sends or receives a snapshot with this description.
    pub(crate) fn snapshot_named(&self, place: usize, at: &SnapshotMeta) -> Verdict {
        self.check_snapshot(place, "has a snapshot of", at)
    }

    fn check_snapshot(&self, place: usize, does: &str, at: &SnapshotMeta) -> Verdict {
        check_snapshot(first_id_of(place), does, at, &self.state_machine_safety)
    }

    /// A member has processed its inbox.
    pub(crate) fn stepped(&mut self, place: usize, node: &Node) -> Verdict {
        let status = &node.status();
        let term_at = |index: LogIndex| node.term_at(index);
        // `debts` watches a member that owes what it has acknowledged.
        if node.owed().is_none() {
            self.durable_promises.stepped(place, status)?;
        }
        // The entry before the log's first one must be committed; by log matching, all others are.
        let compacted = status.compacted;
        let committed = self.durable_commit.term_at(compacted.index);
        let is_committed = compacted.index == LogIndex(0) || committed == Some(compacted.term);
        Checker::Snapshots.require(is_committed, || {
            format!("the log of {} begins after {compacted}, which is not committed", status.id)
        })?;
        // An entry committed together with a change may have been counted before or after the
        // change.
        let before = node.snapshot_at(status.commit).map(|at| at.configuration);
        let configurations: Vec<_> = [node.configuration()].into_iter().chain(&before).collect();
        self.durable_commit.stepped(place, status, &term_at, &configurations, &self.recovery)?;
        let committed = self.durable_commit.committed();
        self.leader_completeness.stepped(status, &term_at, committed)
    }

    /// A member started with the stored state after `position`, and must apply later entries again.
    pub(crate) fn started(
        &mut self,
        place: usize,
        position: Option<&SnapshotMeta>,
        digest: u64,
    ) -> Verdict {
        let last = position.map_or(EntryId::default(), |position| position.last);
        self.started_without_state(place, last.index);
        self.store_position.started(place, last, &self.recovery.images[place])?;
        let Some(position) = position else { return Ok(()) };
        self.check_snapshot(place, "starts with", position)?;
        self.digests.found(first_id_of(place), last.index, digest)
    }

    /// A member started, and will apply nothing up to `base`.
    pub(crate) fn started_without_state(&mut self, place: usize, base: LogIndex) {
        self.durable_commit.started(place);
        self.freshness.started(place);
        self.state_machine_safety.started(place, base);
    }

    /// The committed entries after this one.
    pub(crate) fn committed_after(&self, index: LogIndex) -> impl Iterator<Item = EntryId> {
        let entries = (1..).zip(self.durable_commit.committed()).skip(index.0 as usize);
        entries.map(|(index, entry)| EntryId::new(entry.term.0, index))
    }

    /// The number of committed entries.
    pub(crate) fn committed(&self) -> usize {
        self.durable_commit.committed().len()
    }
}

/// Builders for the checkers' tests.
#[cfg(test)]
pub(crate) mod samples {
    use quorate_raft::{
        Entry, EntryId, Envelope, GroupId, HardState, LogIndex, Message, NodeId, Payload, Persist,
        RequestId, Role, RoleStatus, SnapshotMeta, Status, Term, WriteId,
    };

    use crate::member::LogWork;

    pub(crate) fn request(sequence: u64) -> RequestId {
        RequestId { member: NodeId(1), boot: 1, sequence }
    }

    pub(crate) fn entry(term: u64, index: u64, text: &str) -> Entry {
        let payload =
            Payload::Command { request: request(index), data: text.as_bytes().to_vec().into() };
        Entry { id: EntryId::new(term, index), payload }
    }

    pub(crate) fn envelope(from: u64, to: u64, term: u64, message: Message) -> Envelope {
        let (from, to, term) = (NodeId(from), NodeId(to), Term(term));
        Envelope { group: GroupId(0), from, to, term, message }
    }

    pub(crate) fn write(vote: Option<(u64, u64)>, entries: &[Entry]) -> Persist {
        let hard_state =
            vote.map(|(term, vote)| HardState { term: Term(term), vote: Some(NodeId(vote)) });
        Persist { write: WriteId(1), hard_state, snapshot: None, entries: entries.to_vec() }
    }

    pub(crate) fn log_write(vote: Option<(u64, u64)>, entries: &[Entry]) -> LogWork {
        LogWork::Write(write(vote, entries), LogIndex(0))
    }

    pub(crate) fn snapshot(term: u64, index: u64) -> SnapshotMeta {
        SnapshotMeta { last: EntryId::new(term, index), ..SnapshotMeta::default() }
    }

    pub(crate) fn status(id: u64, role: Role, term: u64, commit: u64) -> Status {
        Status {
            id: NodeId(id),
            role: RoleStatus { role, term: Term(term), leader: None },
            vote: None,
            last: EntryId::new(term, commit),
            durable: LogIndex(commit),
            commit: LogIndex(commit),
            applied: LogIndex(0),
            compacted: EntryId::default(),
        }
    }
}
