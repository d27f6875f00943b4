//! What a leader does: append, commit, send heartbeats and step down.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use crate::config::Replication;
use crate::fitness::Wait;
use crate::lease::Lease;
use crate::message::Message;
use crate::node::{Node, RoleState};
use crate::outcome::{DropReason, ProposalOutcome};
use crate::progress::Progress;
use crate::proposals::SeenForwards;
use crate::quorum::{is_quorum, reached_by_quorum};
use crate::reads::LeaderReads;
use crate::ready::StepDown;
use crate::types::{Entry, EntryId, LogIndex, Millis, NodeId, Payload};
use crate::window::Window;

/// The volatile state of a leader (paper, figure 2).
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Leader {
    pub(crate) progress: BTreeMap<NodeId, Progress>,
    pub(crate) heartbeat_due: Millis,
    /// The latest round of heartbeats.
    pub(crate) heartbeat_sequence: u64,
    /// The round in which a lost disk was last reported. Later answers were given after all losses.
    pub(crate) reborn_before: u64,
    pub(crate) reads: LeaderReads,
    pub(crate) lease: Lease,
    pub(crate) transfer: Option<Transfer>,
    pub(crate) preference: Preference,
    /// When a removed leader steps down, even without a successor.
    pub(crate) retire_by: Option<Millis>,
    /// Own entries that are not committed yet.
    pub(crate) uncommitted: Window,
    /// The wait for a quorum without the followers that are held back.
    pub(crate) unaided: Wait,
    /// The wait for a commit while the quorum needs a full follower.
    pub(crate) throttled: Wait,
}

impl Leader {
    pub(crate) fn next_deadline(&self) -> Millis {
        let transfer = self.transfer.as_ref().map(|transfer| transfer.deadline);
        let paced = self.progress.values().filter_map(|progress| progress.paced_until);
        let others = transfer.into_iter().chain(self.retire_by);
        paced.chain(others).chain([self.heartbeat_due]).min().unwrap_or(self.heartbeat_due)
    }
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    pub(crate) deadline: Millis,
    /// The target was asked to campaign.
    pub(crate) is_requested: bool,
}

/// When a leader next looks for a preferred member.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Preference {
    pub(crate) due: Millis,
    pub(crate) patience_ms: u64,
}

impl Preference {
    pub(crate) fn new(now: Millis, patience_ms: u64) -> Self {
        Self { due: now.after(patience_ms), patience_ms }
    }
}

impl Node {
    // ---- Its beginning and its end

    pub(crate) fn become_leader(&mut self) {
        assert!(matches!(self.role, RoleState::Candidate { .. }), "only candidates win");
        self.forwards = SeenForwards::of_term(self.term());
        self.has_delayed_candidacy = false;
        let mut peers = self.log.configuration().replicas();
        peers.remove(&self.config.id);
        let new = Progress::new(self.log.last(), self.now);
        self.role = RoleState::Leader(Box::new(Leader {
            progress: peers.into_iter().map(|id| (id, new.clone())).collect(),
            heartbeat_due: self.now,
            preference: Preference::new(self.now, self.config.priority_patience_ms),
            ..Leader::default()
        }));
        if self.config.entry_on_election {
            let payload = self.first_payload();
            self.append_own(payload);
        }
        self.advance_leader();
    }

    pub(crate) fn step_down(&mut self, why: StepDown) {
        let leads = matches!(self.role, RoleState::Leader(_));
        self.become_follower(self.term(), None);
        if leads {
            self.last_step_down = Some(why);
        }
    }

    /// Ends the reads, and by policy the proposals, that depended on this leadership.
    pub(crate) fn end_leadership(&mut self, leader: Leader) {
        let handed_over = leader.transfer.is_some_and(|transfer| transfer.is_requested);
        self.last_step_down =
            Some(if handed_over { StepDown::HandedOver } else { StepDown::LaterTerm });
        for reader in leader.reads.abandon() {
            self.answer_read(reader, None);
        }
        if self.config.end_proposals_with_leadership {
            let pending = self.proposals.take_all();
            self.end_proposals(pending, ProposalOutcome::Unknown);
        }
    }

    /// The state of this leader, if it accepts requests.
    pub(crate) fn accepting_leader(&self) -> Result<&Leader, DropReason> {
        match &self.role {
            RoleState::Leader(leader) if leader.transfer.is_none() => Ok(leader),
            RoleState::Leader(_) => Err(DropReason::Transfer),
            _ => Err(DropReason::NotLeader { leader: self.leader() }),
        }
    }

    // ---- Time

    pub(crate) fn advance_leader(&mut self) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.transfer.take_if(|transfer| transfer.deadline <= self.now);
        let is_heartbeat_due = leader.heartbeat_due <= self.now;
        if is_heartbeat_due {
            leader.heartbeat_due = self.now.after(self.config.heartbeat_interval_ms);
        }
        self.resume_paced();
        if !is_heartbeat_due {
            return;
        }
        if self.config.check_quorum && !self.hears_quorum() {
            return self.resign(StepDown::QuorumLost);
        }
        // With a single voter, no other member could take over.
        let is_needed = self.log.configuration().is_sole_voter(self.config.id);
        if self.disk_is_stalled() && !is_needed {
            return self.resign(StepDown::DiskStalled);
        }
        self.give_up_overdue_snapshots();
        self.watch_waits();
        self.hand_over_to_preferred();
        match self.config.replication {
            Replication::Immediate => self.broadcast_heartbeat(),
            Replication::OnHeartbeat => {
                self.broadcast_append_as_heartbeat();
                self.repeat_read_round();
            }
        }
    }

    fn hears_quorum(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let limit = self.config.election_timeout.minimum_ms();
        let is_heard = self.reported(leader, true, |p| self.now.since(p.heard_at) < limit);
        is_quorum(self.log.configuration(), is_heard)
    }

    /// What each voter has reached: `own` for this leader, `of` a follower's progress, and the
    /// default for members whose answers do not count.
    pub(crate) fn reported<T: Default + Copy>(
        &self,
        leader: &Leader,
        own: T,
        of: impl Fn(&Progress) -> T,
    ) -> impl Fn(NodeId) -> T {
        move |voter| match leader.progress.get(&voter) {
            Some(progress) if self.counts(leader, voter) => of(progress),
            None if voter == self.config.id => own,
            _ => T::default(),
        }
    }

    pub(crate) fn broadcast_heartbeat(&mut self) {
        let commit = self.log.commit();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.heartbeat_sequence += 1;
        let sequence = leader.heartbeat_sequence;
        for peer in self.followers() {
            let matched = self.role.progress(peer).map_or(LogIndex(0), |progress| progress.matched);
            self.send(peer, Message::Heartbeat { sequence, commit: commit.min(matched) });
        }
        self.note_round(sequence);
        self.confirm_reads();
    }

    /// Appends an entry in this leader's term, whatever happens next (hashicorp/raft #695).
    pub(crate) fn append_own(&mut self, payload: Payload) -> EntryId {
        let id = EntryId { term: self.term(), index: self.log.last().next() };
        let entry = Entry { id, payload };
        let RoleState::Leader(leader) = &mut self.role else {
            unreachable!("only leaders create entries");
        };
        leader.uncommitted.push(id.index, entry.size_bytes());
        self.log.append([entry]);
        self.durability.entries_changed(id.index);
        id
    }

    // ---- Commitment

    /// Commits what a quorum has stored, if the last of it is of this term. Earlier terms' entries
    /// are committed only along with such an entry (paper, section 5.4.2, figure 8).
    pub(crate) fn advance_commit(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let own = self.durable_index();
        let matched = self.reported(leader, own, |progress| progress.matched);
        let Some(index) = reached_by_quorum(self.log.configuration(), matched) else { return };
        if index <= self.log.commit() || self.log.term(index) != Some(self.term()) {
            return;
        }
        self.log.commit_to(index);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.uncommitted.free_to(index);
        }
    }

    pub(crate) fn has_committed_in_own_term(&self) -> bool {
        self.log.term(self.log.commit()) == Some(self.term())
    }

    // ---- Output

    /// Sends what a batch of inputs caused: new entries, and one round of heartbeats for all reads.
    pub(crate) fn flush_leader(&mut self) {
        self.continue_change();
        self.begin_read_round();
        if self.config.replication == Replication::Immediate
            && matches!(self.role, RoleState::Leader(_))
        {
            for peer in self.followers() {
                self.replicate_to(peer);
            }
        }
        self.hand_over_if_caught_up();
        self.retire_if_removed();
    }
}
