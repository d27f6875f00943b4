//! Keeps this node's roster current, and changes the cluster's.

use std::sync::Arc;

use quorate_range_host::States;
use quorate_range_placement::system::{self, NodeChange, NodeRefusal};
use quorate_range_placement::{Applicant, NodeNumber};

use crate::config::Runtime;
use crate::knowledge::SharedKnowledge;
use crate::node::AdminError;
use crate::orders::Orders;
use crate::shared::Shared;
use crate::survey::survey;
use crate::system::read_system;

/// Milliseconds between two looks at the local replica of the system range.
const READ_MS: u64 = 500;

impl Shared {
    pub(crate) async fn change_nodes(
        self: &Arc<Self>,
        change: NodeChange,
    ) -> Result<(), AdminError> {
        match self.change_system(system::Command::Nodes(change)).await? {
            system::Outcome::Refused(refusal) => Err(refusal.into()),
            _ => Ok(()),
        }
    }

    pub(crate) async fn admit(self: &Arc<Self>, applicant: Applicant) -> Result<(), AdminError> {
        let replaces = self.knowledge.roster().rival_of(&applicant);
        if let Some(node) = replaces {
            self.check_dispensable(node).await?;
        }
        self.change_nodes(NodeChange::Admit { applicant, replaces }).await
    }

    /// A leader has all acknowledged writes of its range. Nodes that merely answer may lack some. Nor
    /// do they know who has the range now: a restored node may have passed it on to this one.
    async fn check_dispensable(self: &Arc<Self>, node: NodeNumber) -> Result<(), AdminError> {
        let survey = survey(&self.knowledge, &*self.runtime, self).await;
        if survey.report(node).is_some() || self.knowledge.read().reaches(node) {
            return Err(NodeRefusal::AddressInUse(node).into());
        }
        let mut ranges = Vec::from_iter(survey.leaderless().map(|it| survey.availability(it)));
        for range in survey.ranges.iter().filter(|range| range.leader.is_some()) {
            let voters = survey.availability(&range.descriptor);
            if range.descriptor.replica_on(node).is_some() && !voters.has_quorum() {
                ranges.push(voters);
            }
        }
        // No answering node says who has these keys, so it may be this one.
        for gap in &survey.gaps {
            ranges.push(survey.availability(&self.locate(gap.start.clone()).await?.descriptor));
        }
        if ranges.is_empty() { Ok(()) } else { Err(AdminError::Needed { node, ranges }) }
    }
}

/// The proposer of a change passes it on too, but may fail first.
pub(crate) async fn read_roster(
    knowledge: &SharedKnowledge,
    orders: &Orders,
    states: &States,
    runtime: &dyn Runtime,
) {
    loop {
        if let Some(stored) = read_system(orders, states, system::roster) {
            knowledge.learn_stored_roster(&stored);
        }
        runtime.tick(READ_MS).await;
    }
}
