//! The steps of a repair, as the schedule keeps them.

use quorate_raft::NodeId;
use quorate_replica::repair::{Answer, Question, Round};

use crate::schedule::{LifeNumber, Place};

/// An event of a repair, for one life of a member.
#[derive(Clone, Debug)]
pub(crate) enum RepairTask {
    /// Answers a question.
    Asked { by: Asker, question: Question },
    /// Receives an answer.
    Answered { peer: NodeId, round: Round, answer: Answer },
    /// Does the first action on the log.
    ChangeLog,
    /// Calls the mender.
    Mend,
    /// Does the next step of fetching a state.
    Fetch,
}

/// Where an answer goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker {
    pub(super) place: Place,
    pub(super) life: LifeNumber,
    pub(super) round: Round,
}
