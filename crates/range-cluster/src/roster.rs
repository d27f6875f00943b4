//! Keeps this node's roster current, and changes the cluster's.

use std::sync::Arc;

use quorate_range_placement::system::{self, NodeChange, NodeRefusal};
use quorate_range_placement::{Applicant, NodeNumber, Roster};

use crate::node::AdminError;
use crate::shared::Shared;

/// Milliseconds between two looks at the local replica of the system range.
const READ_MS: u64 = 500;

impl Shared {
    pub(crate) fn roster(&self) -> Arc<Roster> {
        Arc::clone(&self.known().roster)
    }

    /// Keeps what is later. The core follows with its next heartbeat.
    pub(crate) fn learn_roster(&self, other: &Roster) {
        let mut known = self.learn();
        if let Some(later) = known.roster.updated_by(other) {
            known.directory.enter(&later.system, self.process.node);
            known.roster = later.into();
        }
    }

    /// The proposer of a change passes it on too, but may fail first.
    pub(crate) async fn read_roster(self: Arc<Self>) {
        loop {
            if let Some(stored) = self.read_system(system::roster) {
                self.learn_stored_roster(&stored);
            }
            self.tick(READ_MS).await;
        }
    }

    /// The system range's rows do not say where it is. In a separated copy, they name the original.
    pub(crate) fn learn_stored_roster(&self, stored: &Roster) {
        let system = Arc::clone(&self.known().directory.system.descriptor);
        self.learn_roster(&Roster { system, cluster: self.roster().cluster, ..stored.clone() });
    }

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
        let replaces = self.roster().rival_of(&applicant);
        if let Some(node) = replaces {
            self.check_dispensable(node).await?;
        }
        self.change_nodes(NodeChange::Admit { applicant, replaces }).await
    }

    /// A leader has all acknowledged writes of its range. Nodes that merely answer may lack some.
    async fn check_dispensable(self: &Arc<Self>, node: NodeNumber) -> Result<(), AdminError> {
        let survey = self.survey().await;
        if survey.report(node).is_some() || self.known().reaches(node) {
            return Err(NodeRefusal::AddressInUse(node).into());
        }
        let mut ranges = Vec::new();
        for range in survey.ranges.iter().filter(|it| it.descriptor.replica_on(node).is_some()) {
            let voters = survey.availability(&range.descriptor);
            if range.leader.is_none() || !voters.has_quorum() {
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
