//! Clients' reads. All waiting reads share one request to the core, repeated until they time out.

use std::collections::{BTreeMap, VecDeque};

use quorate_raft::{LogIndex, Millis, ReadId};

/// Pending reads.
///
/// Invariants:
/// - A read with a deadline is in exactly one of `gathering`, `requested` and `confirmed`. Entries
///   without a deadline have ended and are skipped.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    deadlines: BTreeMap<ReadId, Millis>,
    order: VecDeque<(Millis, ReadId)>,
    /// For the next request.
    gathering: Vec<ReadId>,
    /// By the ID of the request to the core.
    requested: BTreeMap<ReadId, Vec<ReadId>>,
    /// By the index that must be applied first.
    confirmed: BTreeMap<LogIndex, Vec<ReadId>>,
}

impl Reads {
    pub(crate) fn count(&self) -> usize {
        self.deadlines.len()
    }

    pub(crate) fn insert(&mut self, read: ReadId, deadline: Millis) {
        let before = self.deadlines.insert(read, deadline);
        assert!(before.is_none(), "read IDs are unique");
        self.order.push_back((deadline, read));
        self.gathering.push(read);
    }

    pub(crate) fn is_gathering(&self) -> bool {
        !self.gathering.is_empty()
    }

    /// Assigns the gathered reads to this request.
    pub(crate) fn request(&mut self, core_read: ReadId) {
        self.requested.insert(core_read, std::mem::take(&mut self.gathering));
    }

    /// Gathers the reads of a failed request again.
    pub(crate) fn request_again(&mut self, core_read: ReadId) {
        let reads = self.requested.remove(&core_read).unwrap_or_default();
        let waiting = reads.into_iter().filter(|read| self.deadlines.contains_key(read));
        self.gathering.extend(waiting);
    }

    /// Lets the reads of this request be served once `index` is applied.
    pub(crate) fn confirm(&mut self, core_read: ReadId, index: LogIndex) {
        let reads = self.requested.remove(&core_read).unwrap_or_default();
        self.confirmed.entry(index).or_default().extend(reads);
    }

    pub(crate) fn take_servable(&mut self, applied: LogIndex) -> Vec<ReadId> {
        let later = self.confirmed.split_off(&LogIndex(applied.0 + 1));
        let servable = std::mem::replace(&mut self.confirmed, later);
        let reads = servable.into_values().flatten();
        reads.filter(|read| self.deadlines.remove(read).is_some()).collect()
    }

    /// The earliest deadline of a read that was pending at the last `take_overdue`, or began later.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.order.front().map(|&(deadline, _)| deadline)
    }

    pub(crate) fn take_overdue(&mut self, now: Millis) -> Vec<ReadId> {
        let mut overdue = Vec::new();
        // Also drops reads that have ended, or each of them would wake the host at its deadline.
        while let Some((_, read)) = self
            .order
            .pop_front_if(|(deadline, read)| *deadline <= now || !self.deadlines.contains_key(read))
        {
            if self.deadlines.remove(&read).is_some() {
                overdue.push(read);
            }
        }
        if !overdue.is_empty() {
            self.gathering.retain(|read| self.deadlines.contains_key(read));
        }
        overdue
    }
}

#[test]
fn only_pending_reads_keep_their_deadlines() {
    let mut reads = Reads::default();
    reads.insert(ReadId(1), Millis(10));
    reads.request(ReadId(9));
    reads.insert(ReadId(2), Millis(20));
    reads.confirm(ReadId(9), LogIndex(1));
    assert_eq!(reads.take_servable(LogIndex(1)), [ReadId(1)]);
    assert_eq!((reads.take_overdue(Millis(0)), reads.next_deadline()), (vec![], Some(Millis(20))));
    assert_eq!((reads.take_overdue(Millis(20)), reads.next_deadline()), (vec![ReadId(2)], None));
}
