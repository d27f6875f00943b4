//! Read-only access to a member's state, for hosts, operators and tests.

use crate::configuration::Configuration;
use crate::node::{Node, RoleState};
use crate::progress::State;
use crate::ready::{PeerProgress, ProgressState, Role, RoleStatus, Status, StepDown};
use crate::types::{EntryId, LogIndex, NodeId, SnapshotMeta, Term};

impl Node {
    /// The ID of this member.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// The latest term that it has seen.
    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    /// The leader, if known; this member's own ID while it leads.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Follower { leader } => leader.map(|(leader, _)| leader),
            RoleState::PreCandidate { .. } | RoleState::Candidate { .. } => None,
            RoleState::Leader(_) => Some(self.config.id),
        }
    }

    /// Its role, term and leader.
    pub fn role(&self) -> RoleStatus {
        let role = match &self.role {
            RoleState::Follower { .. } => Role::Follower,
            RoleState::PreCandidate { .. } => Role::PreCandidate,
            RoleState::Candidate { .. } => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        };
        RoleStatus { role, term: self.term(), leader: self.leader() }
    }

    /// Why it last stopped leading since its start. Read it when
    /// [`Ready::role`](crate::Ready::role) reports that a leader stepped down.
    pub fn last_step_down(&self) -> Option<StepDown> {
        self.last_step_down
    }

    /// A summary of its state.
    pub fn status(&self) -> Status {
        Status {
            id: self.config.id,
            role: self.role(),
            vote: self.hard_state.vote,
            last: self.log.last_id(),
            durable: self.durable_index(),
            commit: self.log.commit(),
            applied: self.log.applied(),
            compacted: self.log.snapshot().last,
        }
    }

    /// [`Status::commit`], without the work for the other fields.
    #[inline]
    pub fn commit_index(&self) -> LogIndex {
        self.log.commit()
    }

    /// [`Status::applied`], without the work for the other fields.
    #[inline]
    pub fn applied_index(&self) -> LogIndex {
        self.log.applied()
    }

    /// Milliseconds until the election timer runs out, counted from the latest time that this member
    /// was given. `None` for a leader, which has no such timer.
    pub fn election_timer_ms(&self) -> Option<u64> {
        let is_leader = matches!(self.role, RoleState::Leader(_));
        (!is_leader).then(|| self.election_due.since(self.now))
    }

    /// The latest configuration in its log, committed or not.
    pub fn configuration(&self) -> &Configuration {
        self.log.configuration()
    }

    /// The last entry that was handed out to be applied.
    pub fn handed_out(&self) -> LogIndex {
        self.log.handed_out()
    }

    /// A leader's view of the other members, ordered by ID. Empty if this member does not lead.
    pub fn progress(&self) -> impl Iterator<Item = PeerProgress> {
        let leader = match &self.role {
            RoleState::Leader(leader) => Some(leader),
            _ => None,
        };
        let peers = leader.into_iter().flat_map(|leader| &leader.progress);
        peers.map(|(&id, progress)| {
            let state = match progress.state {
                State::Probe { .. } => ProgressState::Probe,
                State::Replicate(_) => ProgressState::Replicate,
                State::Snapshot { .. } => ProgressState::Snapshot,
            };
            PeerProgress { id, state, matched: progress.matched }
        })
    }

    /// On a leader, the milliseconds since a peer last answered, or else since the election, and
    /// whether the peer has answered a heartbeat in this term.
    pub fn silence(&self, peer: NodeId) -> Option<(u64, bool)> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let progress = leader.progress.get(&peer)?;
        Some((self.now.since(progress.heard_at), progress.heartbeat_answered > 0))
    }

    /// The metadata for a snapshot that ends at `index`; `None` if the entry is not in the log.
    pub fn snapshot_at(&self, index: LogIndex) -> Option<SnapshotMeta> {
        self.log.snapshot_at(index)
    }

    /// Whether a snapshot that ends with `last` has anything that this member lacks.
    pub fn needs_snapshot(&self, last: EntryId) -> bool {
        last.index > self.log.commit() && !self.log.contains(last)
    }

    /// The term of the entry at `index`; `None` if it is not in the log.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term(index)
    }
}
