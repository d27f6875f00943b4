//! Lets a [doubtful](crate::doubt) member skip a learner that has never started.
//!
//! # Example
//!
//! n1, n2 and n3 are voters. An operator adds n4 as a learner, but its machine never comes up. Later
//! the three voters move to larger disks. Each is doubtful, and would wait for n4 without end.
//!
//! They ask a learner only because their originals may have promoted it. A mere learner holds no
//! promise, whatever entries it has: no quorum counts it, and it does not campaign. So they may skip
//! n4 if they can rule out a promotion. The configuration calls a learner *unstarted* while its
//! [incarnation](crate::Member::incarnation) is 0, and two rules use that:
//!
//! 1. A leader promotes no unstarted learner. Its host first records the learner's incarnation.
//!    Changes go one at a time, so that record is committed before any log has the promotion.
//! 2. A doubtful member skips the learners that the most up-to-date log calls unstarted
//!    ([`Node::skip_unstarted`]). If a later answer has the record, it waits for that learner after
//!    all, and begins its passes again.
//!
//! # Why it is safe
//!
//! Until its record, a learner influences no voter. So the group behaves as if the entry with the
//! record had added the learner, and the argument of the doubt applies unchanged: it asks no member
//! that the most up-to-date log has not added. Likewise, a voter that is demoted before its record
//! counts as removed.
//!
//! The limit is the same too. If all voters with the record are rolled back, no answer has it, and
//! only n4 knows the later log. The voters cannot tell that from the example. It takes at least two
//! rollbacks, because rule 2 does not apply to a sole voter, which commits the record alone.
//!
//! # Rule 2 needs rule 1 on all members
//!
//! A leader of release 0.5.0 can promote a learner just before it would record it:
//!
//! ```text
//!   n1 promotes the unstarted n4, and only n4 gets that entry. n4 campaigns, and n1 votes for it.
//!   n1 is rolled back. It asks n2 and n3, skips n4, and votes again in the same term.
//! ```
//!
//! So a group takes up the rules in two steps, which [`Unstarted`] names. The store takes the second
//! step after a command at which that release stops.

use alloc::collections::BTreeSet;

use crate::configuration::Configuration;
use crate::node::Node;
use crate::types::NodeId;

/// Which rules a member follows for a learner without a recorded incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Unstarted {
    /// Neither rule: it is a learner like any other.
    #[default]
    Ordinary,
    /// Rule 1. The host must record the incarnation of each member that connects.
    Unpromoted,
    /// Both rules. Safe only once no member of the group can be [`Ordinary`](Self::Ordinary) again,
    /// and an entry of a leader that follows rule 1 is committed.
    Skipped,
}

impl Configuration {
    /// Whether this member is a learner without a recorded incarnation.
    pub(crate) fn is_unstarted(&self, id: NodeId) -> bool {
        let is_unrecorded = self.members.get(&id).is_some_and(|member| member.incarnation == 0);
        is_unrecorded && self.learners.contains(&id) && !self.is_voter(id)
    }

    /// The members that may hold a promise, which are all but the learners of rule 2.
    pub(crate) fn promise_holders(&self) -> BTreeSet<NodeId> {
        let mut holders = self.replicas();
        if self.voters.len() > 1 {
            holders.retain(|&id| !self.is_unstarted(id));
        }
        holders
    }
}

impl Node {
    /// Sets the rules for unstarted learners. Call it before any input.
    pub fn treat_unstarted(&mut self, unstarted: Unstarted) {
        self.unstarted = unstarted;
    }

    /// A voter of the `next` configuration that rule 1 forbids, whichever steps have given it its vote.
    pub(crate) fn unstarted_voter(&self, next: &Configuration) -> Option<NodeId> {
        if self.unstarted == Unstarted::Ordinary {
            return None;
        }
        next.voters.iter().copied().find(|&id| self.log.configuration().is_unstarted(id))
    }
}
