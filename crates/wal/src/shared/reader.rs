//! Reads the entries of any group while the writer appends.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use quorate_raft::repair::Remains;
use quorate_raft::{Entry, GroupId, LogIndex};

use super::GroupLog;
use super::group::Group;
use super::segments::Fill;
use crate::config::Identity;
use crate::error::WalError;
use crate::reader::{plan, read_run};
use crate::segment_files::SegmentFiles;

/// Reads entries of a shared log. Cheap to clone and to send to another thread.
#[derive(Clone)]
pub struct SharedReader {
    state: Arc<RwLock<State>>,
    /// A reader holds this from before it looks up a location until it has used it. So the file
    /// cannot become another segment meanwhile, and appends need not wait.
    file_use: Arc<RwLock<()>>,
    pub(super) files: Arc<SegmentFiles>,
    pub(super) identity: Identity,
}

/// The durable content of the log.
#[derive(Default)]
pub(super) struct State {
    pub(super) groups: BTreeMap<GroupId, Group>,
    /// The segments in use: at least one, without gaps.
    pub(super) segments: BTreeMap<u32, Fill>,
    /// The latest segment that a start would refuse. The writer frees it.
    pub(super) lost_segment: Option<u32>,
    pub(super) poisoned: bool,
}

impl SharedReader {
    pub(super) fn new(state: State, files: SegmentFiles, identity: Identity) -> Self {
        let state = Arc::new(RwLock::new(state));
        Self { state, file_use: Arc::default(), files: Arc::new(files), identity }
    }

    /// Returns the group's entries from `from` to `to`, at least one, and stops after the entry
    /// that reaches `bytes_max`.
    ///
    /// # Errors
    /// As [`WalReader::read`](crate::WalReader::read). An unknown group counts as an empty log.
    pub fn read(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        let mut entries = Vec::new();
        self.read_into(&mut entries, group, from..=to, bytes_max)?;
        Ok(entries)
    }

    /// As [`read`](Self::read), but ends before a damaged entry, unless that is the first.
    ///
    /// # Errors
    /// As there. [`WalError::damaged_entry`] names the entry.
    pub fn read_intact(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        let mut entries = Vec::new();
        match self.read_into(&mut entries, group, from..=to, bytes_max) {
            Err(WalError::Corrupt { .. }) if !entries.is_empty() => Ok(entries),
            read => read.map(|()| entries),
        }
    }

    /// The index of the group's last durable entry; 0 for an unknown group.
    pub fn last_index(&self, group: GroupId) -> LogIndex {
        self.state().groups.get(&group).map_or(LogIndex(0), |found| found.index().last().index)
    }

    /// The numbers of the segments that are in use.
    pub fn segments(&self) -> RangeInclusive<u32> {
        let segments = &self.state().segments;
        let ends = segments.keys().next().zip(segments.keys().next_back());
        ends.map(|(&first, &last)| first..=last).expect("a log has a segment")
    }

    /// Describes a group. Its remains omit unreadable entries, whose errors go to `unreadable`.
    pub(super) fn describe(
        &self,
        id: GroupId,
        group: &Group,
        mut unreadable: impl FnMut(WalError),
    ) -> GroupLog {
        let remains = group.outline().debt.as_ref().map(|debt| {
            let mut remains = Remains::new(debt.ids.clone());
            (remains.commit, remains.written) = (debt.commit, debt.written);
            for copy in group.remains() {
                read_run(&self.files, id, &[copy], &mut remains.entries, |_| None)
                    .unwrap_or_else(&mut unreadable);
            }
            remains
        });
        GroupLog { recovered: group.recovered(), commit: group.outline().commit, remains }
    }

    pub(super) fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn check_usable(&self) -> Result<(), WalError> {
        if self.state().poisoned { Err(WalError::Poisoned) } else { Ok(()) }
    }

    pub(super) fn use_files(&self) -> RwLockReadGuard<'_, ()> {
        self.file_use.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for readers that may still use the segments before `first`, and closes those files.
    pub(super) fn close_before(&self, first: u32) {
        let _exclusive = self.file_use.write().unwrap_or_else(PoisonError::into_inner);
        self.files.forget_before(first);
    }

    fn read_into(
        &self,
        entries: &mut Vec<Entry>,
        group: GroupId,
        indexes: RangeInclusive<LogIndex>,
        bytes_max: usize,
    ) -> Result<(), WalError> {
        self.check_usable()?;
        let _files = self.use_files();
        let (from, to) = indexes.into_inner();
        let runs = match self.state().groups.get(&group) {
            Some(found) => plan(found.index(), from, to, bytes_max),
            None => {
                Err(WalError::OutOfRange { index: from, after: LogIndex(0), last: LogIndex(0) })
            }
        };
        runs?.iter().try_for_each(|run| read_run(&self.files, group, run, entries, |_| None))
    }
}
