//! A member whose disk damaged some of its entries, or its state, and which stays in its group.
//!
//! # A lost end of the log
//!
//! A log with an unreadable entry ends before that entry. But the member may have acknowledged the
//! entry and later ones, and a leader may have counted that.
//!
//! Say that n1 commits entries 4 and 5 together with n2, while n3 is cut off. n2 restarts, and cannot
//! read entry 4. Its log now ends with entry 3, like that of n3. If n2 voted by that log, n3 could win
//! and overwrite two acknowledged writes. So n2 *owes* entry 5, the old end of its log
//! ([`Node::owe`]), until its log is as up to date again:
//!
//! ```text
//!   snapshot            last          owed
//!      |                  |             |
//!   ---+------------------+- - - - - - -+
//!      |   in the log     |    lost     |
//! ```
//!
//! - It votes as if it had the lost entries. So every leader has all committed entries, as before
//!   (paper, section 5.4.1).
//! - It does not campaign, because it could not send them.
//! - Otherwise it follows as usual, and acknowledges only what it has.
//!
//! The debt ends in one of three ways:
//!
//! 1. Copies of the lost entries arrive, from a leader or [from any peer](Node::restore_entries).
//! 2. A quorum without the entries elects a leader. That proves that they were never committed, and
//!    the leader's first entry is more up to date than they are.
//! 3. No member has a copy, and the host [lowers the debt](Node::forgive).
//!
//! This is the protocol-aware recovery of Alagappan and others (FAST 2018), with the election as
//! its quorum of negative answers.
//!
//! # A lost state
//!
//! A committed state is valid whichever member has it. So a member can [adopt](Node::adopt_state)
//! one from any peer, without a leader.

use alloc::vec::Vec;

use crate::entry_ids::EntryIds;
use crate::log::Appended;
use crate::node::{Node, RoleState};
use crate::outcome::ProposalOutcome;
use crate::types::{Entry, EntryId, LogIndex, SnapshotMeta, Term};

/// What a damaged log still tells about its lost end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Remains {
    /// The last entry that the member may have acknowledged. Its index is `u64::MAX` if the damage
    /// hides it.
    pub owed: EntryId,
    /// The last entries of the old log, as far back as their IDs are certain.
    pub ids: EntryIds,
    /// The commit index that the old log knew.
    pub commit: LogIndex,
    /// The last entry that was written completely, and so may have been acknowledged. A power failure
    /// explains only the loss of later ones. 0 if that is unknown.
    pub written: LogIndex,
    /// Intact entries that are not in the log, because one before them is lost.
    pub entries: Vec<Entry>,
}

impl Remains {
    /// For a log that ended with these entries, of which nothing else is known.
    pub fn new(ids: EntryIds) -> Self {
        let (commit, written) = Default::default();
        Self { owed: ids.last(), ids, commit, written, entries: Vec::new() }
    }
}

/// The result of [`Node::adopt_state`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Adoption {
    /// [`Ready::install`](crate::Ready::install) will name the state.
    Accepted,
    /// The log or the state machine has work to finish. Offer the state again.
    Later,
    /// Later entries were handed out already.
    Outdated,
}

/// The state of a member that started with a damaged log, or as a [copy](crate::doubt).
///
/// Invariants:
/// - `owed` is more up to date than the log. So a vote by it is never easier to get.
/// - No copy replaces an entry up to `acknowledged`, because a leader may have counted it.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Loss {
    /// `None` once the log is as up to date.
    owed: Option<EntryId>,
    /// The last entry that a leader was told of since the start.
    acknowledged: LogIndex,
    /// The end of the log when the debt ended.
    paid_at: LogIndex,
}

impl Node {
    /// Reports that the log once ended with `last`, and has lost that end. Call it before any input.
    pub fn owe(&mut self, last: EntryId) {
        self.loss =
            Some(Loss { owed: Some(last), acknowledged: LogIndex(0), paid_at: LogIndex(0) });
        self.settle_debt();
    }

    /// The end that the log has lost, until it is as up to date again.
    pub fn owed(&self) -> Option<EntryId> {
        self.loss?.owed
    }

    /// Owes no more than `last` from now on. This loses committed entries, unless a log that ends
    /// with `last` has all that can still be had.
    pub fn forgive(&mut self, last: EntryId) {
        if let Some(Loss { owed: Some(owed), .. }) = &mut self.loss {
            *owed = last.min(*owed);
            self.settle_debt();
        }
    }

    /// The entry before the log, and all entries in it.
    pub fn entry_ids(&self) -> EntryIds {
        self.log.ids()
    }

    /// Appends copies of entries that this member owes. They follow `previous`, and replace any
    /// others after it. `term` is the latest term of any member that described them.
    ///
    /// Returns false, and changes nothing, if the member owes nothing, if the entries do not
    /// continue its log, or if they would replace entries that are committed or that a leader was
    /// told of since the start.
    pub fn restore_entries(&mut self, term: Term, previous: EntryId, entries: Vec<Entry>) -> bool {
        let Some(Loss { owed: Some(_), acknowledged, .. }) = self.loss else { return false };
        let is_fixed = previous.index < acknowledged.max(self.log.commit());
        if self.fault.is_some() || is_fixed || !self.log.contains(previous) {
            return false;
        }
        self.learn_term(term);
        if !self.is_well_formed(previous, &entries) {
            return false;
        }
        let Ok(Appended::Matched { new_from: Some(from), .. }) =
            self.log.append_from_leader(previous, entries)
        else {
            return false;
        };
        self.durability.entries_changed(from);
        self.settle_debt();
        true
    }

    /// Replaces the state machine's state by a committed one, which must be staged. `term` is the
    /// term of the member that had it. The log stays if it contains the state's last entry.
    pub fn adopt_state(&mut self, term: Term, state: SnapshotMeta) -> Adoption {
        let last = state.last;
        let is_in_log = self.log.contains(last);
        let conflicts = !is_in_log && last.index <= self.log.commit();
        if self.fault.is_some() || last.index < self.log.handed_out() || conflicts {
            return Adoption::Outdated;
        }
        // A start uses a state only if its last entry is durable in the log.
        let is_unsaved = is_in_log && self.durable_index() < last.index;
        if is_unsaved || self.log.is_installing() || self.ready.install.is_some() {
            return Adoption::Later;
        }
        // A leader of an earlier term may lack the state's entries, and must not be followed.
        self.learn_term(term.max(last.term));
        if last.index > self.log.handed_out() {
            self.end_proposals_before(last.term.next(), ProposalOutcome::Unknown);
        }
        self.abandon_load_for_applying();
        if is_in_log {
            self.log.skip_to(last.index);
            self.ready.install = Some(state);
        } else {
            self.log.restore(state.clone());
            self.durability.snapshot_changed(state);
            self.settle_debt();
        }
        Adoption::Accepted
    }

    pub(crate) fn paid_at(&self) -> LogIndex {
        self.loss.map_or(LogIndex(0), |loss| loss.paid_at)
    }

    fn learn_term(&mut self, term: Term) {
        if term > self.term() {
            self.become_follower(term, None);
        }
    }

    /// Records an acknowledgement of the entries up to `matched`.
    pub(crate) fn acknowledge(&mut self, matched: LogIndex) {
        if let Some(loss) = &mut self.loss {
            loss.acknowledged = loss.acknowledged.max(matched);
            self.settle_debt();
        }
    }

    /// Whether the log is known to equal the leader's wherever the leader believes so. After a
    /// loss, the leader may remember other entries than the log now has.
    pub(crate) fn is_as_leader_believes(&self) -> bool {
        self.loss.is_none() || self.log.last_id().term == self.term()
    }

    fn settle_debt(&mut self) {
        let last = self.log.last_id();
        let Some(loss) = &mut self.loss else { return };
        let is_settled = loss.owed.take_if(|owed| *owed <= last).is_some();
        if is_settled {
            loss.paid_at = last.index;
        }
        let follows = matches!(self.role, RoleState::Follower { .. });
        if is_settled && follows && self.log.configuration().is_sole_voter(self.config.id) {
            self.election_due = self.now;
        }
    }
}
