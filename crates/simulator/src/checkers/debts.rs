//! Checks that a member that has lost acknowledged entries still votes as if it had them. Only then
//! does its debt count as a kept promise. It may give up only entries that are not committed.

use std::collections::BTreeMap;

use quorate_raft::{EntryId, Envelope, Message, NodeId, Term};

use super::Verdict;
use crate::violation::Checker;

#[derive(Debug, Default)]
pub(crate) struct Debts {
    /// By member: the entries that it has lost, until its log is as up to date again.
    lost: BTreeMap<usize, Vec<EntryId>>,
    /// The last entry of each candidate in each term.
    candidates: BTreeMap<(NodeId, Term), EntryId>,
}

impl Debts {
    pub(crate) fn lost(&mut self, place: usize, entries: impl Iterator<Item = EntryId>) {
        self.lost.entry(place).or_default().extend(entries);
    }

    /// The member's log durably ends with this entry.
    pub(crate) fn reached(&mut self, place: usize, last: EntryId) {
        if let Some(lost) = self.lost.get_mut(&place) {
            lost.retain(|id| *id > last);
        }
    }

    pub(crate) fn disk_lost(&mut self, place: usize) {
        self.lost.remove(&place);
    }

    pub(crate) fn sent(
        &mut self,
        place: usize,
        envelope: &Envelope,
        is_committed: impl Fn(EntryId) -> bool,
    ) -> Verdict {
        let candidate = match envelope.message {
            Message::VoteRequest { last, .. } => {
                self.candidates.insert((envelope.from, envelope.term), last);
                envelope.from
            }
            Message::VoteResponse { granted: true } => envelope.to,
            _ => return Ok(()),
        };
        let Some(&last) = self.candidates.get(&(candidate, envelope.term)) else { return Ok(()) };
        self.accepts(place, last, is_committed)
    }

    /// The member regards a log that ends with `last` as up to date.
    pub(crate) fn accepts(
        &self,
        place: usize,
        last: EntryId,
        is_committed: impl Fn(EntryId) -> bool,
    ) -> Verdict {
        let mut lost = self.lost.get(&place).into_iter().flatten();
        let betrayed = lost.rfind(|&&id| id > last && is_committed(id));
        Checker::DurablePromises.require(betrayed.is_none(), || {
            format!(
                "n{} accepts a log that ends with {last}, although it had acknowledged the \
                 committed entry {}",
                place + 1,
                betrayed.copied().unwrap_or_default()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::envelope;
    use super::*;

    #[test]
    fn a_vote_against_a_lost_committed_entry_is_found() {
        let (mut checker, lost) = (Debts::default(), EntryId::new(1, 5));
        checker.lost(0, [lost].into_iter());
        let candidacy = Message::VoteRequest { last: EntryId::new(1, 4), transfer: false };
        assert_eq!(checker.sent(1, &envelope(2, 1, 2, candidacy.clone()), |_| true), Ok(()));
        assert!(checker.sent(0, &envelope(1, 2, 3, candidacy), |_| true).is_err(), "for itself");
        let vote = envelope(1, 2, 2, Message::VoteResponse { granted: true });
        assert!(checker.sent(0, &vote, |_| true).is_err());
        assert_eq!(checker.sent(0, &vote, |_| false), Ok(()), "it is not committed");
        checker.reached(0, EntryId::new(1, 4));
        assert!(checker.sent(0, &vote, |_| true).is_err(), "it is not paid yet");
    }
}
