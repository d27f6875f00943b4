//! Records the past events that the invariants need, as a part of every state.

use quorate_raft::{LogIndex, Message};

use super::clients::Promises;
use super::facts::{Facts, Members, Prefix};
use super::network::Wire;
use super::options::MEMBERS_MAX;
use crate::checkers::Verdict;
use crate::violation::{Checker, Violation};

/// Possible terms, including 0.
const TERMS_MAX: usize = 8;

/// The leaders, votes, committed entries and outcomes so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    /// By term: the leader's ID, or 0.
    leaders: [u8; TERMS_MAX],
    /// By term and voter: the candidate's ID, or 0.
    votes: [[u8; MEMBERS_MAX]; TERMS_MAX],
    /// By index: the committed prefix, and the term of the member that committed it first.
    committed: Vec<(Prefix, u8)>,
    pub(crate) promises: Promises,
}

/// The ID of the member at a place.
fn noted(place: usize) -> u8 {
    u8::try_from(place + 1).expect("members are few")
}

impl History {
    /// Records a leader.
    pub(crate) fn led(&mut self, leader: &Facts) -> Verdict {
        let this = noted(leader.place);
        let known = std::mem::replace(&mut self.leaders[usize::from(leader.term)], this);
        Checker::ElectionSafety.require(known == 0 || known == this, || {
            format!("n{known} and n{this} lead in term {}", leader.term)
        })
    }

    /// Records the vote in a message, if it has one.
    pub(crate) fn sent(&mut self, wire: &Wire) -> Verdict {
        let to = match wire.envelope.message {
            Message::VoteRequest { .. } => wire.from,
            Message::VoteResponse { granted: true } => wire.to,
            _ => return Ok(()),
        };
        let this = noted(to);
        let vote = &mut self.votes[usize::from(wire.term)][wire.from];
        let known = std::mem::replace(vote, this);
        Checker::VoteOnce.require(known == 0 || known == this, || {
            let Wire { envelope, term, .. } = wire;
            format!("{} votes for n{known} and n{this} in term {term}", envelope.from)
        })
    }

    /// Records the entries that a member regards as committed. Returns whether any are new.
    pub(crate) fn committed(&mut self, member: &Facts) -> Result<bool, Violation> {
        let common = member.commit.min(self.committed.len());
        let known = common.checked_sub(1).map(|last| self.committed[last].0);
        let agrees = known.is_none() || known == member.prefix(common);
        Checker::StateMachineSafety.require(agrees, || {
            let id = noted(member.place);
            format!("n{id} has other entries than were committed up to {common}")
        })?;
        let news = member.log.iter().take(member.commit).skip(common);
        self.committed.extend(news.map(|&(_, prefix)| (prefix, member.term)));
        Ok(member.commit > common)
    }

    /// The last entry that any member has regarded as committed.
    pub(crate) fn commit(&self) -> LogIndex {
        LogIndex(self.committed.len() as u64)
    }

    /// Returns the same history after a renaming; `places` has the new place of each member.
    pub(crate) fn renamed(&self, places: &[usize]) -> Self {
        let name = |known: u8| match usize::from(known).checked_sub(1) {
            Some(place) => noted(places[place]),
            None => 0,
        };
        let mut renamed = self.clone();
        for (term, votes) in self.votes.iter().enumerate() {
            renamed.leaders[term] = name(self.leaders[term]);
            for (place, vote) in votes.iter().enumerate() {
                renamed.votes[term][places[place]] = name(*vote);
            }
        }
        renamed
    }

    /// Forgets a member's votes for itself. Its copy may vote again in a term that no peer has seen.
    pub(crate) fn forget_candidacies(&mut self, place: usize) {
        let own = self.votes.iter_mut().map(|votes| &mut votes[place]);
        own.filter(|vote| **vote == noted(place)).for_each(|vote| *vote = 0);
    }

    /// Forgets terms to which no member can return.
    pub(crate) fn forget_before(&mut self, term: u8) {
        let term = usize::from(term);
        self.leaders[..term].fill(0);
        self.votes[..term].fill([0; MEMBERS_MAX]);
    }

    /// Checks that a leader has everything that was committed in earlier terms.
    pub(crate) fn check_leader(&self, leader: &Facts) -> Verdict {
        let earlier = self.committed.iter().rposition(|&(_, term)| term < leader.term);
        let Some(last) = earlier else { return Ok(()) };
        let (prefix, term) = self.committed[last];
        Checker::LeaderCompleteness.require(leader.prefix(last + 1) == Some(prefix), || {
            format!(
                "n{} leads term {} without what was committed up to {} in term {term}",
                noted(leader.place),
                leader.term,
                last + 1
            )
        })
    }
}

/// Checks that a leader's committed entries are on the disks of a quorum of its configuration. A
/// doubtful member counts, because it gives no vote without them.
pub(crate) fn check_durable<'a>(leader: &Facts, group: impl Iterator<Item = &'a Facts>) -> Verdict {
    let wanted = leader.prefix(leader.commit);
    let has = |member: &&Facts| {
        member.is_doubtful
            || (member.durable >= leader.commit && member.prefix(leader.commit) == wanted)
    };
    let holders: Members = group.filter(has).fold(0, |set, member| set | 1 << member.place);
    Checker::DurableCommit.require(leader.is_quorum(holders), || {
        let holders = (0..MEMBERS_MAX).filter(|place| holders >> place & 1 == 1);
        let names: Vec<String> = holders.map(|place| format!("n{}", place + 1)).collect();
        let (id, commit) = (noted(leader.place), leader.commit);
        format!("n{id} commits up to {commit}, which is only on the disks of {names:?}")
    })
}

/// Checks that a follower has on its disk what it has acknowledged to this leader, as entries or in a
/// snapshot. Only a later leader may replace them.
pub(crate) fn check_acknowledged(leader: &Facts, follower: &Facts) -> Verdict {
    let matched = leader.matched[follower.place];
    let has = follower.durable >= matched && follower.prefix(matched) == leader.prefix(matched);
    Checker::DurablePromises.require(has || follower.term > leader.term, || {
        let (leader, follower) = (noted(leader.place), noted(follower.place));
        format!("n{follower} has acknowledged {matched} to n{leader}, but its disk lacks that")
    })
}

/// Checks log matching between two members, at the last entry that has the same term in both logs.
pub(crate) fn check_matching(one: &Facts, other: &Facts) -> Verdict {
    let mut pairs = one.log.iter().zip(&other.log).enumerate().rev();
    let last = pairs.find(|(_, (ours, theirs))| ours.0 == theirs.0);
    let Some((position, (ours, theirs))) = last else { return Ok(()) };
    Checker::LogMatching.require(ours == theirs, || {
        format!(
            "n{} and n{} both have entry {}@{}, but their logs differ before it",
            noted(one.place),
            noted(other.place),
            position + 1,
            ours.0
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_raft::{EntryId, Envelope, GroupId, NodeId, Role, Term};

    use crate::explore::network::Network;

    /// A leader of three with a log of these terms, all of it durable and committed so far.
    fn leader(place: usize, term: u8, log: &[u8], commit: usize) -> Facts {
        let chain = log.iter().scan(0_u64, |before, &of| {
            *before = *before * 10 + u64::from(of);
            Some((of, *before))
        });
        Facts {
            place,
            term,
            term_min: term,
            role: Role::Leader,
            knows_leader: true,
            compacted: 0,
            applied: commit,
            commit,
            log: chain.collect(),
            durable: log.len(),
            voters: 0b111,
            outgoing: 0,
            matched: [0; MEMBERS_MAX],
            receivers: 0,
            requests: 0,
            committed_requests: 0,
            reads: 0,
            writes: false,
            installs: false,
            crashes_left: 0,
            is_doubtful: false,
        }
    }

    fn fired<T>(verdict: Result<T, Violation>) -> Option<Checker> {
        verdict.err().map(|violation| violation.checker)
    }

    #[test]
    fn two_leaders_of_a_term_are_found() {
        let mut history = History::default();
        assert_eq!(fired(history.led(&leader(0, 1, &[1], 0))), None);
        assert_eq!(fired(history.led(&leader(0, 1, &[1], 0))), None);
        assert_eq!(fired(history.led(&leader(1, 2, &[1], 0))), None);
        let second = history.led(&leader(1, 1, &[1], 0));
        assert_eq!(fired(second), Some(Checker::ElectionSafety));
    }

    #[test]
    fn two_votes_in_a_term_are_found() {
        let (mut history, mut network) = (History::default(), Network::new());
        let mut send = |from: u64, to: u64, message: Message| {
            let (from, to) = (NodeId(from), NodeId(to));
            let envelope = Envelope { group: GroupId(0), from, to, term: Term(1), message };
            let number = network.number(envelope.into());
            fired(history.sent(network.wire(number)))
        };
        let request = || Message::VoteRequest { last: EntryId::default(), transfer: false };
        assert_eq!(send(1, 2, request()), None);
        assert_eq!(send(2, 1, Message::VoteResponse { granted: true }), None);
        assert_eq!(send(2, 3, Message::VoteResponse { granted: false }), None);
        let other = Message::VoteResponse { granted: true };
        assert_eq!(send(2, 3, other.clone()), Some(Checker::VoteOnce));
        assert_eq!(send(1, 3, other), Some(Checker::VoteOnce));
    }

    #[test]
    fn what_was_committed_stays_and_leaders_have_it() {
        let mut history = History::default();
        assert_eq!(history.committed(&leader(0, 1, &[1, 1], 2)), Ok(true));
        assert_eq!(history.committed(&leader(1, 1, &[1, 1, 1], 2)), Ok(false));
        let other = history.committed(&leader(1, 2, &[1, 2], 2));
        assert_eq!(fired(other), Some(Checker::StateMachineSafety));
        assert_eq!(fired(history.check_leader(&leader(2, 2, &[1, 1, 2], 0))), None);
        // One of an earlier or the same term need not have it.
        assert_eq!(fired(history.check_leader(&leader(2, 1, &[1], 0))), None);
        let without = history.check_leader(&leader(2, 2, &[1, 2], 0));
        assert_eq!(fired(without), Some(Checker::LeaderCompleteness));
    }

    #[test]
    fn a_commitment_needs_a_quorum_of_disks() {
        let first = leader(0, 1, &[1, 1], 2);
        let behind = leader(1, 1, &[1], 0);
        let durable = |third: Facts| {
            let group = [first.clone(), behind.clone(), third];
            fired(check_durable(&first, group.iter()))
        };
        assert_eq!(durable(leader(2, 1, &[1, 1], 0)), None);
        let unwritten = Facts { durable: 1, ..leader(2, 1, &[1, 1], 0) };
        assert_eq!(durable(unwritten), Some(Checker::DurableCommit));
        assert_eq!(durable(leader(2, 1, &[1, 2], 0)), Some(Checker::DurableCommit));
        let joint = Facts { outgoing: 0b110, ..first.clone() };
        let group = [first.clone(), leader(1, 1, &[1, 1], 0), behind.clone()];
        assert_eq!(fired(check_durable(&joint, group.iter())), Some(Checker::DurableCommit));
    }

    #[test]
    fn acknowledged_entries_stay_until_a_later_term() {
        let first = Facts { matched: [0, 2, 0, 0, 0], ..leader(0, 1, &[1, 1], 1) };
        let kept = |follower: Facts| fired(check_acknowledged(&first, &follower));
        assert_eq!(kept(leader(1, 1, &[1, 1], 0)), None);
        assert_eq!(kept(leader(1, 2, &[1, 2], 0)), None);
        assert_eq!(kept(leader(1, 1, &[1], 0)), Some(Checker::DurablePromises));
        let unwritten = Facts { durable: 1, ..leader(1, 1, &[1, 1], 0) };
        assert_eq!(kept(unwritten), Some(Checker::DurablePromises));
    }

    #[test]
    fn logs_that_part_and_meet_again_are_found() {
        let matching = |one: &[u8], other: &[u8]| {
            fired(check_matching(&leader(0, 9, one, 0), &leader(1, 9, other, 0)))
        };
        assert_eq!(matching(&[1, 1, 2], &[1, 1, 3, 3]), None);
        assert_eq!(matching(&[1, 2, 3], &[1, 1, 3]), Some(Checker::LogMatching));
    }
}
