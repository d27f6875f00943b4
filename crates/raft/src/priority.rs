//! Preferred leaders, such as members on better machines. Priorities never affect safety.
//!
//! [`Config::priorities`](crate::Config::priorities) has two effects:
//!
//! - *Elections*: a member waits one more election timeout for each higher priority among the
//!   voters, three at most. So the preferred member campaigns first, then the next one.
//! - *Transfers*: after [`Config::priority_patience_ms`](crate::Config::priority_patience_ms) a
//!   leader hands over to the voter with the highest priority above its own that has caught up,
//!   and is [fit](crate::fitness).
//!
//! Voters never refuse a candidate because of its priority. In raft-rs they do, so it needs an
//! exception for when the preferred member lags behind and cannot win (raft-rs #511). Here a
//! refused candidate does not restart the others' timers, so they campaign at the latest five
//! election timeouts after the leader was last heard.
//!
//! Leadership only moves to higher priorities, as long as all members have the same ones.
//! Otherwise, or if the preferred member keeps failing, it moves at most once per patience period.
//! Each attempt doubles that period, since proposals wait during a transfer.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::leader::Preference;
use crate::node::{Node, RoleState};
use crate::types::NodeId;

/// Maximum number of additional election timeouts.
const RANKS_MAX: u64 = 3;

impl Node {
    /// Replaces [`Config::priorities`](crate::Config::priorities). Running timers continue.
    pub fn set_priorities(&mut self, priorities: BTreeMap<NodeId, u64>) {
        self.config.priorities = priorities;
    }

    pub(crate) fn priority(&self, member: NodeId) -> u64 {
        self.config.priorities.get(&member).copied().unwrap_or(0)
    }

    /// The number of higher priorities among the voters, up to a limit.
    pub(crate) fn rank(&self) -> u64 {
        if self.config.priorities.is_empty() {
            return 0;
        }
        let own = self.priority(self.config.id);
        let voters = self.log.configuration().voters.iter();
        let above: BTreeSet<u64> =
            voters.map(|&voter| self.priority(voter)).filter(|&priority| priority > own).collect();
        RANKS_MAX.min(above.len() as u64)
    }

    /// Hands over to a preferred member when it is time. Called with every heartbeat.
    pub(crate) fn hand_over_to_preferred(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let (in_force, configuration) = self.log.configuration_in_force();
        let changing = in_force > self.log.commit() || configuration.is_joint();
        let due = self.rank() > 0 && self.now >= leader.preference.due;
        if !due || changing || leader.transfer.is_some() || !self.has_committed_in_own_term() {
            return;
        }
        let own = self.priority(self.config.id);
        let fit = configuration.voters.iter().copied().filter(|&voter| {
            self.priority(voter) > own
                && !self.reborn.contains(&voter)
                && self.is_fit_to_lead(voter)
        });
        let Some(preferred) = fit.max_by_key(|&voter| self.priority(voter)) else { return };
        self.transfer_leadership(preferred);
        let now = self.now;
        let RoleState::Leader(leader) = &mut self.role else { return };
        let patience_ms = leader.preference.patience_ms.saturating_mul(2);
        leader.preference = Preference::new(now, patience_ms);
    }
}
