//! Remembers the store's revision and digest at recent positions of the log. Members apply entries
//! at different times, so they can only compare what each had at the same position.

use std::collections::VecDeque;

use quorate_kv::{Kv, Revision};
use quorate_raft::LogIndex;
use quorate_registry::Registry;

use super::guard::Guard;

/// Changes that are remembered: more than a member applies while a peer's question travels.
const FINGERPRINTS_MAX: usize = 32_768;

/// Identifies the keys and leases of a member after a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// The store's revision.
    pub revision: Revision,
    /// The running checksum of all changes: [`Kv::digest`], combined with [`Registry::digest`].
    pub digest: u64,
}

/// All checksums after a log entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checksums {
    fingerprint: Fingerprint,
    /// See [`Fingerprints::state_digest_at`].
    state: u64,
}

impl Checksums {
    pub(super) fn of(kv: &Kv, registry: &Registry, guard: &Guard) -> Self {
        let digest = kv.digest() ^ registry.digest();
        Self {
            fingerprint: Fingerprint { revision: kv.revision(), digest },
            state: registry.digest() ^ kv.lease_digest() ^ u64::from(guard.users_checksum()),
        }
    }
}

/// The recent fingerprints of a database, since it was opened or installed a snapshot.
#[derive(Debug)]
pub struct Fingerprints {
    /// Each holds from its index until the next one. Never empty; the indexes never fall.
    recent: VecDeque<(LogIndex, Checksums)>,
}

impl Fingerprints {
    pub(super) fn starting_at(index: LogIndex, checksums: Checksums) -> Self {
        Self { recent: VecDeque::from([(index, checksums)]) }
    }

    pub(super) fn record(&mut self, index: LogIndex, checksums: Checksums) {
        if self.recent.len() == FINGERPRINTS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((index, checksums));
    }

    /// The index of the last command for keys, leases, users or the registry, or of the state that was loaded.
    pub fn last_index(&self) -> LogIndex {
        self.recent.back().expect("the first fingerprint is only replaced by later ones").0
    }

    /// The fingerprint after the entry at `index`, which the database must have applied. `None` if
    /// that was too long ago.
    pub fn at(&self, index: LogIndex) -> Option<Fingerprint> {
        Some(self.checksums_at(index)?.fingerprint)
    }

    /// As [`Fingerprints::at`], for a checksum of the state beside the keys: the registry, users,
    /// roles and leases. It depends only on their content, so a difference proves that members differ.
    pub fn state_digest_at(&self, index: LogIndex) -> Option<u64> {
        Some(self.checksums_at(index)?.state)
    }

    fn checksums_at(&self, index: LogIndex) -> Option<Checksums> {
        let later = self.recent.partition_point(|&(from, _)| from <= index);
        Some(self.recent[later.checked_sub(1)?].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(digest: u64) -> Checksums {
        Checksums { fingerprint: Fingerprint { revision: Revision(1), digest }, state: !digest }
    }

    #[test]
    fn a_fingerprint_holds_until_the_next_and_old_ones_are_unknown() {
        let mut fingerprints = Fingerprints::starting_at(LogIndex(5), fingerprint(5));
        fingerprints.record(LogIndex(8), fingerprint(8));
        let digests = [4, 5, 7, 8, 9].map(|index| Some(fingerprints.at(LogIndex(index))?.digest));
        assert_eq!(digests, [None, Some(5), Some(5), Some(8), Some(8)]);
        for index in (9..).take(FINGERPRINTS_MAX - 1) {
            fingerprints.record(LogIndex(index), fingerprint(index));
        }
        assert_eq!(fingerprints.at(LogIndex(7)), None);
        assert_eq!(fingerprints.at(LogIndex(8)), Some(fingerprint(8).fingerprint));
        assert_eq!(fingerprints.state_digest_at(LogIndex(8)), Some(!8));
    }
}
