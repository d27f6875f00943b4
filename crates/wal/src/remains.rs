//! The file `remains`: what a damaged log held after its first lost entry. It exists while the
//! member owes those entries.
//!
//! ```text
//! file     summary | the same summary again | record | record | ...
//!          0         4096                     8192
//! summary  "QRTREMNS" | format u32 (1) | checksum u32 | owed term u64 | owed index u64 |
//!          commit u64 | last index u64 | count u32 | (term u64 | first index u64) ... |
//!          written u64 | zeros
//! record   term u64 | index u64 | checksum u32 | bytes u32 | content
//! ```
//!
//! Damaged records are saved too, for an operator. A start skips them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_codec::Decoder;
use quorate_disk::{Disk, DiskError, File, OpenOptions};
use quorate_raft::repair::Remains;
use quorate_raft::{Entry, EntryId, EntryIds, LogIndex};

use crate::GROUP;
use crate::config::Identity;
use crate::decode::DecodeError;
use crate::format::{BLOCK_BYTES, Place};
use crate::record::{RecordKind, decode_entry, record_checksum};

const NAME: &str = "remains";
const NEW_NAME: &str = "remains.new";
pub(crate) const KEPT_PREFIX: &str = "remains-";
/// Kept files with entries that a leader has replaced. They have their own limit.
pub(crate) const REPLACED_PREFIX: &str = "remains-replaced-";
const MAGIC: [u8; 12] = *b"QRTREMNS\x01\0\0\0";
const SUMMARIES_BYTES: usize = 2 * BLOCK_BYTES;
/// Terms that a summary names. Earlier entries count as unknown.
const RUNS_MAX: usize = 250;
/// Files of dropped entries that stay. The oldest gives way to a new one.
const KEPT_MAX: usize = 16;

/// The remains without their entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) owed: EntryId,
    pub(crate) ids: EntryIds,
    pub(crate) commit: LogIndex,
    /// See [`Remains::written`]. Release 0.5.0 ignores it in this file.
    pub(crate) written: LogIndex,
}

impl Summary {
    /// For a log that ended with these entries.
    pub(crate) fn new(ids: EntryIds, commit: LogIndex) -> Self {
        Self { owed: ids.last(), ids, commit, written: LogIndex(0) }
    }

    /// Joins the summaries of two losses. The later end contains all that the earlier one promised.
    pub(crate) fn with(self, other: Self) -> Self {
        if self.owed >= other.owed { self } else { other }
    }

    pub(crate) fn encode(&self, identity: Identity) -> Vec<u8> {
        let runs = self.ids.runs();
        let runs = &runs[runs.len().saturating_sub(RUNS_MAX)..];
        let ends = [self.owed.term.0, self.owed.index.0, self.commit.0, self.ids.last().index.0];
        let mut body: Vec<u8> = ends.iter().flat_map(|number| number.to_le_bytes()).collect();
        body.extend((runs.len() as u32).to_le_bytes());
        body.extend(
            runs.iter().flat_map(|run| [run.term.0, run.index.0]).flat_map(u64::to_le_bytes),
        );
        body.extend(self.written.0.to_le_bytes());
        body.resize(BLOCK_BYTES - MAGIC.len() - size_of::<u32>(), 0);
        [&MAGIC[..], &checksum(identity, &body).to_le_bytes(), &body].concat()
    }

    fn decode(block: &[u8], identity: Identity) -> Result<Option<Self>, DecodeError> {
        let mut decoder = Decoder::new(block);
        let (magic, sum) = (decoder.take(MAGIC.len())?, decoder.u32()?);
        let body = decoder.rest();
        if magic != MAGIC || sum != checksum(identity, body) {
            return Ok(None);
        }
        let mut decoder = Decoder::new(body);
        let owed = EntryId::new(decoder.u64()?, decoder.u64()?);
        let (commit, last) = (LogIndex(decoder.u64()?), LogIndex(decoder.u64()?));
        let runs = (0..decoder.count()?).map(|_| Ok(EntryId::new(decoder.u64()?, decoder.u64()?)));
        let ids = EntryIds::from_runs(runs.collect::<Result<_, DecodeError>>()?, last);
        let written = LogIndex(decoder.u64()?);
        Ok(ids.map(|ids| Self { owed, ids, commit, written }))
    }
}

fn checksum(identity: Identity, body: &[u8]) -> u32 {
    crc32c::crc32c_append(Place { identity, segment: 0 }.checksum(), body)
}

/// The content of the file.
pub(crate) struct RemainsFile(Vec<u8>);

impl RemainsFile {
    /// `None` if there is no such file.
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Self>, DiskError> {
        let path = directory.join(NAME);
        if !disk.exists(&path)? {
            return Ok(None);
        }
        let file = disk.open(&path, OpenOptions::ReadOnly)?;
        let mut bytes = vec![0; file.length()? as usize];
        file.read_at(0, &mut bytes)?;
        Ok(Some(Self(bytes)))
    }

    /// The first intact summary. Without one, the member owes everything that it could have had.
    pub(crate) fn summary(&self, identity: Identity) -> Summary {
        let mut blocks = self.0.chunks(BLOCK_BYTES).take(SUMMARIES_BYTES / BLOCK_BYTES);
        blocks.find_map(|block| Summary::decode(block, identity).ok()?).unwrap_or(Summary {
            owed: EntryId::new(u64::MAX, u64::MAX),
            ..Summary::new(EntryIds::of(EntryId::default()), LogIndex(0))
        })
    }

    /// The records, each with its checksum, up to the first whose length is damaged.
    fn records(&self) -> impl Iterator<Item = (EntryId, u32, &[u8])> {
        let mut decoder = Decoder::new(self.0.get(SUMMARIES_BYTES..).unwrap_or_default());
        std::iter::from_fn(move || {
            let id = EntryId::new(decoder.u64().ok()?, decoder.u64().ok()?);
            let (sum, length) = (decoder.u32().ok()?, decoder.count().ok()?);
            Some((id, sum, decoder.take(length).ok()?))
        })
    }

    fn entries(&self) -> Vec<Entry> {
        let is_intact = |&(id, sum, bytes): &(EntryId, u32, &[u8])| {
            record_checksum(RecordKind::Entry, GROUP, id, bytes) == sum
        };
        let intact = self.records().filter(is_intact);
        intact.filter_map(|(id, _, bytes)| decode_entry(id, bytes).ok()).collect()
    }

    pub(crate) fn into_remains(self, Summary { owed, ids, commit, written }: Summary) -> Remains {
        let mut remains = Remains::new(ids);
        (remains.owed, remains.commit, remains.written) = (owed, commit, written);
        remains.entries = self.entries();
        remains
    }
}

/// Writes the file. It keeps what an earlier one had.
pub(crate) struct RemainsWriter<'a> {
    disk: &'a dyn Disk,
    directory: &'a Path,
    identity: Identity,
    file: Box<dyn File>,
    end: u64,
    earlier: Option<Summary>,
    /// The IDs of the records so far, each with a checksum of its bytes. A start that a crash
    /// interrupts saves the same records again.
    saved: BTreeSet<(EntryId, u32)>,
}

impl<'a> RemainsWriter<'a> {
    pub(crate) fn begin(
        disk: &'a dyn Disk,
        directory: &'a Path,
        identity: Identity,
    ) -> Result<Self, DiskError> {
        let file = disk.open(&directory.join(NEW_NAME), OpenOptions::Create)?;
        file.set_length(0)?;
        let (end, saved) = (SUMMARIES_BYTES as u64, BTreeSet::new());
        let mut writer = Self { disk, directory, identity, file, end, earlier: None, saved };
        if let Some(earlier) = RemainsFile::read(disk, directory)? {
            writer.earlier = Some(earlier.summary(identity));
            earlier.records().try_for_each(|(id, sum, bytes)| writer.push(id, sum, bytes))?;
        }
        Ok(writer)
    }

    pub(crate) fn push(&mut self, id: EntryId, sum: u32, bytes: &[u8]) -> Result<(), DiskError> {
        let record = encode_record(id, sum, bytes);
        if self.saved.insert((id, crc32c::crc32c(&record))) {
            self.file.write_at(self.end, &record)?;
            self.end += record.len() as u64;
        }
        Ok(())
    }

    /// Makes the file durable under its name.
    pub(crate) fn finish(self, summary: Summary) -> Result<(), DiskError> {
        let path = self.directory.join(NAME);
        self.finish_as(&path, summary)
    }

    /// Makes the file durable under the name that [`keep`] would give it, so that no start owes it.
    pub(crate) fn finish_kept(self, summary: Summary, last: EntryId) -> Result<(), DiskError> {
        let path = make_room_to_keep(self.disk, self.directory, last)?;
        self.finish_as(&path, summary)
    }

    fn finish_as(self, path: &Path, summary: Summary) -> Result<(), DiskError> {
        let summary = self.earlier.into_iter().fold(summary, Summary::with);
        self.file.write_at(0, &summary.encode(self.identity).repeat(2))?;
        self.file.sync()?;
        self.disk.rename(&self.directory.join(NEW_NAME), path)?;
        self.disk.sync_directory(self.directory)
    }
}

pub(crate) fn encode_record(id: EntryId, sum: u32, bytes: &[u8]) -> Vec<u8> {
    let ids = [id.term.0, id.index.0].map(u64::to_le_bytes).concat();
    let numbers = [sum, bytes.len() as u32].map(u32::to_le_bytes).concat();
    [&ids, &numbers, bytes].concat()
}

/// Whether this is the name of the file, or of a copy of it.
pub(crate) fn is_name(name: &str) -> bool {
    name == NAME || name == NEW_NAME || name.starts_with(KEPT_PREFIX)
}

pub(crate) fn exists(disk: &dyn Disk, directory: &Path) -> Result<bool, DiskError> {
    disk.exists(&directory.join(NAME))
}

/// Durably removes the file, if it exists.
pub(crate) fn remove(disk: &dyn Disk, directory: &Path) -> Result<(), DiskError> {
    if exists(disk, directory)? {
        disk.remove(&directory.join(NAME))?;
        disk.sync_directory(directory)?;
    }
    Ok(())
}

/// Removes the oldest kept files, and returns the path for a new one.
fn make_room_to_keep(
    disk: &dyn Disk,
    directory: &Path,
    last: EntryId,
) -> Result<PathBuf, DiskError> {
    let mut kept = disk.list(directory)?;
    kept.retain(|name| name.starts_with(KEPT_PREFIX) && !name.starts_with(REPLACED_PREFIX));
    for name in kept.iter().rev().skip(KEPT_MAX - 1) {
        disk.remove(&directory.join(name))?;
    }
    Ok(directory.join(format!("{KEPT_PREFIX}{:016x}-{:016x}", last.term.0, last.index.0)))
}

/// Durably copies the file to a name that later starts ignore. Returns that name.
pub(crate) fn keep(disk: &dyn Disk, directory: &Path, last: EntryId) -> Result<PathBuf, DiskError> {
    let path = make_room_to_keep(disk, directory, last)?;
    if let Some(RemainsFile(bytes)) = RemainsFile::read(disk, directory)? {
        let file = disk.open(&path, OpenOptions::Create)?;
        file.set_length(bytes.len() as u64)?;
        file.write_at(0, &bytes)?;
        file.sync()?;
        disk.sync_directory(directory)?;
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use quorate_disk::MemoryDisk;

    use super::*;

    const IDENTITY: Identity = Identity { cluster: 1, member: 2, incarnation: 3 };

    fn sample() -> Vec<u8> {
        let (disk, directory, id) = (MemoryDisk::new(1), Path::new("log"), EntryId::new(4, 5));
        disk.create_directory(directory).unwrap();
        let mut writer = RemainsWriter::begin(&disk, directory, IDENTITY).unwrap();
        writer.push(id, record_checksum(RecordKind::Entry, GROUP, id, &[0]), &[0]).unwrap();
        writer.finish(Summary::new(EntryIds::of(id), LogIndex(2))).unwrap();
        RemainsFile::read(&disk, directory).unwrap().unwrap().0
    }

    /// Later releases read these bytes.
    #[test]
    fn the_file_has_these_bytes() {
        let bytes = sample();
        let numbers: Vec<u8> = [4_u64, 5, 2, 5].iter().flat_map(|it| it.to_le_bytes()).collect();
        let run = [4_u64, 5].map(u64::to_le_bytes).concat();
        assert_eq!(bytes[..12], *b"QRTREMNS\x01\0\0\0");
        assert_eq!(bytes[16..68], [&numbers[..], &[1, 0, 0, 0], &run].concat());
        assert_eq!(bytes[..4096], bytes[4096..8192]);
        assert_eq!(bytes[8192..8208], run);
        assert_eq!(bytes[8212..], [1, 0, 0, 0, 0]);
        assert_eq!(bytes[12..16], [140, 113, 137, 207]);
        assert_eq!(bytes[8208..8212], [111, 78, 182, 173]);
    }

    #[test]
    fn a_damaged_summary_never_lowers_the_debt() {
        let mut bytes = sample();
        bytes[20] ^= 1;
        assert_eq!(RemainsFile(bytes.clone()).summary(IDENTITY).owed, EntryId::new(4, 5));
        bytes[4096 + 20] ^= 1;
        assert_eq!(RemainsFile(bytes).summary(IDENTITY).owed.index, LogIndex(u64::MAX));
    }

    #[test]
    fn fuzz_remains() {
        quorate_fuzz::fuzz(1, &[sample()], |input| {
            let file = RemainsFile(input.to_vec());
            let summary = file.summary(IDENTITY);
            !file.into_remains(summary).entries.is_empty()
        });
    }
}
