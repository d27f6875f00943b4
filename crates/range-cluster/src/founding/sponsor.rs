//! Decides whether a running node proposes an applicant to its cluster.
//!
//! Node 4 starts with the address of node 3 by mistake, while node 3 is down. Its admission would give
//! node 3 up, in favour of a node that no peer reaches. So the sponsor first calls that address back.

use std::fmt::Display;

use quorate_range_placement::{Applicant, FormatLevel, Roster};

use super::{Profile, Refusal};

/// What the running node knows.
pub struct Sponsor<'a> {
    pub roster: &'a Roster,
    /// The level that its data requires, and so the cluster may have at any moment.
    pub required: FormatLevel,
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
        Ok(applicant.applicant())
    }
}
