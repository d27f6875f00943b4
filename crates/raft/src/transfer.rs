//! Transfers leadership to another voter (dissertation, section 3.10).
//!
//! ```text
//!            choose a target          the target has the whole log
//!   leading ----------------> waiting -----------------------------> requested
//!      ^                         |                                    |    |
//!      +--- an election timeout after the choice ---------------------+    | a later term
//!                                                                          v
//!                                                                       follower
//! ```
//!
//! While it waits, the leader refuses proposals. Otherwise the target might never have the whole log.

use crate::election::Cause;
use crate::leader::Transfer;
use crate::message::Message;
use crate::node::{Node, RoleState};
use crate::types::NodeId;

impl Node {
    /// Starts to transfer leadership to `to`. Proposals are refused until it ends, at the latest
    /// after an election timeout. Does nothing unless this member leads and `to` may campaign.
    pub fn transfer_leadership(&mut self, to: NodeId) {
        let deadline = self.now.after(self.config.election_timeout.minimum_ms());
        let voter = self.log.configuration().is_voter(to) && !self.reborn.contains(&to);
        if let RoleState::Leader(leader) = &mut self.role
            && leader.transfer.is_none()
            && voter
            && leader.progress.contains_key(&to)
        {
            leader.transfer = Some(Transfer { to, deadline, is_requested: false });
        }
    }

    /// Transfers leadership to the most advanced voter that was heard within an election timeout.
    /// Voters that are [fit to lead](Self::is_fit_to_lead) come first, if they have all committed
    /// entries or are about to.
    /// Returns the voter, or `None` if there is none or this member does not lead.
    pub fn hand_over(&mut self) -> Option<NodeId> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let limit = self.config.election_timeout.minimum_ms();
        let heard = leader.progress.iter().filter(|(id, progress)| {
            self.log.configuration().is_voter(**id)
                && !self.reborn.contains(id)
                && self.now.since(progress.heard_at) < limit
        });
        let (&best, _) = heard.max_by_key(|(id, progress)| {
            // A slow member may have acknowledged the latest entries first.
            let is_about_to = self.is_reliable(progress) && !progress.catching_up;
            let is_current = progress.matched >= self.log.commit() || is_about_to;
            (self.is_fit_to_lead(**id) && is_current, progress.matched)
        })?;
        self.transfer_leadership(best);
        Some(best)
    }

    pub(crate) fn hand_over_if_caught_up(&mut self) {
        let last = self.log.last();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(transfer) = &mut leader.transfer else { return };
        let caught_up = leader.progress.get(&transfer.to).is_some_and(|p| p.matched == last);
        if caught_up && !transfer.is_requested {
            transfer.is_requested = true;
            let to = transfer.to;
            leader.lease.forfeit();
            self.send(to, Message::TimeoutNow);
        }
    }

    /// Campaigns at the leader's request. The voters still hear the leader, so there is no
    /// pre-vote.
    pub(crate) fn handle_timeout_now(&mut self, from: NodeId) {
        let follows =
            matches!(self.role, RoleState::Follower { leader: Some((l, _)) } if l == from);
        if self.owed().is_some() {
            return;
        }
        if follows && self.log.configuration().is_voter(self.config.id) && !self.disk_is_stalled() {
            self.become_candidate(Cause::Transfer);
        }
    }
}
