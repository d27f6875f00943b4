//! Checks that store and log agree after every crash:
//!
//! - A store is never durable beyond its member's log, because no log might lead to such a state.
//! - A log keeps every entry that is not durable in its store.
//! - A store's acknowledged state is there when its member restarts.

use std::collections::BTreeMap;

use quorate_raft::{EntryId, LogIndex};

use super::Verdict;
use super::recovery::DiskImage;
use crate::places::first_id_of;
use crate::violation::Checker;

const CHECKER: Checker = Checker::StorePosition;

#[derive(Debug, Default)]
pub(crate) struct StorePosition {
    /// By member: the last entry that is durable in its store.
    durable: BTreeMap<usize, LogIndex>,
}

impl StorePosition {
    pub(crate) fn durable(&self, place: usize) -> LogIndex {
        self.durable.get(&place).copied().unwrap_or_default()
    }

    /// A member begins to flush the state after `at`.
    pub(crate) fn asked(
        place: usize,
        at: LogIndex,
        applied: LogIndex,
        disk: &DiskImage,
    ) -> Verdict {
        CHECKER.require(applied == at, || {
            format!("{} flushes {at} while it has applied {applied}", first_id_of(place))
        })?;
        within_log(place, at, disk)
    }

    /// The store has everything up to here, according to a flush or to the log's record of a
    /// snapshot.
    pub(crate) fn reached(&mut self, place: usize, at: LogIndex) {
        self.durable.insert(place, self.durable(place).max(at));
    }

    pub(crate) fn disk_lost(&mut self, place: usize) {
        self.durable.remove(&place);
    }

    /// A member truncates its log after `at`.
    pub(crate) fn compaction_asked(&self, place: usize, at: LogIndex) -> Verdict {
        let (member, durable) = (first_id_of(place), self.durable(place));
        CHECKER.require(at <= durable, || {
            format!("{member} truncates its log at {at}, while its store has only {durable}")
        })
    }

    /// A member installs a snapshot, which its log must already record durably.
    pub(crate) fn installed(&self, place: usize, at: LogIndex, disk: &DiskImage) -> Verdict {
        let (member, base) = (first_id_of(place), disk.base.last);
        CHECKER.require(self.durable(place) >= at && base.index >= at, || {
            format!("{member} installs a state of {at}, while its log durably begins at {base}")
        })
    }

    /// A member restarts with the state after `found`, maybe that of an interrupted flush.
    pub(crate) fn started(&mut self, place: usize, found: EntryId, disk: &DiskImage) -> Verdict {
        let before = self.durable.insert(place, found.index).unwrap_or_default();
        CHECKER.require(found.index >= before, || {
            format!("{} starts with {found}, but had stored {before}", first_id_of(place))
        })?;
        within_log(place, found.index, disk)
    }
}

fn within_log(place: usize, at: LogIndex, disk: &DiskImage) -> Verdict {
    let (member, last) = (first_id_of(place), disk.last());
    CHECKER.require(at.0 <= last, || {
        format!("the store of {member} has {at}, while its log durably ends at {last}")
    })
}

#[cfg(test)]
mod tests {
    use super::super::samples::{entry, log_write, snapshot};
    use super::*;
    use crate::member::LogWork;

    fn disk_with(entries: u64) -> DiskImage {
        let mut disk = DiskImage::default();
        for index in 1..=entries {
            disk.take_in(&log_write(None, &[entry(1, index, "a")]), &[]);
        }
        disk
    }

    #[test]
    fn a_store_beyond_the_log_is_found() {
        let index = LogIndex(2);
        assert_eq!(StorePosition::asked(0, index, index, &disk_with(2)), Ok(()));
        assert!(StorePosition::asked(0, index, index, &disk_with(1)).is_err());
        assert!(StorePosition::asked(0, index, LogIndex(1), &disk_with(2)).is_err(), "not applied");
        let found = EntryId::new(1, 2);
        assert_eq!(StorePosition::default().started(0, found, &disk_with(2)), Ok(()));
        assert!(StorePosition::default().started(0, found, &disk_with(1)).is_err());
    }

    #[test]
    fn a_store_that_lost_what_it_acknowledged_is_found() {
        let mut checker = StorePosition::default();
        checker.reached(0, LogIndex(2));
        assert!(checker.started(0, EntryId::new(1, 1), &disk_with(2)).is_err());
        assert_eq!(checker.started(0, EntryId::new(1, 2), &disk_with(2)), Ok(()));
        checker.disk_lost(0);
        assert_eq!(checker.started(0, EntryId::default(), &disk_with(0)), Ok(()));
    }

    #[test]
    fn a_log_cut_beyond_the_store_is_found() {
        let mut checker = StorePosition::default();
        checker.reached(0, LogIndex(2));
        assert_eq!(checker.compaction_asked(0, LogIndex(2)), Ok(()));
        assert!(checker.compaction_asked(0, LogIndex(3)).is_err());
    }

    #[test]
    fn a_state_installed_before_the_log_says_so_is_found() {
        let mut checker = StorePosition::default();
        let mut disk = disk_with(2);
        assert!(checker.installed(0, LogIndex(2), &disk).is_err());
        disk.take_in(&LogWork::Compact(snapshot(1, 2)), &[]);
        checker.reached(0, LogIndex(2));
        assert_eq!(checker.installed(0, LogIndex(2), &disk), Ok(()));
    }
}
