//! How a follower handles its leader's messages (paper, figure 2, receiver implementation).

use alloc::vec::Vec;

use crate::fault::Fault;
use crate::fitness::Fitness;
use crate::log::Appended;
use crate::message::{AppendResult, Message};
use crate::node::{Node, RoleState};
use crate::outcome::ProposalOutcome;
use crate::types::{Entry, EntryId, LogIndex, NodeId, SnapshotMeta};

impl Node {
    /// Records a message that only the leader of our term can have sent. Returns false, with a
    /// fault, if there are two leaders.
    fn hear_leader(&mut self, from: NodeId) -> bool {
        match &mut self.role {
            RoleState::Follower { leader: Some((leader, heard_at)) } if *leader == from => {
                *heard_at = self.now;
            }
            RoleState::Follower { leader: Some(_) } | RoleState::Leader(_) => {
                self.fail(Fault::TwoLeaders { term: self.term() });
                return false;
            }
            // A candidate yields to the winner (paper, section 5.2).
            _ => self.become_follower(self.term(), Some(from)),
        }
        self.hurry_until = self.now;
        self.has_delayed_candidacy = false;
        self.promise();
        self.reset_election_timer();
        true
    }

    pub(crate) fn handle_append_request(
        &mut self,
        from: NodeId,
        sequence: u64,
        previous: EntryId,
        entries: Vec<Entry>,
        commit: LogIndex,
    ) {
        if !self.is_well_formed(previous, &entries) || !self.hear_leader(from) {
            return;
        }
        // The leader has missed the report, or knows none. To it, the request is lost.
        if self.fitness == Fitness::Full && !entries.is_empty() {
            return;
        }
        let result = match self.log.append_from_leader(previous, entries) {
            Err(fault) => return self.fail(fault),
            Ok(Appended::Missing) => {
                let hint = self.log.match_hint(previous);
                AppendResult::Rejected { previous, hint }
            }
            Ok(Appended::Matched { matched, new_from }) => {
                if let Some(from) = new_from {
                    self.durability.entries_changed(from);
                }
                self.log.commit_to(commit.min(matched));
                self.acknowledge(matched);
                AppendResult::Accepted { matched }
            }
        };
        let response = Message::AppendResponse { sequence, result };
        match result {
            AppendResult::Accepted { .. } => self.send_when_durable(from, response),
            AppendResult::Rejected { .. } => self.send(from, response),
        }
    }

    /// Whether the entries follow `previous` without a gap, in valid terms: rising, and not in the
    /// future.
    pub(crate) fn is_well_formed(&self, previous: EntryId, entries: &[Entry]) -> bool {
        let mut before = previous;
        entries.iter().all(|entry| {
            let follows = entry.id.index == before.index.next() && entry.id.term >= before.term;
            before = entry.id;
            follows
        }) && before.term <= self.term()
    }

    pub(crate) fn handle_heartbeat(&mut self, from: NodeId, sequence: u64, commit: LogIndex) {
        if !self.hear_leader(from) {
            return;
        }
        // A leader that does not know of our lost disk yet means the log that we had before.
        if !self.config.quarantined && self.owed().is_none() {
            let last = self.log.last();
            if commit > last {
                // The leader sends only an index that we acknowledged.
                return self.fail(Fault::AcknowledgedEntryLost { last, acknowledged: commit });
            }
            if self.is_as_leader_believes() {
                self.log.commit_to(commit);
            }
        }
        if self.fitness != Fitness::Fit {
            self.report_fitness(from);
        }
        self.send(from, Message::HeartbeatResponse { sequence });
    }

    pub(crate) fn handle_install_snapshot(&mut self, from: NodeId, snapshot: SnapshotMeta) {
        if snapshot.last.term > self.term() || !self.hear_leader(from) {
            return;
        }
        let theirs = snapshot.last;
        if theirs.index <= self.log.commit() {
            let known = self.log.term(theirs.index);
            if let Some(term) = known.filter(|&term| term != theirs.term) {
                let ours = EntryId { term, index: theirs.index };
                return self.fail(Fault::CommittedEntryConflict { ours, theirs });
            }
        } else if self.log.contains(theirs) {
            // The log already holds the snapshot's last entry, so only the commit index is new.
            self.log.commit_to(theirs.index);
        } else {
            self.end_proposals_before(theirs.term.next(), ProposalOutcome::Unknown);
            self.log.restore(snapshot.clone());
            self.durability.snapshot_changed(snapshot);
        }
        let matched = theirs.index;
        self.acknowledge(matched);
        let response = Message::SnapshotResponse { snapshot: theirs, matched };
        self.send_when_durable(from, response);
    }
}
