//! Reads a log when it is opened. All segments are read and checked before anything is written.
//!
//! A batch is valid if one of its two directories and its whole body have the right checksums.
//! Otherwise it is *torn* or *damaged*: a torn batch is removed, a damaged one stops the start.
//!
//! - A batch that a later one follows was acknowledged before that one began. It is damaged.
//! - The last batch may have been interrupted by a power failure. Segments are filled with zeros
//!   before use, so a sector that did not arrive is all zeros. If there is one, the batch is torn,
//!   or has lost a sector since: [`DoubtfulEnd`] says what to do. If every sector arrived and one
//!   is wrong, the batch is damaged.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, File, OpenOptions, SECTOR_BYTES};
use quorate_raft::LogIndex;

use crate::GROUP;
use crate::config::Identity;
use crate::decode::DecodeError;
use crate::error::{Damage, Repair, WalError};
use crate::file_names::segment_path;
use crate::format::{
    BLOCK_BYTES, BatchDirectory, ChainLink, FORMAT_VERSION, HEAD_MAGIC, HardStateCopy,
    ParsedHeader, Place, RecordHeader, SEGMENT_HEADER_BYTES, SegmentHeader, TAIL_MAGIC,
    sector_checksums,
};
use crate::index::{Index, Location};
use crate::marks::{Echo, is_continued, is_unwritten};
use crate::record::{RecordKind, decode_base, decode_entry_configuration, record_checksum};
use crate::segment::OpenSegment;

/// What to do with a last batch that looks torn, although a directory or an echo of it is readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DoubtfulEnd {
    Drop,
    /// Fail with [`Damage::Incomplete`].
    Report,
}

/// The log after its last batch.
pub(crate) struct LogState {
    pub(crate) index: Index,
    pub(crate) hard_state: HardStateCopy,
    /// The commit index in the last batch that has one; else 0.
    pub(crate) commit: LogIndex,
    pub(crate) link: ChainLink,
}

/// The result of reading all segments.
pub(crate) struct Replayed {
    pub(crate) log: LogState,
    /// The last segment, where the log continues.
    pub(crate) segment: OpenSegment,
    /// The end of what a torn batch left after `segment.end`, to be overwritten with zeros.
    pub(crate) dirty_end: u32,
    /// Damage that can be repaired from a second copy.
    pub(crate) repairs: Vec<Repair>,
    pub(crate) lost_copies: Vec<LostCopy>,
    /// Earlier segments that are not marked as continued, with the ends of their batches.
    pub(crate) unclosed: Vec<(Place, usize)>,
    /// Whether the echo must be written after the last batch.
    pub(crate) lacks_echo: bool,
}

/// A directory that is missing or damaged, although its batch is valid. Left alone, one more damaged
/// sector would hide the term and the vote.
pub(crate) struct LostCopy {
    file: PathBuf,
    offset: u64,
    /// What belongs there.
    bytes: Vec<u8>,
    /// Whether a power failure explains it.
    is_torn: bool,
}

impl LostCopy {
    /// Writes it again. Returns what to report.
    pub(crate) fn restore(self, disk: &dyn Disk) -> Result<Option<Repair>, WalError> {
        let Self { file, offset, bytes, is_torn } = self;
        disk.open(&file, OpenOptions::ReadWrite)?.write_durable_at(offset, &bytes)?;
        Ok((!is_torn).then_some(Repair::DirectoryCopy { file, offset }))
    }
}

/// Reads the segments, of which there is at least one, without gaps.
pub(crate) fn replay(
    disk: &dyn Disk,
    directory: &Path,
    segments: &[u32],
    cluster: u64,
    member: u64,
    doubtful_end: DoubtfulEnd,
) -> Result<Replayed, WalError> {
    let mut log: Option<LogState> = None;
    let (mut repairs, mut lost_copies) = (Vec::new(), Vec::new());
    let mut tail: Option<(OpenSegment, u32)> = None;
    let (mut unclosed, mut lacks_echo) = (Vec::new(), false);
    for &segment in segments {
        let path = segment_path(directory, segment);
        let file: Arc<dyn File> = disk.open(&path, OpenOptions::ReadWrite)?.into();
        // After a failed write of an earlier process, the data may be in the cache alone.
        file.drop_cache()?;
        let (header, bytes) = read_segment(&*file, &path, &mut repairs)?;
        check_identity(header.place.identity, &path, cluster, member)?;
        let place = header.place;
        let is_other = |(before, _): &(OpenSegment, u32)| before.place.identity != place.identity;
        if place.segment != segment || tail.as_ref().is_some_and(is_other) {
            return Err(WalError::Corrupt { file: path, offset: 0, why: Damage::Misplaced });
        }
        let last = Some(&segment) == segments.last();
        if last && is_continued(&bytes, &place) {
            return Err(WalError::Corrupt {
                file: path,
                offset: 0,
                why: Damage::LastSegmentMissing,
            });
        }
        let scan = SegmentScan { bytes: &bytes, place, path: &path, last, doubtful_end };
        let end = scan.replay_into(&mut log, &mut lost_copies)?;
        let dirty_end = to_u32(scan.dirty_end(end));
        let has_echo = Echo::parse(&bytes, end, &place).is_some();
        if !last && (has_echo || !is_continued(&bytes, &place)) {
            unclosed.push((place, end));
        }
        lacks_echo = end < bytes.len() && (!has_echo || dirty_end as usize > end);
        let bytes = to_u32(bytes.len());
        tail = Some((OpenSegment { place, file, bytes, end: to_u32(end) }, dirty_end));
    }
    let (Some(log), Some((segment, dirty_end))) = (log, tail) else {
        return Err(WalError::NoLog { directory: directory.to_path_buf() });
    };
    if let Some((from, to)) = log.index.missing() {
        let file = segment_path(directory, segments[0]);
        let why = Damage::SegmentMissing { from, to };
        return Err(WalError::Corrupt { file, offset: 0, why });
    }
    Ok(Replayed { log, segment, dirty_end, repairs, lost_copies, unclosed, lacks_echo })
}

/// Checks everything in a segment that a start would check by itself. `end` is where the durable
/// batches end, in the segment that is being written. Returns the bytes read.
pub(crate) fn verify(file: &dyn File, path: &Path, end: Option<u32>) -> Result<usize, WalError> {
    let mut repairs = Vec::new();
    let (header, mut bytes) = read_segment(file, path, &mut repairs)?;
    bytes.truncate(end.map_or(usize::MAX, |end| end as usize));
    let scan = SegmentScan {
        bytes: &bytes,
        place: header.place,
        path,
        last: false,
        doubtful_end: DoubtfulEnd::Drop,
    };
    let mut at = SEGMENT_HEADER_BYTES;
    while let Some(directory) = scan.batch_at(at)? {
        if let Some(LostCopy { file, offset, .. }) = scan.lost_copy(&directory) {
            return Err(WalError::Corrupt { file, offset, why: Damage::Copy });
        }
        at = directory.end();
    }
    if let Some(Repair::HeaderCopy { file, offset }) = repairs.pop() {
        return Err(WalError::Corrupt { file, offset, why: Damage::Copy });
    }
    if end.map_or_else(|| scan.dirty_end(at), |end| end as usize) > at {
        return Err(scan.corrupt(at, Damage::Directories));
    }
    Ok(bytes.len())
}

/// One segment's bytes.
struct SegmentScan<'a> {
    bytes: &'a [u8],
    place: Place,
    path: &'a Path,
    /// Whether it is the last segment. Only there may a batch be torn.
    last: bool,
    doubtful_end: DoubtfulEnd,
}

pub(crate) fn read_segment(
    file: &dyn File,
    path: &Path,
    repairs: &mut Vec<Repair>,
) -> Result<(SegmentHeader, Vec<u8>), WalError> {
    let mut blocks = [0; SEGMENT_HEADER_BYTES];
    file.read_at(0, &mut blocks)?;
    let header = choose_header(file, &blocks, path)?;
    for (offset, block) in (0..).step_by(BLOCK_BYTES).zip(blocks.chunks(BLOCK_BYTES)) {
        if SegmentHeader::parse(block) != ParsedHeader::Whole(header) {
            repairs.push(Repair::HeaderCopy { file: path.to_path_buf(), offset });
        }
    }
    if header.segment_bytes < SEGMENT_HEADER_BYTES as u64 {
        return Err(WalError::Corrupt { file: path.to_path_buf(), offset: 0, why: Damage::Header });
    }
    let found = file.length()?;
    if found < header.segment_bytes || header.segment_bytes > u64::from(u32::MAX) {
        let why = Damage::Shortened { expected: header.segment_bytes, found };
        return Err(WalError::Corrupt { file: path.to_path_buf(), offset: found, why });
    }
    let length = usize::try_from(header.segment_bytes).expect("just compared with 32 bits");
    let mut bytes = vec![0; length];
    let count = file.read_at(0, &mut bytes)?;
    bytes[count..].fill(0);
    Ok((header, bytes))
}

/// The identity in a segment's header.
pub(crate) fn segment_owner(disk: &dyn Disk, path: &Path) -> Result<Identity, WalError> {
    let mut blocks = [0; SEGMENT_HEADER_BYTES];
    let file = disk.open(path, OpenOptions::ReadOnly)?;
    file.read_at(0, &mut blocks)?;
    Ok(choose_header(&*file, &blocks, path)?.place.identity)
}

/// Restores damaged copies of headers from the other copies.
pub(crate) fn repair(disk: &dyn Disk, repairs: &[Repair]) -> Result<(), WalError> {
    for repair in repairs {
        let Repair::HeaderCopy { file: path, offset } = repair else { continue };
        let file = disk.open(path, OpenOptions::ReadWrite)?;
        let mut blocks = [0; SEGMENT_HEADER_BYTES];
        file.read_at(0, &mut blocks)?;
        let header = choose_header(&*file, &blocks, path)?;
        file.write_durable_at(*offset, &header.encode_copy())?;
    }
    Ok(())
}

/// The first intact copy that belongs to this file.
fn choose_header(file: &dyn File, blocks: &[u8], path: &Path) -> Result<SegmentHeader, WalError> {
    let (mut whole, mut newer) = (Vec::new(), Vec::new());
    for block in blocks.chunks(BLOCK_BYTES) {
        match SegmentHeader::parse(block) {
            ParsedHeader::Whole(header) => whole.push(header),
            ParsedHeader::Newer(version) => newer.push(version),
            ParsedHeader::Damaged => {}
        }
    }
    match whole[..] {
        // A misdirected write has left the header of another segment.
        [first, copy] if first != copy && !fits_batches(file, &first)? => return Ok(copy),
        [first, ..] => return Ok(first),
        [] => {}
    }
    let file = path.to_path_buf();
    // No checksum vouches for the version of another format, so the copies must agree.
    Err(match newer[..] {
        [found, copy] if found == copy => {
            WalError::NewerFormat { file, found, supported: FORMAT_VERSION }
        }
        _ => WalError::Corrupt { file, offset: 0, why: Damage::Header },
    })
}

/// Whether the first batch was written under this header. Its checksum covers its place.
fn fits_batches(file: &dyn File, header: &SegmentHeader) -> Result<bool, WalError> {
    let mut bytes = vec![0; file.length()?.min(u64::from(u32::MAX)) as usize];
    file.read_at(0, &mut bytes)?;
    Ok(BatchDirectory::parse(&bytes, SEGMENT_HEADER_BYTES, HEAD_MAGIC, &header.place).is_some())
}

/// Fails unless `path` belongs to this member of this cluster.
pub(crate) fn check_identity(
    found: Identity,
    path: &Path,
    cluster: u64,
    member: u64,
) -> Result<(), WalError> {
    let file = path.to_path_buf();
    if found.cluster != cluster {
        return Err(WalError::ForeignCluster { file, expected: cluster, found: found.cluster });
    }
    if found.member != member {
        return Err(WalError::ForeignMember { file, expected: member, found: found.member });
    }
    Ok(())
}

impl SegmentScan<'_> {
    /// Applies every batch. Returns where the last one ends.
    fn replay_into(
        &self,
        log: &mut Option<LogState>,
        lost_copies: &mut Vec<LostCopy>,
    ) -> Result<usize, WalError> {
        let mut at = SEGMENT_HEADER_BYTES;
        while let Some(directory) = self.batch_at(at)? {
            if at == SEGMENT_HEADER_BYTES {
                self.take_checkpoint(&directory, log)?;
            } else if let Some(log) = log {
                self.take_batch(&directory, log)?;
            }
            lost_copies.extend(self.lost_copy(&directory));
            at = directory.end();
        }
        if at == SEGMENT_HEADER_BYTES {
            // The checkpoint was durable before the segment got its name.
            return Err(self.corrupt(at, Damage::Checkpoint));
        }
        Ok(at)
    }

    /// The valid batch that begins here, or `None` if the log ends here, perhaps in a torn batch.
    fn batch_at(&self, at: usize) -> Result<Option<BatchDirectory>, WalError> {
        let head = BatchDirectory::parse(self.bytes, at, HEAD_MAGIC, &self.place);
        let Some(directory) = head.or_else(|| self.tail_of(at)) else {
            if self.is_followed(at, at) {
                return Err(self.corrupt(at, Damage::BatchLost));
            }
            if self.last && is_damaged_head(self.bytes, at) {
                return Err(self.corrupt(at, Damage::Directories));
            }
            let has_echo = self.last
                && at > SEGMENT_HEADER_BYTES
                && Echo::latest(self.bytes, at + BLOCK_BYTES, &self.place).is_some();
            return if has_echo { self.doubt(at) } else { Ok(None) };
        };
        let Err((offset, damage)) = self.check_body(&directory) else {
            return Ok(Some(directory));
        };
        let torn = self.last && self.is_torn(&directory) && !self.is_followed(directory.end(), at);
        if torn { self.doubt(offset) } else { Err(self.corrupt(offset, damage)) }
    }

    fn doubt(&self, offset: usize) -> Result<Option<BatchDirectory>, WalError> {
        match self.doubtful_end {
            DoubtfulEnd::Drop => Ok(None),
            DoubtfulEnd::Report => Err(self.corrupt(offset, Damage::Incomplete)),
        }
    }

    fn lost_copy(&self, directory: &BatchDirectory) -> Option<LostCopy> {
        let (at, bytes) = lost_directory(self.bytes, directory, &self.place)?;
        let is_torn = self.last
            && self.bytes[at..][..bytes.len()].chunks(SECTOR_BYTES).any(is_unwritten)
            && !self.is_followed(directory.end(), directory.batch_offset as usize);
        Some(LostCopy { file: self.path.into(), offset: at as u64, bytes, is_torn })
    }

    /// The tail of the batch that begins at `at`, whose head is unreadable.
    fn tail_of(&self, at: usize) -> Option<BatchDirectory> {
        (at..self.bytes.len())
            .step_by(SECTOR_BYTES)
            .filter_map(|tail| BatchDirectory::parse(self.bytes, tail, TAIL_MAGIC, &self.place))
            .find(|directory| directory.batch_offset as usize == at)
    }

    /// Whether there is a batch other than that at `batch` in or after the sector at `from`.
    fn is_followed(&self, from: usize, batch: usize) -> bool {
        (from..self.bytes.len()).step_by(SECTOR_BYTES).any(|at| {
            [HEAD_MAGIC, TAIL_MAGIC].into_iter().any(|magic| {
                BatchDirectory::parse(self.bytes, at, magic, &self.place)
                    .is_some_and(|directory| directory.batch_offset as usize > batch)
            })
        })
    }

    fn is_torn(&self, directory: &BatchDirectory) -> bool {
        lacks_sector(self.bytes, directory)
    }

    fn record_bytes(&self, directory: &BatchDirectory, record: &RecordHeader) -> &[u8] {
        &self.bytes[directory.record_start(record)..][..record.bytes as usize]
    }

    /// Verifies the checksum of every record. The error says where the first wrong one is.
    fn check_body(&self, directory: &BatchDirectory) -> Result<(), (usize, Damage)> {
        for record in &directory.records {
            let bytes = self.record_bytes(directory, record);
            if record_checksum(record.kind, record.group, record.id, bytes) != record.checksum {
                return Err((directory.record_start(record), Damage::Record { entry: record.id }));
            }
        }
        Ok(())
    }

    /// The first batch of a segment describes the log at that point. If earlier segments exist, it
    /// must agree with them; otherwise the log begins with it.
    fn take_checkpoint(
        &self,
        directory: &BatchDirectory,
        log: &mut Option<LogState>,
    ) -> Result<(), WalError> {
        let wrong = || self.corrupt(directory.batch_offset as usize, Damage::Checkpoint);
        let [record] = directory.records.as_slice() else { return Err(wrong()) };
        if record.kind != RecordKind::Base {
            return Err(wrong());
        }
        let base = decode_base(record.id, self.record_bytes(directory, record))
            .map_err(|source| self.undecodable(directory, record, source))?;
        let Some(log) = log else {
            if base.last.index < base.snapshot.last.index {
                return Err(wrong());
            }
            *log = Some(LogState {
                index: Index::at(&base),
                hard_state: directory.hard_state,
                commit: directory.uncommitted.commit(base.last.index).unwrap_or_default(),
                link: ChainLink::after(directory),
            });
            return Ok(());
        };
        self.check_link(directory, log.link)?;
        if base != log.index.base() || directory.hard_state != log.hard_state {
            return Err(wrong());
        }
        log.link = ChainLink::after(directory);
        Ok(())
    }

    fn take_batch(&self, directory: &BatchDirectory, log: &mut LogState) -> Result<(), WalError> {
        self.check_link(directory, log.link)?;
        for record in &directory.records {
            let bytes = self.record_bytes(directory, record);
            let undecodable = |source| self.undecodable(directory, record, source);
            let disorder = || {
                self.corrupt(directory.record_start(record), Damage::Disorder { entry: record.id })
            };
            match record.kind {
                _ if record.group != GROUP => return Err(disorder()),
                RecordKind::Entry => {
                    let configuration = decode_entry_configuration(bytes).map_err(undecodable)?;
                    if !log.index.accepts(record.id.index) {
                        return Err(disorder());
                    }
                    let location = location(self.place.segment, directory, record);
                    log.index.append(record.id, location, configuration);
                }
                RecordKind::Base => {
                    let base = decode_base(record.id, bytes).map_err(undecodable)?;
                    let emptied = base.last == base.snapshot.last;
                    let kept = base.last.index > base.snapshot.last.index
                        && base.last.index <= log.index.last().index;
                    if !emptied && !kept {
                        return Err(disorder());
                    }
                    log.index.rebase(&base);
                }
            }
        }
        log.hard_state = directory.hard_state;
        // Batches of earlier builds have no commit index. Committed entries stay committed.
        let commit = directory.uncommitted.commit(log.index.last().index);
        log.commit = commit.unwrap_or(log.commit);
        log.link = ChainLink::after(directory);
        Ok(())
    }

    fn check_link(&self, directory: &BatchDirectory, expected: ChainLink) -> Result<(), WalError> {
        if directory.link == expected {
            return Ok(());
        }
        let (expected, found) = (expected.sequence, directory.link.sequence);
        let why = Damage::OutOfSequence { expected, found };
        Err(self.corrupt(directory.batch_offset as usize, why))
    }

    /// The end of the last sector that is neither zeros nor the echo at `end`; at least `end`.
    fn dirty_end(&self, end: usize) -> usize {
        let rest = self.bytes[end..].chunks(SECTOR_BYTES).enumerate();
        let is_clean = |(number, sector): (usize, &[u8])| {
            is_unwritten(sector) && (number == 0 || sector[0] == 0)
        };
        let sectors = rest.map(is_clean).rposition(|is_clean| !is_clean);
        end + sectors.map_or(0, |sector| (sector + 1) * SECTOR_BYTES)
    }

    fn corrupt(&self, offset: usize, why: Damage) -> WalError {
        WalError::Corrupt { file: PathBuf::from(self.path), offset: offset as u64, why }
    }

    fn undecodable(
        &self,
        directory: &BatchDirectory,
        record: &RecordHeader,
        source: DecodeError,
    ) -> WalError {
        let why = Damage::Undecodable { entry: record.id, source };
        self.corrupt(directory.record_start(record), why)
    }
}

/// The location of a record of a batch.
pub(crate) fn location(
    segment: u32,
    directory: &BatchDirectory,
    record: &RecordHeader,
) -> Location {
    Location {
        segment,
        offset: to_u32(directory.record_start(record)),
        bytes: record.bytes,
        checksum: record.checksum,
    }
}

/// The batches of a segment that have a readable directory, in order.
pub(crate) fn readable_batches(
    bytes: &[u8],
    place: &Place,
) -> impl Iterator<Item = BatchDirectory> {
    let mut from = SEGMENT_HEADER_BYTES;
    std::iter::from_fn(move || {
        let batch = (from..bytes.len()).step_by(SECTOR_BYTES).find_map(|at| {
            let parse = |magic| BatchDirectory::parse(bytes, at, magic, place);
            parse(HEAD_MAGIC).or_else(|| parse(TAIL_MAGIC))
        })?;
        from = batch.end();
        Some(batch)
    })
}

/// The offset of a batch's unreadable directory, and what belongs there.
pub(crate) fn lost_directory(
    bytes: &[u8],
    batch: &BatchDirectory,
    place: &Place,
) -> Option<(usize, Vec<u8>)> {
    let [head, tail] = batch.copies();
    let is_lost = |(at, magic)| BatchDirectory::parse(bytes, at, magic, place).is_none();
    let ((at, magic), (other, _)) =
        [(head, tail), (tail, head)].into_iter().find(|&(copy, _)| is_lost(copy))?;
    Some((at, [&magic, &bytes[other..][magic.len()..batch.body_offset as usize]].concat()))
}

/// Whether a sector of the body never arrived. The directories do not matter, because one of them is
/// valid.
pub(crate) fn lacks_sector(bytes: &[u8], batch: &BatchDirectory) -> bool {
    let length = (batch.body_bytes as usize).next_multiple_of(SECTOR_BYTES);
    let body = &bytes[batch.body_start()..][..length];
    (sector_checksums(body).iter().zip(&batch.sector_checksums))
        .zip(body.chunks(SECTOR_BYTES))
        .any(|((found, expected), sector)| found != expected && is_unwritten(sector))
}

/// Whether no power failure explains that the batch at `at` has no readable directory.
pub(crate) fn is_garbled(bytes: &[u8], at: usize) -> bool {
    let first = bytes.get(at..).and_then(|rest| rest.get(..SECTOR_BYTES));
    first.is_some_and(|it| !is_unwritten(it) && !it.starts_with(&HEAD_MAGIC))
        || is_damaged_head(bytes, at)
}

/// Whether all sectors of a head arrived here, and all of its tail where the head says, although
/// both are damaged. A torn batch lacks a sector of one or the other.
pub(crate) fn is_damaged_head(bytes: &[u8], at: usize) -> bool {
    let Some((copy, batch)) = BatchDirectory::claimed_extent(bytes, at) else { return false };
    let Some(batch) = bytes.get(at..at + batch) else { return false };
    let whole = |sectors: &[u8]| !sectors.chunks(SECTOR_BYTES).any(is_unwritten);
    whole(&batch[..copy]) && whole(&batch[batch.len() - copy..])
}

fn to_u32(offset: usize) -> u32 {
    u32::try_from(offset).expect("a segment is limited to what 32 bits can count")
}

#[cfg(test)]
mod tests;
