//! Checks that every proposal and every read ends exactly once, unless its member dies. A
//! superseded or dropped proposal is never applied, and a committed one is applied as the reported
//! entry. The commands of a queue are committed in their order.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::{ProposalOutcome, ReadId, RequestId};

use super::Verdict;
use super::state_machine_safety::StateMachineSafety;
use crate::schedule::Place;
use crate::violation::Checker;
use crate::workload::OperationId;

const CHECKER: Checker = Checker::Outcomes;

#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    open_proposals: BTreeSet<RequestId>,
    /// Each with the number of the member's life, because lives may use the same read IDs.
    open_reads: BTreeSet<(u64, ReadId)>,
    ended: BTreeMap<RequestId, ProposalOutcome>,
    /// The last command that each member's queue has seen committed.
    queued_last: BTreeMap<Place, OperationId>,
}

impl Outcomes {
    pub(crate) fn proposed(&mut self, request: RequestId) {
        self.open_proposals.insert(request);
    }

    pub(crate) fn proposal_ended(
        &mut self,
        request: RequestId,
        outcome: ProposalOutcome,
    ) -> Verdict {
        CHECKER.require(self.open_proposals.remove(&request), || {
            let before = self.ended.get(&request);
            format!("{request:?} ended as {outcome:?}, but is not open; before: {before:?}")
        })?;
        self.ended.insert(request, outcome);
        Ok(())
    }

    /// Operations are numbered in the order in which they are queued.
    pub(crate) fn queued_committed(&mut self, place: Place, operation: OperationId) -> Verdict {
        let before = self.queued_last.insert(place, operation);
        CHECKER.require(before < Some(operation), || {
            format!("the queued {operation:?} is committed after the later {before:?}")
        })
    }

    pub(crate) fn read_asked(&mut self, life: u64, read: ReadId) {
        self.open_reads.insert((life, read));
    }

    pub(crate) fn read_ended(&mut self, life: u64, read: ReadId) -> Verdict {
        let was_open = self.open_reads.remove(&(life, read));
        CHECKER.require(was_open, || format!("read {read:?} ended, but is not open"))
    }

    /// A member died, so its proposals and reads have no reported end.
    pub(crate) fn died(&mut self, life: u64, boot: u64) {
        self.open_proposals.retain(|request| request.boot != boot);
        self.open_reads.retain(|&(of, _)| of != life);
    }

    /// Whether a proposal or a read has not ended yet.
    pub(crate) fn any_open(&self) -> bool {
        !self.open_proposals.is_empty() || !self.open_reads.is_empty()
    }

    /// Checks at the end of the run, when all members have died, that nothing is open.
    pub(crate) fn check(&self, applied: &StateMachineSafety) -> Verdict {
        CHECKER.require(!self.any_open(), || {
            format!("never ended: {:?} {:?}", self.open_proposals, self.open_reads)
        })?;
        self.compare(applied)
    }

    /// Compares the reported outcomes with the applied entries.
    pub(crate) fn compare(&self, applied: &StateMachineSafety) -> Verdict {
        for (request, outcome) in &self.ended {
            let id = applied.requests.get(request).and_then(|index| applied.id_at(*index));
            let is_true = match outcome {
                ProposalOutcome::Committed(reported) => id == Some(*reported),
                ProposalOutcome::Superseded | ProposalOutcome::Dropped(_) => id.is_none(),
                ProposalOutcome::Unknown => true,
            };
            CHECKER.require(is_true, || {
                format!("{request:?} ended as {outcome:?}, but is applied as {id:?}")
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{entry, request};
    use super::*;
    use quorate_raft::{DropReason, EntryId, SnapshotMeta};

    #[test]
    fn a_second_end_is_found() {
        let mut checker = Outcomes::default();
        checker.proposed(request(1));
        assert_eq!(checker.proposal_ended(request(1), ProposalOutcome::Unknown), Ok(()));
        assert!(checker.proposal_ended(request(1), ProposalOutcome::Unknown).is_err());
        checker.read_asked(1, ReadId(1));
        assert_eq!(checker.read_ended(1, ReadId(1)), Ok(()));
        assert!(checker.read_ended(1, ReadId(1)).is_err());
    }

    #[test]
    fn what_never_ends_is_found_unless_its_member_died() {
        let mut checker = Outcomes::default();
        checker.proposed(request(1));
        checker.read_asked(7, ReadId(1));
        let applied = StateMachineSafety::new(1, &SnapshotMeta::default());
        assert!(checker.check(&applied).is_err());
        checker.died(7, 1);
        assert_eq!(checker.check(&applied), Ok(()));
    }

    #[test]
    fn an_outcome_that_the_log_belies_is_found() {
        let mut applied = StateMachineSafety::new(1, &SnapshotMeta::default());
        applied.applied(0, &entry(1, 1, "a")).unwrap();
        let ended_as = |outcome| {
            let mut checker = Outcomes::default();
            checker.proposed(request(1));
            checker.proposal_ended(request(1), outcome).unwrap();
            checker.check(&applied)
        };
        assert_eq!(ended_as(ProposalOutcome::Unknown), Ok(()));
        assert_eq!(ended_as(ProposalOutcome::Committed(EntryId::new(1, 1))), Ok(()));
        assert!(ended_as(ProposalOutcome::Committed(EntryId::new(2, 1))).is_err());
        assert!(ended_as(ProposalOutcome::Superseded).is_err());
        assert!(ended_as(ProposalOutcome::Dropped(DropReason::NoLeader)).is_err());
    }
}
