//! Decides whether an operator may make one stopped member the only one of its group.
//!
//! Such a recovery beside a living majority loses writes. So the survivor asks the other members
//! first, and counts every doubt against the recovery.
//!
//! For example, an operator recovers A, because B and C seem to be gone. If B answers, A and B are a
//! majority, and starting A is enough. If B accepts the connection but stays silent, it may be paused,
//! and could later serve with C. Both answers forbid the recovery. If no member listens at either
//! address, A may continue alone.

use quorate_raft::{Configuration, NodeId};

/// What a call to one of a member's addresses has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// No member of this group listens there.
    Absent,
    Timeout,
    /// A process listens there, and the caller lacks the certificates to ask it.
    NeedsCertificates,
    /// The member has answered.
    Up(Up),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Unreachable, or a member of another cluster.
    None,
    /// Accepts connections but does not answer.
    Silence,
    /// Running. A member that accepts connections, but cannot be asked for lack of the right
    /// certificates, counts as running with all its data.
    Up(Up),
}

/// The state of a running member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Up {
    /// How many times its cluster was recovered by force.
    pub recoveries: u64,
    /// Whether it has never lost its data, and so takes part in elections.
    pub can_elect: bool,
}

/// Why the answers of the members forbid a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This member may be paused, and could continue later.
    Silent(NodeId),
    /// This member belongs to the group after another recovery.
    RecoveredAlready(NodeId),
    /// Unlike the survivor, this voter has never lost its data.
    BetterSurvivor(NodeId),
    /// Starting the survivor is enough.
    MajorityIsThere {
        /// Available voters, including the survivor.
        up: usize,
        /// All voters.
        voters: usize,
    },
}

/// The stopped member that an operator wants to recover.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub id: NodeId,
    /// The latest configuration in its log.
    pub configuration: &'a Configuration,
    /// Whether it lost its data once, and so has no vote.
    pub has_lost_data: bool,
}

/// Combines the replies from all addresses of one member.
pub fn answer_of(replies: impl IntoIterator<Item = Reply>) -> Answer {
    let mut answer = Answer::None;
    for reply in replies {
        match reply {
            Reply::Up(state) => return Answer::Up(state),
            // A paused member may have more data, so no failure at another address hides it.
            Reply::Timeout => answer = Answer::Silence,
            Reply::NeedsCertificates if answer == Answer::None => {
                answer = Answer::Up(Up { recoveries: 0, can_elect: true });
            }
            Reply::NeedsCertificates | Reply::Absent => {}
        }
    }
    answer
}

impl Candidate<'_> {
    /// Checks whether the answers of the other members allow a recovery.
    ///
    /// # Errors
    /// A recovery is unnecessary or unsafe.
    pub fn check(
        &self,
        answers: impl IntoIterator<Item = (NodeId, Answer)>,
    ) -> Result<(), Refusal> {
        let mut available = Vec::from_iter((!self.has_lost_data).then_some(self.id));
        for (member, answer) in answers {
            let state = match answer {
                Answer::None => continue,
                Answer::Silence => return Err(Refusal::Silent(member)),
                Answer::Up(state) => state,
            };
            if state.recoveries > self.configuration.recoveries() {
                return Err(Refusal::RecoveredAlready(member));
            }
            if state.can_elect && self.has_lost_data && self.configuration.is_voter(member) {
                return Err(Refusal::BetterSurvivor(member));
            }
            if state.can_elect {
                available.push(member);
            }
        }
        // A joint configuration needs a majority of both halves.
        let Configuration { voters, outgoing, .. } = self.configuration;
        let [up, outgoing_up] =
            [voters, outgoing].map(|half| available.iter().filter(|id| half.contains(id)).count());
        let is_majority = |up: usize, all: usize| all == 0 || up > all / 2;
        if is_majority(up, voters.len()) && is_majority(outgoing_up, outgoing.len()) {
            return Err(Refusal::MajorityIsThere { up, voters: voters.len() });
        }
        Ok(())
    }
}
