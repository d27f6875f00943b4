//! Decides whether a running node proposes an applicant to its cluster.
//!
//! Node 4 starts with the address of node 3 by mistake, while node 3 is down. Its admission would give
//! node 3 up, in favour of a node that no peer reaches. So the sponsor first calls that address back.
//!
//! Node 1 has founded its cluster without `--join`, and nodes 2 and 3 want to join it. If they did, and
//! node 1 later returned from a power cut with a new disk, its unchanged command would found a second
//! database. So a cluster's only node admits no other until it runs with `--join`. For the same reason,
//! such a second database never grows by itself. A larger cluster admits nodes whatever its flags are,
//! because a refusal would keep it from replacing a lost node.

use std::fmt::Display;

use quorate_range_placement::{Applicant, FormatLevel, Roster};

use super::{Profile, Refusal};

/// What the running node knows.
pub struct Sponsor<'a> {
    pub roster: &'a Roster,
    /// The level that its data requires, and so the cluster may have at any moment.
    pub required: FormatLevel,
    /// Whether it runs with `--join`.
    pub has_join: bool,
}

impl Sponsor<'_> {
    /// `found` is the answer to a survey of the applicant's address.
    ///
    /// # Errors
    /// If the sponsor must not propose the applicant.
    pub fn vet<A: Clone + Display, P>(
        &self,
        applicant: &Profile<A, P>,
        found: Result<Profile<A, P>, String>,
    ) -> Result<Applicant, Refusal<A>> {
        // A recovery needs an answer of every node, which a new one cannot give yet.
        if self.roster.recovered < self.roster.version.recoveries {
            return Err(Refusal::Recovering);
        }
        let no_way_back =
            |reason| Refusal::NoWayBack { address: applicant.address.clone(), reason };
        let (found, level) = (found.map_err(no_way_back)?, self.required);
        if found.run != applicant.run {
            return Err(no_way_back("another node answers there".into()));
        }
        if found.release.known < level {
            return Err(Refusal::Failed(format!(
                "it needs format level {level}: upgrade this node"
            )));
        }
        let mut members = self.roster.members();
        if let (Some(only), None, false) = (members.next(), members.next(), self.has_join) {
            return Err(Refusal::Failed(format!(
                "its only node has no --join, so it would found a second database after the loss of \
                 its disk: check that it has your data, and restart it with `--join {},{}`",
                only.address, applicant.address
            )));
        }
        Ok(applicant.applicant())
    }
}
