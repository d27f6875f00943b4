//! Makes a member safe whose disk may be an outdated copy, such as a restored snapshot.
//!
//! Raft relies on each voter to remember its votes, and the entries that it has acknowledged. A copy
//! has forgotten the promises that its *original* made after the copy was taken.
//!
//! # Example
//!
//! n1 leads term 1. It commits entry 2 together with n2, while n3 is cut off. Then an operator restores
//! n2 from a copy that ends with entry 1. If n2 now voted for n3, n3 would lead without entry 2, and
//! overwrite an acknowledged write. So n2 starts *doubtful* ([`Node::doubt`]):
//!
//! 1. It ignores all messages, and does not campaign. To its group it looks as if it were down.
//! 2. Its host asks n1 and n3 for their terms and last entries, twice. n3 has campaigned in term 2,
//!    and n1's log ends with entry 2.
//! 3. n2 takes term 2, and gives no vote in it. A forgotten vote went to a candidate, which had stored
//!    its term before it asked. So no forgotten vote has a later term than the highest answer.
//! 4. n2 [owes](crate::repair) n1's log, and votes as if it had that log. A forgotten acknowledgement
//!    matters only if the entry is on another disk too. So n2 refuses n3 in term 3.
//!
//! n2 now keeps every promise of its original, and is an ordinary member again. Doubtful members
//! answer too, so a whole group can move: the one with the most up-to-date log owes nothing, and wins
//! the election. An entry is lost only if no member has it any more.
//!
//! # Whom it asks
//!
//! It asks the members that the most up-to-date log names, because its own list may be outdated. That
//! includes learners: the original may have promoted one, and no other voter may know. So a host
//! must add each voter as a learner first. It also includes a member whose removal may not be
//! committed, which can still have won the original's vote ([`Node::possible_members`]). It can
//! skip only a learner that [has never started](crate::unstarted).
//!
//! # Why it asks twice
//!
//! The answers are from different moments. With five voters, n2 could miss its own vote:
//!
//! ```text
//!   n1 campaigns in term 2. n2 votes for it, and is rolled back. n3, n4 and n5 tell n2 of term 1.
//!   n3 votes for n1, which wins, and is rolled back as well. It tells n2 of term 1.
//! ```
//!
//! The second pass begins after n1's answer, and so finds term 2 at n3.
//!
//! That argument needs n1's answer to be its last word. If n1 is a copy too, its original may still
//! run, and use n2's promises later. So a copy's answer counts only once that copy has reached all
//! members, which then no longer hear its original ([`Node::may_have_original`]).
//!
//! # A group that has left its copies
//!
//! Say that n1, n2 and n3 are copied, and the group then moves to n4, n5 and n6. The three copies name
//! only each other, and would become a second group. A host that knows further machines can prevent
//! that: it [holds](Node::doubt_and_hold) each copy until it has searched them for a later log.
//!
//! # The host's duties
//!
//! - Store the doubt, and repeat it at each start, until [`Node::remembers_promises`].
//! - Before a member answers a doubtful peer, it must stop hearing that peer's original for good.
//! - After [`Heard::NewPass`], drop the answers to earlier questions.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use crate::configuration::Configuration;
use crate::message::Message;
use crate::node::Node;
use crate::quorum::is_quorum;
use crate::types::{EntryId, HardState, NodeId, Term};
use crate::unstarted::Unstarted;

/// Stands for the unrecorded incarnation of a member that has had a vote.
const STARTED: u64 = u64::MAX;

/// What follows from a peer's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Heard {
    /// Further members must answer.
    Waiting,
    /// All members must be asked again.
    NewPass,
    /// The member is not doubtful any more. It may [owe](Node::owed) entries.
    Settled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Pass {
    First,
    Second,
}

/// Keeps a doubtful member from ending a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Hold {
    UntilRelease,
    /// This peer may have a later log than all members that the copy knows.
    UntilAnswerOf(NodeId),
}

/// What a doubtful member has learned.
///
/// Invariants:
/// - `answered` is a subset of `reached`.
/// - `term` and `last` never fall.
/// - When the member has to wait for a further peer, the first pass begins again.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Doubt {
    pass: Pass,
    hold: Option<Hold>,
    /// The peers that have answered at all, and so no longer hear the original.
    pub(crate) reached: BTreeSet<NodeId>,
    /// The peers whose answers count for this pass.
    pub(crate) answered: BTreeSet<NodeId>,
    /// The highest of all.
    term: Term,
    /// The end of the most up-to-date log, and its possible members.
    last: EntryId,
    configuration: Configuration,
    /// Whether it has stopped waiting for the unstarted learners of that configuration.
    skips_unstarted: bool,
    /// The peer that has called last, until it has answered.
    pub(crate) caller: Option<NodeId>,
}

impl Doubt {
    /// The members of this configuration whose answers a pass needs.
    fn awaited_in(&self, configuration: &Configuration) -> BTreeSet<NodeId> {
        if self.skips_unstarted {
            configuration.promise_holders()
        } else {
            configuration.replicas()
        }
    }

    fn peers(&self, own: NodeId) -> BTreeSet<NodeId> {
        let mut peers = self.awaited_in(&self.configuration);
        peers.remove(&own);
        peers
    }

    /// A caller may have removed a silent member since its last answer, or have replaced all members
    /// that the log names. Only a candidate without a later log has nothing new to tell.
    pub(crate) fn hear_call(&mut self, from: NodeId, message: &Message) {
        if !matches!(message, Message::PreVoteRequest { last, .. } if *last <= self.last) {
            self.caller = Some(from);
        }
    }

    fn begin(&mut self, pass: Pass) -> Heard {
        self.pass = pass;
        self.answered.clear();
        Heard::NewPass
    }
}

impl Node {
    /// Reports that this member's disk may be an outdated copy. Call it before any input.
    pub fn doubt(&mut self) {
        let configuration = self.possible_members();
        if configuration.replicas().iter().eq([&self.config.id]) {
            // No other member could know more.
            return;
        }
        self.begin_doubt(configuration, None);
    }

    /// Like [`doubt`](Self::doubt), but the doubt lasts at least until [`release`](Self::release), also
    /// for a member without peers.
    pub fn doubt_and_hold(&mut self) {
        // A sole voter may have campaigned, and would win as soon as its own vote is durable.
        self.become_follower(self.term(), None);
        self.begin_doubt(self.possible_members(), Some(Hold::UntilRelease));
    }

    /// Whether this member is doubtful, and [held](Self::doubt_and_hold).
    pub fn is_held(&self) -> bool {
        self.doubt.as_ref().is_some_and(|doubt| doubt.hold.is_some())
    }

    /// Lets a held member end its doubt. If the host has found a peer with a `later` configuration, the
    /// hold lasts until that peer has answered.
    pub fn release(&mut self, later: Option<NodeId>) {
        let Some(doubt) = self.doubt.as_mut().filter(|doubt| doubt.hold.is_some()) else { return };
        doubt.hold = later.map(Hold::UntilAnswerOf);
        doubt.caller = later.or(doubt.caller);
        self.settle_if_alone();
    }

    /// A member without peers gets no answer that could end a pass.
    fn settle_if_alone(&mut self) -> Heard {
        let own = self.config.id;
        let doubt = self.doubt.as_ref().expect("only a doubtful member settles");
        if doubt.hold.is_some() || !doubt.configuration.replicas().iter().eq([&own]) {
            return Heard::Waiting;
        }
        self.election_due = self.now;
        self.settle_doubt()
    }

    fn begin_doubt(&mut self, configuration: Configuration, hold: Option<Hold>) {
        self.doubt = Some(Box::new(Doubt {
            pass: Pass::First,
            hold,
            reached: BTreeSet::new(),
            answered: BTreeSet::new(),
            term: self.term(),
            last: self.log.last_id(),
            configuration,
            skips_unstarted: false,
            caller: None,
        }));
    }

    /// Whether this member still waits for answers.
    pub fn is_doubtful(&self) -> bool {
        self.doubt.is_some()
    }

    /// The latest configuration, for the answer to a doubtful peer. Until it is known to be committed,
    /// the members that it removes are listed as learners, and no former voter is unstarted.
    pub fn possible_members(&self) -> Configuration {
        let mut possible = self.log.configuration().clone();
        // A leader appends a configuration only when the one before is committed.
        let open = || self.log.configurations_since(self.log.commit());
        let before = open().zip(open().skip(1)).last().map(|(before, _)| before);
        // A recovery by force has given those members up for good.
        let before = before.filter(|before| before.recoveries() == possible.recoveries());
        let Some(before) = before else { return possible };
        for (&id, member) in &before.members {
            possible.members.entry(id).or_insert_with(|| {
                possible.learners.insert(id);
                member.clone()
            });
            // A founder can vote before any leader has recorded its incarnation.
            let seems_unstarted = before.is_voter(id) && possible.is_unstarted(id);
            if seems_unstarted && self.unstarted != Unstarted::Ordinary {
                possible.members.entry(id).and_modify(|member| member.incarnation = STARTED);
            }
        }
        possible
    }

    /// Whether this member is doubtful, and some peer may still hear its original.
    pub fn may_have_original(&self) -> bool {
        self.doubt.as_ref().is_some_and(|doubt| !doubt.peers(self.id()).is_subset(&doubt.reached))
    }

    /// The peers that a doubtful member should ask repeatedly. A peer that has answered may later
    /// report that a silent member was removed, and a skipped learner may know a later log.
    pub fn members_to_ask(&self) -> BTreeSet<NodeId> {
        let Some(doubt) = &self.doubt else { return BTreeSet::new() };
        let members = doubt.configuration.replicas().into_iter();
        let later = match doubt.hold {
            Some(Hold::UntilAnswerOf(peer)) => Some(peer),
            _ => None,
        };
        members.chain(doubt.caller).chain(later).filter(|&id| id != self.id()).collect()
    }

    /// A peer that has called this doubtful member, and has not answered since. Its answer may end the
    /// wait for silent members.
    pub fn unheard_caller(&self) -> Option<NodeId> {
        self.doubt.as_ref()?.caller
    }

    /// The peers for which a doubtful member waits. If some have never answered, only those.
    pub fn unheard_members(&self) -> BTreeSet<NodeId> {
        let Some(doubt) = &self.doubt else { return BTreeSet::new() };
        let heard = if self.may_have_original() { &doubt.reached } else { &doubt.answered };
        &doubt.peers(self.id()) - heard
    }

    /// Takes a peer's answer: its term, the last entry of its log, and its
    /// [possible members](Self::possible_members).
    pub fn hear_member(
        &mut self,
        peer: NodeId,
        term: Term,
        last: EntryId,
        configuration: &Configuration,
    ) -> Heard {
        // An answer that names further members begins the first pass again, and counts for none.
        let heard = self.reach_member(peer, term, last, configuration);
        let (Heard::Waiting, Some(doubt)) = (heard, &mut self.doubt) else { return heard };
        doubt.answered.insert(peer);
        self.maybe_end_pass()
    }

    /// Begins the second pass, or settles after it, if all awaited peers have answered.
    fn maybe_end_pass(&mut self) -> Heard {
        let doubt = self.doubt.as_mut().expect("only a doubtful member has passes");
        assert!(doubt.answered.is_subset(&doubt.reached), "a peer that answers was reached");
        // A list without voters is not the group's, so its members prove nothing.
        let have_all_answered = !doubt.configuration.voters.is_empty()
            && doubt.peers(self.config.id).is_subset(&doubt.answered);
        match doubt.pass {
            _ if !have_all_answered || doubt.hold.is_some() => Heard::Waiting,
            Pass::First => doubt.begin(Pass::Second),
            Pass::Second => self.settle_doubt(),
        }
    }

    /// Takes an answer that counts for no pass, such as that of a peer that
    /// [may have an original](Self::may_have_original).
    pub fn reach_member(
        &mut self,
        peer: NodeId,
        term: Term,
        last: EntryId,
        configuration: &Configuration,
    ) -> Heard {
        let Some(doubt) = &mut self.doubt else { return Heard::Settled };
        let (members, theirs) = (doubt.configuration.replicas(), configuration.replicas());
        doubt.reached.insert(peer);
        let is_released = doubt.hold.take_if(|hold| *hold == Hold::UntilAnswerOf(peer)).is_some();
        // Until a log has named the members, there is no other peer to ask.
        doubt.caller.take_if(|caller| *caller == peer && !members.is_empty());
        doubt.term = doubt.term.max(term);
        // The most up-to-date log names the members. A peer with an equal log may know more: that
        // the removal at its end is committed.
        let awaited = doubt.awaited_in(&doubt.configuration);
        let has_more =
            !theirs.is_subset(&members) || !doubt.awaited_in(configuration).is_subset(&awaited);
        let knows_removal = last == doubt.last && !theirs.is_empty() && !has_more;
        if last > doubt.last || knows_removal {
            (doubt.last, doubt.configuration) = (last, configuration.clone());
            if has_more {
                // A further learner is asked before it is skipped.
                doubt.skips_unstarted = false;
                // The second pass must begin after the first answers of the further members too.
                return doubt.begin(Pass::First);
            }
        }
        if is_released { self.settle_if_alone() } else { Heard::Waiting }
    }

    /// Stops waiting for [unstarted](crate::unstarted) learners, if that is safe. Call it after each
    /// round of questions, but first give them time to answer: if the others are all rolled back, only
    /// such a learner can report a later log. Does nothing without [`Unstarted::Skipped`].
    pub fn skip_unstarted(&mut self) -> Heard {
        let Some(doubt) = &mut self.doubt else { return Heard::Settled };
        let members = &doubt.configuration;
        if self.unstarted != Unstarted::Skipped || members.promise_holders() == members.replicas() {
            return Heard::Waiting;
        }
        doubt.skips_unstarted = true;
        self.maybe_end_pass()
    }

    /// Stops waiting for the unheard members, if the others are a quorum with this one. Entries that
    /// only the unheard have can then be lost, so an operator must decide it.
    pub fn give_up_unheard(&mut self) -> Heard {
        let Some(doubt) = &self.doubt else { return Heard::Settled };
        let is_heard = |id| id == self.config.id || doubt.reached.contains(&id);
        let may_settle = doubt.hold.is_none() && is_quorum(&doubt.configuration, is_heard);
        if may_settle { self.settle_doubt() } else { Heard::Waiting }
    }

    /// Whether the disk has all that this member may have promised, so that a start needs no doubt.
    pub fn remembers_promises(&self) -> bool {
        self.doubt.is_none()
            && self.owed().is_none()
            && self.durability.hard_state_is_durable()
            && self.durable_index() >= self.paid_at().min(self.log.last())
    }

    /// Takes over the promises that the original may have made, and ends the doubt.
    fn settle_doubt(&mut self) -> Heard {
        let doubt = self.doubt.take().expect("only a doubtful member settles");
        // A vote for itself refuses every candidate of this term.
        let vote = Some(self.config.id);
        if doubt.term > self.term() {
            self.raise_term(doubt.term, vote);
        } else if self.hard_state.vote.is_none() {
            self.set_hard_state(HardState { term: self.term(), vote });
        }
        assert!(self.hard_state.vote.is_some(), "a copy has no vote left in its first term");
        // A damaged log may owe a later entry than any peer has.
        self.owe(self.owed().unwrap_or_default().max(doubt.last));
        let promised = self.owed().unwrap_or_else(|| self.log.last_id());
        assert!(promised >= doubt.last, "a copy votes by the most up-to-date log");
        // The original may have held or renewed a lease until the last answer.
        self.promise_anew();
        Heard::Settled
    }
}
