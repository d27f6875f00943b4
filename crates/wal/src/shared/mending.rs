//! Finds and mends damage in a log that is in use, and saves remains for the operator.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use quorate_disk::{DiskError, OpenOptions};
use quorate_raft::{Entry, EntryId, GroupId, LogIndex};

use super::reader::SharedReader;
use super::scan::{Patch, Scan, read_whole};
use crate::error::{Repair, WalError};
use crate::format::{Place, SEGMENT_HEADER_BYTES};
use crate::inherited::{ReplacedFile, encode_replaced};
use crate::mending::{DAMAGED_MAX, Inspection};
use crate::reader::Wanted;
use crate::record::{RecordKind, encode_entry, record_checksum};
use crate::remains::{KEPT_PREFIX, REPLACED_PREFIX, encode_record};

/// Files of dropped entries that stay, for all groups together. The oldest gives way to a new one.
const KEPT_MAX: usize = 256;
/// The same for files of replaced entries.
const REPLACED_MAX: usize = 256;
/// Such a file ends with the entry that reaches this size. Later entries were less likely committed.
const REPLACED_BYTES_MAX: usize = 1 << 20;

/// The result of [`SharedReader::inspect_all`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentInspection {
    /// Bytes that were read.
    pub bytes: usize,
    /// Copies of headers and directories that were restored.
    pub restored: Vec<Repair>,
    /// The groups with damaged entries. Only `damaged` and `unusable_through` are set.
    pub groups: BTreeMap<GroupId, Inspection>,
    /// Whether a start might refuse the segment. The next `append` or `prepare` frees it.
    pub is_lost: bool,
}

impl SharedReader {
    /// As [`inspect_all`](Self::inspect_all), but reports only the entries of one group.
    ///
    /// # Errors
    /// As there.
    pub fn inspect(&self, group: GroupId, segment: u32) -> Result<Inspection, WalError> {
        let SegmentInspection { bytes, restored, mut groups, .. } = self.inspect_all(segment)?;
        Ok(Inspection { bytes, restored, ..groups.remove(&group).unwrap_or_default() })
    }

    /// Reads a segment, checks the entries that the logs still have in it, and restores damaged
    /// copies of its header and directories. Does nothing if the segment is not in use.
    ///
    /// # Errors
    /// [`WalError::Disk`], [`WalError::Poisoned`].
    pub fn inspect_all(&self, segment: u32) -> Result<SegmentInspection, WalError> {
        self.check_usable()?;
        let _files = self.use_files();
        let is_continued = segment < *self.segments().end();
        // Taken first, so that all of these were durable before the segment is read.
        let Some(fill) = self.state().segments.get(&segment).copied() else {
            return Ok(SegmentInspection::default());
        };
        let copies = self.copies_in(segment);
        let bytes = self.read_segment(segment)?;
        let mut found = SegmentInspection { bytes: bytes.len(), ..SegmentInspection::default() };
        for (group, Wanted { id, location }) in copies {
            let content = bytes.get(location.range()).unwrap_or_default();
            let is_held =
                || self.state().groups.get(&group).is_some_and(|it| it.outline().holds(id));
            if record_checksum(RecordKind::Entry, group, id, content) != location.checksum
                && is_held()
            {
                let found = found.groups.entry(group).or_default();
                if found.damaged.len() < DAMAGED_MAX {
                    found.damaged.push(id);
                } else {
                    found.unusable_through = Some(id.index);
                }
            }
        }
        let (path, end) = (self.files.path(segment), fill.end as usize);
        // No patch may touch the last echo of the log: the writer may overwrite it at any time.
        let limit = if is_continued { usize::MAX } else { end };
        let scan = Scan::new(&bytes, limit, &Place { identity: self.identity, segment }, &path);
        let Some(scan) = scan.ok().filter(|scan| scan.end() == end) else {
            self.lose(segment);
            return Ok(SegmentInspection { is_lost: true, ..found });
        };
        for patch in scan.patches() {
            self.overwrite(segment, &patch)?;
            let (file, offset) = (path.clone(), patch.offset as u64);
            found.restored.push(match patch.offset {
                ..SEGMENT_HEADER_BYTES => Repair::HeaderCopy { file, offset },
                _ => Repair::DirectoryCopy { file, offset },
            });
        }
        Ok(found)
    }

    /// Durably writes a copy over a damaged entry. Returns false if the group has no such entry, or
    /// if the entry's file has vanished.
    ///
    /// # Errors
    /// [`WalError::Disk`], [`WalError::Poisoned`].
    pub fn mend(&self, group: GroupId, entry: &Entry) -> Result<bool, WalError> {
        self.check_usable()?;
        let mut bytes = Vec::new();
        encode_entry(entry, &mut bytes);
        let checksum = record_checksum(RecordKind::Entry, group, entry.id, &bytes);
        let _files = self.use_files();
        let location =
            self.state().groups.get(&group).and_then(|it| it.index().location(entry.id.index));
        let location =
            location.filter(|it| (it.checksum, it.bytes as usize) == (checksum, bytes.len()));
        let Some(location) = location else { return Ok(false) };
        match self.overwrite(location.segment, &Patch { offset: location.offset as usize, bytes }) {
            Ok(()) => Ok(true),
            Err(DiskError::NotFound { .. }) => {
                self.lose(location.segment);
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Durably copies the group's remains, which end with `last`, to a file that stays for the
    /// operator. Returns its path. The file is empty if the group owes nothing.
    ///
    /// # Errors
    /// [`WalError::Disk`].
    pub fn keep_remains(&self, group: GroupId, last: EntryId) -> Result<PathBuf, WalError> {
        let bytes = self.encode_remains(group)?;
        let (disk, directory) = self.files.place();
        let mut kept = disk.list(directory)?;
        kept.retain(|name| name.starts_with(KEPT_PREFIX) && !name.starts_with(REPLACED_PREFIX));
        for name in kept.iter().rev().skip(KEPT_MAX - 1) {
            disk.remove(&directory.join(name))?;
        }
        let path = directory.join(format!("{KEPT_PREFIX}{}", self.kept_suffix(group, last)));
        let file = disk.open(&path, OpenOptions::Create)?;
        file.set_length(bytes.len() as u64)?;
        file.write_durable_at(0, &bytes)?;
        disk.sync_directory(directory)?;
        Ok(path)
    }

    /// Durably copies entries that a leader is about to replace, to a file that stays for the
    /// operator. Returns its path, or `None` if there are no such entries.
    ///
    /// # Errors
    /// As [`read_intact`](Self::read_intact). The log still accepts writes.
    pub fn keep_replaced(
        &self,
        group: GroupId,
        replaced: RangeInclusive<LogIndex>,
        commit: LogIndex,
    ) -> Result<Option<PathBuf>, WalError> {
        let (first, last) = replaced.into_inner();
        let entries = self.read_intact(group, first, last, REPLACED_BYTES_MAX)?;
        let Some(last) = entries.last() else { return Ok(None) };
        let file = ReplacedFile {
            suffix: self.kept_suffix(group, last.id),
            bytes: encode_replaced(self.identity, group, &entries, commit),
            files_max: REPLACED_MAX,
        };
        let (disk, directory) = self.files.place();
        Ok(Some(file.store(disk, directory)?))
    }

    /// It begins with the end of the log, so that the names sort by age.
    fn kept_suffix(&self, group: GroupId, last: EntryId) -> String {
        let state = self.state();
        let (segment, newest) = state.segments.last_key_value().expect("a log has a segment");
        format!("{segment:08x}{:08x}-{}-{}-{}", newest.end, group.0, last.term.0, last.index.0)
    }

    /// The copies that any group needs in a segment.
    pub(super) fn copies_in(&self, segment: u32) -> Vec<(GroupId, Wanted)> {
        let groups = &self.state().groups;
        groups
            .iter()
            .flat_map(|(&id, it)| it.copies_in(segment).map(move |copy| (id, copy)))
            .collect()
    }

    /// The content of a segment's file; nothing if it has vanished.
    pub(super) fn read_segment(&self, segment: u32) -> Result<Vec<u8>, DiskError> {
        // By name, because an open file outlives its removal.
        match self.files.place().0.open(&self.files.path(segment), OpenOptions::ReadOnly) {
            Err(DiskError::NotFound { .. }) => Ok(Vec::new()),
            file => read_whole(&*file?),
        }
    }

    fn encode_remains(&self, group: GroupId) -> Result<Vec<u8>, DiskError> {
        let _files = self.use_files();
        let remains = self.state().groups.get(&group).and_then(|group| {
            Some((group.outline().debt.clone()?, group.remains().collect::<Vec<_>>()))
        });
        let Some((debt, copies)) = remains else { return Ok(Vec::new()) };
        let mut out = debt.encode(self.identity).repeat(2);
        for Wanted { id, location } in copies {
            let mut bytes = vec![0; location.bytes as usize];
            self.files.open(location.segment)?.read_at(u64::from(location.offset), &mut bytes)?;
            out.extend(encode_record(id, location.checksum, &bytes));
        }
        Ok(out)
    }

    fn lose(&self, segment: u32) {
        let lost = &mut self.state_mut().lost_segment;
        *lost = Some(segment).max(*lost);
    }

    fn overwrite(&self, segment: u32, patch: &Patch) -> Result<(), DiskError> {
        let file = self.files.place().0.open(&self.files.path(segment), OpenOptions::ReadWrite)?;
        file.write_durable_at(patch.offset as u64, &patch.bytes)
    }
}
