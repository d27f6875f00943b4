//! Saves the entries of an earlier run before a leader replaces them. The stored commit index can lag,
//! so after a rollback of the other members, these may be the last copy of acknowledged writes.

use std::path::{Path, PathBuf};

use quorate_disk::{Disk, DiskError, OpenOptions};
use quorate_raft::{Entry, EntryId, EntryIds, GroupId, LogIndex, Persist};

use crate::GROUP;
use crate::config::Identity;
use crate::error::WalError;
use crate::reader::WalReader;
use crate::record::{RecordKind, encode_entry, record_checksum};
use crate::remains::{REPLACED_PREFIX, Summary, encode_record};

/// A file ends with the entry that reaches this size. Later entries were less likely committed.
const FILE_BYTES_MAX: usize = 8 << 20;
const FILES_MAX: usize = 8;

/// Internal: tracks the entries that a log had at the start of this process.
pub struct InheritedEntries {
    log: WalReader,
    /// The last entry that no leader has replaced.
    last: LogIndex,
}

impl InheritedEntries {
    /// Call it before the first write.
    pub fn of(log: WalReader) -> Self {
        let last = log.shared().index.last().index;
        Self { log, last }
    }

    /// Call it before `batch` is appended, with the log's stored commit index. Returns the new file,
    /// if the batch replaces inherited entries.
    ///
    /// # Errors
    /// They were not saved. The log still accepts writes.
    pub fn save_replaced(
        &mut self,
        batch: &[Persist],
        commit: LogIndex,
    ) -> Result<Option<PathBuf>, WalError> {
        let first = batch.iter().filter_map(|persist| self.first_replaced(persist, commit)).min();
        let Some(first) = first.filter(|first| *first <= self.last) else { return Ok(None) };
        let last = std::mem::replace(&mut self.last, LogIndex(first.0.saturating_sub(1)));
        let entries = self.log.read_intact(first, last, FILE_BYTES_MAX)?;
        let Some(EntryId { term, index }) = entries.last().map(|entry| entry.id) else {
            return Ok(None);
        };
        let file = ReplacedFile {
            suffix: format!("{:016x}-{:016x}", term.0, index.0),
            bytes: encode_replaced(self.log.identity, GROUP, &entries, commit),
            files_max: FILES_MAX,
        };
        let (disk, directory) = self.log.files().place();
        Ok(Some(file.store(disk, directory)?))
    }

    fn first_replaced(&self, persist: &Persist, commit: LogIndex) -> Option<LogIndex> {
        if let Some(snapshot) = &persist.snapshot {
            let log = &self.log.shared().index;
            // The snapshot may contain the entries, but only equal terms prove that.
            if log.term(snapshot.last.index.min(log.last().index)) != Some(snapshot.last.term) {
                return Some(commit.max(log.snapshot().last.index).next());
            }
        }
        // Ordinary writes end here, without a lock.
        persist.entries.first().filter(|first| first.id.index <= self.last)?;
        let log = &self.log.shared().index;
        let mut ids = persist.entries.iter().map(|entry| entry.id);
        ids.find(|id| log.term(id.index) != Some(id.term)).map(|id| id.index)
    }
}

/// In the layout of the file `remains`. There must be at least one entry.
pub(crate) fn encode_replaced(
    identity: Identity,
    group: GroupId,
    entries: &[Entry],
    commit: LogIndex,
) -> Vec<u8> {
    let (mut ids, mut records) = (EntryIds::of(entries[0].id), Vec::new());
    for entry in entries {
        let mut bytes = Vec::new();
        encode_entry(entry, &mut bytes);
        let sum = record_checksum(RecordKind::Entry, group, entry.id, &bytes);
        records.extend(encode_record(entry.id, sum, &bytes));
        ids.end_with(entry.id);
    }
    let summaries = Summary::new(ids, commit).encode(identity).repeat(2);
    [summaries, records].concat()
}

pub(crate) struct ReplacedFile {
    /// The end of its name. Names must sort by age.
    pub(crate) suffix: String,
    pub(crate) bytes: Vec<u8>,
    /// The files that stay, with this one.
    pub(crate) files_max: usize,
}

impl ReplacedFile {
    pub(crate) fn store(&self, disk: &dyn Disk, directory: &Path) -> Result<PathBuf, DiskError> {
        let new = directory.join(format!("{REPLACED_PREFIX}new"));
        let file = disk.open(&new, OpenOptions::Create)?;
        let written = file.set_length(0).and_then(|()| file.write_at(0, &self.bytes));
        // On a full disk, the log needs the space.
        written.and_then(|()| file.sync()).inspect_err(|_| _ = disk.remove(&new))?;
        let name = format!("{REPLACED_PREFIX}{}", self.suffix);
        disk.rename(&new, &directory.join(&name))?;
        let mut earlier = disk.list(directory)?;
        earlier.retain(|other| other.starts_with(REPLACED_PREFIX) && *other != name);
        for oldest in earlier.iter().rev().skip(self.files_max - 1) {
            disk.remove(&directory.join(oldest))?;
        }
        disk.sync_directory(directory)?;
        Ok(directory.join(name))
    }
}
