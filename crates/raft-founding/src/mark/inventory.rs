//! Decides whether a directory still consists of the files that its member wrote.
//!
//! A member writes to segment 7 of its log when the nightly backup runs. It then acknowledges a write,
//! and crashes. An operator restores the backup with rsync, which skips every unchanged file. So the
//! file `mark` and the directory `log` are still the originals. Only segment 7 is a new file, and it
//! lacks the write. The member must notice that before it votes:
//!
//! 1. Whenever the log has begun a segment, the mark [records](LogFiles::into_record) the identities
//!    of the latest segments, beside its own and that of the log's directory.
//! 2. A start [compares](Inventory::compare) that record with what the file system shows.
//!
//! Every promise goes to the last segment, so a restore that takes a promise away has to replace that
//! file. If the log has begun further segments since the backup, the restore replaces the mark too.
//!
//! The record may lag behind the log, as after a crash during a rotation, or on a full disk. That is
//! no evidence, because a log never gives a segment's number to another file.

use std::collections::BTreeMap;

use super::Files;

/// Segments that a mark records. With only one, the loss of the last segment would look like a
/// restore, although the log notices that damage by itself.
const SEGMENTS_MAX: usize = 2;

/// Tells a file from its copies. Renaming it, changing its owner and mounting its disk elsewhere all
/// keep it. A part is `None` if the file system does not keep that part from one mount to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileIdentity {
    /// A later file can get the same number.
    pub inode: Option<u64>,
    /// Since 1970.
    pub birth_ns: Option<u64>,
    /// A snapshot of Btrfs differs from its original only in this number.
    pub subvolume: Option<u64>,
}

/// The files that hold a member's promises.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogFiles {
    /// A restore may replace only this directory.
    pub directory: FileIdentity,
    /// By their numbers. A mark of 0.5.0 has none.
    pub segments: BTreeMap<u32, FileIdentity>,
}

/// The files of a directory, as a mark has recorded them, or as a start finds them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Of the file `mark`.
    pub mark: FileIdentity,
    /// Of the log beside it.
    pub log: LogFiles,
}

impl FileIdentity {
    /// No file has it. A mark with this record is evidence by itself.
    pub const OF_NO_FILE: Self = Self { inode: Some(0), birth_ns: Some(0), subvolume: None };

    /// What either side does not know is no evidence.
    pub fn differs_from(&self, other: &Self) -> bool {
        let parts = [
            self.inode.zip(other.inode),
            self.birth_ns.zip(other.birth_ns),
            self.subvolume.zip(other.subvolume),
        ];
        parts.into_iter().flatten().any(|(ours, theirs)| ours != theirs)
    }
}

impl LogFiles {
    /// The part that a mark records. The names of the segments must be durable: after a power cut, the
    /// log could otherwise give one of them to another file.
    pub fn into_record(self) -> Self {
        let latest = self.segments.into_iter().rev().take(SEGMENTS_MAX);
        let known = latest.filter(|(_, identity)| *identity != FileIdentity::default());
        Self { directory: self.directory, segments: known.collect() }
    }

    /// A missing segment is no evidence: a compaction or a repair has removed it.
    fn has_replaced_segment(&self, found: &Self) -> bool {
        self.segments.iter().any(|(number, recorded)| {
            found.segments.get(number).is_some_and(|found| recorded.differs_from(found))
        })
    }

    /// A slow backup can copy the log first, and the mark some segments later. Its restore then
    /// deletes the recorded segments, instead of replacing one.
    fn begins_after(&self, found: &Self) -> bool {
        let ends = self.segments.keys().next().zip(found.segments.keys().next_back());
        ends.is_some_and(|(first_recorded, last_found)| first_recorded > last_found)
    }
}

impl Inventory {
    /// Compares this record with the files of a start. Call it before the log is repaired, because a
    /// repair replaces all segments.
    pub fn compare(&self, found: &Self) -> Files {
        let is_copy = self.mark.differs_from(&found.mark)
            || self.log.directory.differs_from(&found.log.directory)
            || self.log.has_replaced_segment(&found.log)
            || self.log.begins_after(&found.log);
        if is_copy { Files::Copied } else { Files::Same }
    }
}
