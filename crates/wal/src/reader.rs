//! Reads entries while the writer appends. Readers share the index and the open files with the
//! writer, and hold no lock while they wait for the disk.

use std::ops::RangeInclusive;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use quorate_disk::DiskError;
use quorate_raft::{Entry, EntryId, GroupId, LogIndex};

use crate::GROUP;
use crate::config::Identity;
use crate::error::{Damage, WalError};
use crate::index::{Index, Location};
use crate::pending::Extent;
use crate::record::{RecordKind, decode_entry, record_checksum};
use crate::recovery::verify;
use crate::segment_files::SegmentFiles;

/// Bytes that each entry counts in addition to its own, so that a limit on bytes also limits the
/// number of small entries.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 64;

/// Shared by the writer and its readers.
pub(crate) struct Shared {
    pub(crate) index: Index,
    /// The segment and the offset at which the durable batches end.
    pub(crate) end: (u32, u32),
    pub(crate) poisoned: bool,
    /// A segment whose file has vanished or lost its end. It takes no more batches.
    pub(crate) lost_segment: Option<u32>,
}

/// Reads entries of a log. Cheap to clone and to send to another thread.
#[derive(Clone)]
pub struct WalReader {
    shared: Arc<RwLock<Shared>>,
    files: Arc<SegmentFiles>,
    pub(crate) identity: Identity,
}

/// An entry to be read.
#[derive(Clone, Copy)]
pub(crate) struct Wanted {
    pub(crate) id: EntryId,
    pub(crate) location: Location,
}

impl WalReader {
    pub(crate) fn new(
        index: Index,
        files: SegmentFiles,
        end: (u32, u32),
        identity: Identity,
    ) -> Self {
        let shared =
            Arc::new(RwLock::new(Shared { index, end, poisoned: false, lost_segment: None }));
        Self { shared, files: Arc::new(files), identity }
    }

    pub(crate) fn files(&self) -> &SegmentFiles {
        &self.files
    }

    /// Returns the entries from `from` to `to`, at least one, and stops after the entry that
    /// reaches `bytes_max`.
    ///
    /// # Errors
    /// [`WalError::OutOfRange`] if `from` was compacted, or `from` or `to` is not yet written;
    /// [`WalError::Corrupt`] if an entry is damaged; [`WalError::Disk`].
    pub fn read(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        let mut entries = Vec::new();
        for run in self.plan(from, to, bytes_max)? {
            self.read_run(&run, &mut entries)?;
        }
        Ok(entries)
    }

    /// As [`read`](Self::read), but ends before a damaged entry, unless that is the first.
    ///
    /// # Errors
    /// As there. [`WalError::damaged_entry`] names the entry.
    pub fn read_intact(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        let mut entries = Vec::new();
        for run in self.plan(from, to, bytes_max)? {
            match self.read_run(&run, &mut entries) {
                Err(WalError::Corrupt { .. }) if !entries.is_empty() => break,
                read => read?,
            }
        }
        Ok(entries)
    }

    /// The numbers of the segments that are in use.
    pub fn segments(&self) -> RangeInclusive<u32> {
        let Shared { index, end: (last, _), .. } = &*self.shared();
        index.oldest_segment().unwrap_or(*last)..=*last
    }

    /// Reads a segment into memory, and checks its records and both copies of its header and
    /// directories. Returns the bytes checked: 0 if the segment is not in use.
    ///
    /// # Errors
    /// [`WalError::Corrupt`], [`WalError::Disk`].
    pub fn scrub(&self, segment: u32) -> Result<usize, WalError> {
        if !self.segments().contains(&segment) {
            return Ok(0);
        }
        let (last, end) = self.shared().end;
        let (path, end) = (self.files.path(segment), (segment == last).then_some(end));
        let file = self.files.open(segment).map_err(WalError::Disk);
        let checked = file.and_then(|file| verify(&*file, &path, end));
        // Its file may have been recycled meanwhile.
        if self.segments().contains(&segment) { checked } else { Ok(0) }
    }

    pub(crate) fn shared(&self) -> RwLockReadGuard<'_, Shared> {
        self.shared.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn shared_mut(&self) -> RwLockWriteGuard<'_, Shared> {
        self.shared.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn plan(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Vec<Wanted>>, WalError> {
        let shared = self.shared();
        if shared.poisoned {
            return Err(WalError::Poisoned);
        }
        plan(&shared.index, from, to, bytes_max)
    }

    fn read_run(&self, run: &[Wanted], entries: &mut Vec<Entry>) -> Result<(), WalError> {
        read_run(&self.files, GROUP, run, entries, |wanted| self.gone(wanted))
    }

    /// The error for an entry that is no longer where the index had it.
    fn gone(&self, wanted: &Wanted) -> Option<WalError> {
        let shared = self.shared();
        let now = shared.index.wanted(wanted.id.index).map(|now| now.location);
        (now != Some(wanted.location)).then(|| shared.index.out_of_range(wanted.id.index))
    }
}

/// Groups the entries into runs that are contiguous on disk, so that each run takes one read.
pub(crate) fn plan(
    log: &Index,
    from: LogIndex,
    to: LogIndex,
    bytes_max: usize,
) -> Result<Vec<Vec<Wanted>>, WalError> {
    let mut runs: Vec<Vec<Wanted>> = Vec::new();
    let mut bytes_planned = 0;
    let mut index = from;
    while index <= to.max(from) && (runs.is_empty() || bytes_planned < bytes_max) {
        let wanted = log.wanted(index).ok_or_else(|| log.out_of_range(index))?;
        bytes_planned += ENTRY_OVERHEAD_BYTES + wanted.location.bytes as usize;
        match runs.last_mut() {
            Some(run) if run.last().is_some_and(|last| last.is_followed_by(&wanted)) => {
                run.push(wanted);
            }
            _ => runs.push(vec![wanted]),
        }
        index = index.next();
    }
    Ok(runs)
}

/// Appends the entries of a run, up to the first damaged one. `gone` returns the error for an entry
/// that was compacted, and its segment recycled, during the read.
pub(crate) fn read_run(
    files: &SegmentFiles,
    group: GroupId,
    run: &[Wanted],
    entries: &mut Vec<Entry>,
    gone: impl Fn(&Wanted) -> Option<WalError>,
) -> Result<(), WalError> {
    let damaged = |wanted: &Wanted, why| {
        gone(wanted).unwrap_or_else(|| WalError::Corrupt {
            file: files.path(wanted.location.segment),
            offset: u64::from(wanted.location.offset),
            why,
        })
    };
    let Some(first) = run.first() else { return Ok(()) };
    let file = files.open(first.location.segment).map_err(|error| match error {
        // Peers can replace the entries of a missing segment.
        DiskError::NotFound { .. } => damaged(first, Damage::Record { entry: first.id }),
        error => gone(first).unwrap_or(WalError::Disk(error)),
    })?;
    let mut bytes = vec![0; run.iter().map(|wanted| wanted.location.bytes as usize).sum()];
    let count = file.read_at(u64::from(first.location.offset), &mut bytes)?;
    let mut rest = &bytes[..count];
    for wanted in run {
        let length = (wanted.location.bytes as usize).min(rest.len());
        let (record, after) = rest.split_at(length);
        rest = after;
        let sum = record_checksum(RecordKind::Entry, group, wanted.id, record);
        if sum != wanted.location.checksum {
            return Err(damaged(wanted, Damage::Record { entry: wanted.id }));
        }
        let entry = decode_entry(wanted.id, record)
            .map_err(|source| damaged(wanted, Damage::Undecodable { entry: wanted.id, source }))?;
        entries.push(entry);
    }
    Ok(())
}

impl Shared {
    pub(crate) fn extent(&self) -> Extent {
        Extent { after: self.index.snapshot().last.index, last: self.index.last().index }
    }
}

impl Index {
    pub(crate) fn wanted(&self, index: LogIndex) -> Option<Wanted> {
        let location = self.location(index)?;
        let term = self.term(index)?;
        Some(Wanted { id: EntryId { term, index }, location })
    }

    fn out_of_range(&self, index: LogIndex) -> WalError {
        let (after, last) = (self.snapshot().last.index, self.last().index);
        WalError::OutOfRange { index, after, last }
    }
}

impl Wanted {
    /// Whether the bytes of `next` directly follow on disk.
    fn is_followed_by(&self, next: &Self) -> bool {
        let (last, next) = (&self.location, &next.location);
        last.segment == next.segment
            && u64::from(last.offset) + u64::from(last.bytes) == u64::from(next.offset)
    }
}
