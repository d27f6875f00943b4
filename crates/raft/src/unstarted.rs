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
//! 1. A leader promotes no unstarted learner ([`Node::require_incarnations`]). Its host first records
//!    the learner's incarnation. Changes go one at a time, so that record is committed before any log
//!    has the promotion.
//! 2. A doubtful member skips the learners that the most up-to-date log calls unstarted
//!    ([`Node::skip_unstarted`]). If a later answer has the record, it waits for that learner after
//!    all, and begins its passes again.
//!
//! # Why it is safe
//!
//! Until its record, a learner influences no voter. So the group behaves as if the entry with the
//! record had added the learner, and the argument of the doubt applies unchanged: it asks no member
//! that the most up-to-date log has not added. It also has the same limit. If all members with that
//! entry are rolled back, no answer names the learner.
//!
//! # Leaders without rule 1
//!
//! A leader of release 0.5.0 records an incarnation within a moment, but accepts a promotion before.
//! No log shows which release a leader ran. Say that only n1 and n2 vote:
//!
//! ```text
//!   n1 promotes the unstarted n4, and commits a write with it: they are two of three voters.
//!   n1 is rolled back. It asks n2, which has missed both entries, and skips n4. The write is lost.
//! ```
//!
//! So rule 2 applies only to an odd number of voters. With one voter more, each quorum then contains a
//! majority of the old voters. One of those remembers every commit and every won election, unless
//! that whole majority is rolled back. Under such a leader, only an election of the learner that
//! outlasts the start of the copy can go unseen.

use alloc::collections::BTreeSet;

use crate::configuration::Configuration;
use crate::node::Node;
use crate::types::NodeId;

impl Configuration {
    /// Whether this member is a learner without a recorded incarnation.
    pub(crate) fn is_unstarted(&self, id: NodeId) -> bool {
        let is_unrecorded = self.members.get(&id).is_some_and(|member| member.incarnation == 0);
        is_unrecorded && self.learners.contains(&id) && !self.is_voter(id)
    }

    /// The members that may hold a promise, which are all but the learners of rule 2.
    pub(crate) fn promise_holders(&self) -> BTreeSet<NodeId> {
        let mut holders = self.replicas();
        if self.voters.len() % 2 == 1 && !self.is_joint() {
            holders.retain(|&id| !self.is_unstarted(id));
        }
        holders
    }
}

impl Node {
    /// Declares that the host records the incarnation of each member that connects. As a leader, this
    /// member then refuses to promote a learner before that record is committed. Call it on all
    /// members of a group or on none, before any input.
    pub fn require_incarnations(&mut self) {
        self.requires_incarnations = true;
    }

    /// Whether rule 1 delays the promotion of this learner.
    pub(crate) fn awaits_record(&self, learner: NodeId) -> bool {
        self.requires_incarnations && self.log.configuration().is_unstarted(learner)
    }
}
