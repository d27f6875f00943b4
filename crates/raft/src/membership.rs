//! Membership changes by a leader (dissertation, chapter 4).
//!
//! ```text
//!                 one voter added or removed
//!   simple --------------------------------------> simple
//!      |                                              ^
//!      |  any other change                            |  the leader leaves it by itself
//!      +------------------------> joint --------------+
//! ```
//!
//! Each arrow is an entry of the log, and is possible once the previous one is committed.
//!
//! A configuration takes effect as soon as it is in a log. A leader appends it like any entry,
//! sends it to new members too, and follows it from then on, even to decide whether it is
//! committed. Three rules prevent two configurations from deciding independently:
//!
//! - One at a time: the current configuration must be committed before the next is appended.
//! - Not before the leader has committed an entry of its own term. Until then it cannot know
//!   whether an earlier leader's change is still under way (Ongaro, raft-dev, July 2015).
//! - Successive configurations overlap: see `configuration_change`.
//!
//! The current leader leaves a joint configuration once it is committed. A removed leader
//! replicates its own removal without counting itself, then transfers leadership and steps down
//! (section 4.2.2). Removed members are sent the entry that removes them and its commit index, if
//! they are reachable. A member that misses both campaigns later, and is ignored by members that
//! hear a leader.

use alloc::vec::Vec;

use crate::configuration::Configuration;
use crate::configuration_change::{ChangeRefusal, ConfigurationChange, MemberChange};
use crate::message::Message;
use crate::node::{Node, RoleState};
use crate::outcome::DropReason;
use crate::progress::{Progress, State};
use crate::ready::StepDown;
use crate::types::{EntryId, LogIndex, NodeId, Payload, RequestId, Term};

impl Node {
    /// Requests a membership change. Reports exactly one outcome, as for a proposal. If it is
    /// committed, the outcome names the entry of the next configuration, which may be a joint one.
    ///
    /// # Panics
    /// If a pending proposal has the same request ID. IDs must never be reused.
    pub fn change_configuration(&mut self, request: RequestId, change: ConfigurationChange) {
        let result = match self.leader_to_forward_to() {
            Ok(None) => self.accept_change(request, &change),
            Ok(Some(leader)) => {
                self.send(leader, Message::ForwardChange { request, change });
                Ok(())
            }
            Err(reason) => Err(reason),
        };
        self.track_proposal(request, result);
    }

    /// Handles a change that a follower forwarded, under the rules of forwarded proposals.
    pub(crate) fn handle_forward_change(
        &mut self,
        from: NodeId,
        term: Term,
        request: RequestId,
        change: &ConfigurationChange,
    ) {
        if term == self.forwards.term
            && self.forwards.is_new(request)
            && let Err(reason) = self.accept_change(request, change)
        {
            self.send(from, Message::ForwardRefused { requests: Vec::from([request]), reason });
        }
    }

    /// The first entry of a new leader. In a new group it holds the configuration, for members that
    /// join later and replay the log (dissertation, section 4.4).
    pub(crate) fn first_payload(&self) -> Payload {
        if self.log.lacks_first_configuration() {
            let configuration = self.log.configuration().clone();
            Payload::Configuration { request: None, configuration: configuration.into() }
        } else {
            Payload::Empty
        }
    }

    fn accept_change(
        &mut self,
        request: RequestId,
        change: &ConfigurationChange,
    ) -> Result<(), DropReason> {
        self.accepting_leader()?;
        let next = self.plan(change).map_err(DropReason::Change)?;
        self.append_configuration(Some(request), next);
        Ok(())
    }

    /// The configuration that follows from `change`, if it is allowed now.
    fn plan(&self, change: &ConfigurationChange) -> Result<Configuration, ChangeRefusal> {
        let (in_force, configuration) = self.log.configuration_in_force();
        if change.expected.is_some_and(|expected| expected != configuration.version) {
            return Err(ChangeRefusal::Outdated { in_force: configuration.version });
        }
        if !self.has_committed_in_own_term() || self.log.lacks_first_configuration() {
            return Err(ChangeRefusal::NotReady);
        }
        if in_force > self.log.commit() {
            return Err(ChangeRefusal::Pending);
        }
        if configuration.is_joint() {
            let leave = change.steps.is_empty();
            return if leave { Ok(configuration.left()) } else { Err(ChangeRefusal::Pending) };
        }
        let next = configuration.changed_by(change, self.config.members_max)?;
        for step in &change.steps {
            if let MemberChange::Promote { id } = step
                && !self.has_caught_up(*id)
            {
                return Err(ChangeRefusal::NotCaughtUp(*id));
            }
        }
        if let Some(id) = self.unstarted_voter(&next) {
            return Err(ChangeRefusal::NotCaughtUp(id));
        }
        Ok(next)
    }

    /// Whether this member is so up to date that the group can depend on it, as a voter or as its
    /// leader. A member that has never answered may not be running, however short the log is.
    pub(crate) fn has_caught_up(&self, member: NodeId) -> bool {
        let timeout = self.config.election_timeout.minimum_ms();
        self.role.progress(member).is_some_and(|progress| {
            !matches!(progress.state, State::Snapshot { .. })
                && progress.matched > LogIndex(0)
                && self.now.since(progress.heard_at) < timeout
                && progress.matched.0.saturating_add(self.promotion_lag_max()) >= self.log.last().0
        })
    }

    /// How many entries a member may lack and still count as up to date. A short log may consist of
    /// few large entries, so the limit is at most a tenth of it.
    fn promotion_lag_max(&self) -> u64 {
        const LAG_ALWAYS_ALLOWED: u64 = 8;
        let tenth = self.log.last().0 / 10;
        self.config.promotion_entries_max.min(tenth + LAG_ALWAYS_ALLOWED)
    }

    fn append_configuration(&mut self, request: Option<RequestId>, configuration: Configuration) {
        let configuration = configuration.into();
        let id = self.append_own(Payload::Configuration { request, configuration });
        self.follow_configuration(id);
        // A smaller majority may already have the earlier entries.
        self.advance_commit();
        self.confirm_reads();
    }

    /// Tracks the progress of new members, and marks removed ones.
    fn follow_configuration(&mut self, entry: EntryId) {
        let replicas = self.log.configuration().replicas();
        let (last, now, own) = (entry.index.previous(), self.now, self.config.id);
        let RoleState::Leader(leader) = &mut self.role else { return };
        for (id, progress) in &mut leader.progress {
            if !replicas.contains(id) {
                progress.removed_by = progress.removed_by.or(Some(entry.index));
            } else if progress.removed_by.is_some() {
                // This is a new member with a used ID.
                progress.forget(last, now);
                progress.joined_after = leader.heartbeat_sequence;
            }
        }
        let joined_after = leader.heartbeat_sequence;
        for id in replicas.into_iter().filter(|id| *id != own) {
            let new = || Progress { joined_after, ..Progress::new(last, now) };
            leader.progress.entry(id).or_insert_with(new);
        }
    }

    /// The members that this leader sends entries to, including those being removed.
    pub(crate) fn followers(&self) -> Vec<NodeId> {
        match &self.role {
            RoleState::Leader(leader) => leader.progress.keys().copied().collect(),
            _ => Vec::new(),
        }
    }

    /// Takes the next step of a change whose configuration is committed.
    pub(crate) fn continue_change(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let (in_force, configuration) = self.log.configuration_in_force();
        if in_force > self.log.commit() {
            return;
        }
        let leaves = configuration.is_joint() && self.config.leave_joint_by_itself;
        if leaves && leader.transfer.is_none() {
            let next = configuration.left();
            self.append_configuration(None, next);
        }
        self.forget_removed();
    }

    /// Stops sending to removed members that know of their removal or do not answer.
    fn forget_removed(&mut self) {
        let (commit, now) = (self.log.commit(), self.now);
        let timeout = self.config.election_timeout.minimum_ms();
        let configuration = self.log.configuration();
        self.reborn.retain(|id| configuration.members.contains_key(id));
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.progress.retain(|_, progress| {
            let silent = now.since(progress.heard_at) >= timeout;
            let behind = self.log.term(progress.next.previous()).is_none();
            let over = |at| commit >= at && (silent || behind || progress.knows_removal(at));
            !progress.removed_by.is_some_and(over)
        });
    }

    /// Transfers leadership once the committed configuration has no vote for this leader. It steps
    /// down when the successor has been asked to campaign, or after an election timeout.
    pub(crate) fn retire_if_removed(&mut self) {
        let (in_force, configuration) = self.log.configuration_in_force();
        let removed = in_force <= self.log.commit() && !configuration.is_voter(self.config.id);
        let retire_by = self.now.after(self.config.election_timeout.minimum_ms());
        let RoleState::Leader(leader) = &mut self.role else { return };
        // A later change, which is not committed yet, does not stop the retirement.
        if !removed && leader.retire_by.is_none() {
            return;
        }
        let due = *leader.retire_by.get_or_insert(retire_by);
        let is_requested = leader.transfer.as_ref().is_some_and(|transfer| transfer.is_requested);
        if is_requested || self.now >= due {
            return self.step_down(StepDown::Removed);
        }
        if leader.transfer.is_none() && self.hand_over().is_some() {
            self.hand_over_if_caught_up();
            self.retire_if_removed();
        }
    }
}
