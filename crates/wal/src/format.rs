//! The bytes of a segment: its header, and the batches after it. `docs/internals/data-directory.md`
//! describes them in full.
//!
//! ```text
//! segment:  | header | header, again | batch | batch | ... | zeros
//!           0        4096            8192
//!
//! batch:    | head directory | body: records back to back | zeros | tail directory |
//!             whole sectors    whole sectors                        whole sectors
//!           `------------------------- whole blocks ------------------------------'
//! ```
//!
//! The two directories of a batch are equal. They contain the places of the records, a checksum of
//! every sector of the body, and the term and vote. So one damaged sector never hides what the
//! batch contains, and a missing sector can be distinguished from a damaged one.

use quorate_codec::Decoder;
use quorate_disk::SECTOR_BYTES;
use quorate_raft::{EntryId, GroupId, HardState, LogIndex, NodeId, Term};

use crate::config::Identity;
use crate::decode::DecodeError;
use crate::record::{RecordKind, record_checksum};

/// The version in every segment's header.
pub const FORMAT_VERSION: u32 = 1;

/// Batches begin and end at multiples of this, so that no physical sector with acknowledged data is
/// ever written again.
pub(crate) const BLOCK_BYTES: usize = 4096;

/// The header and its copy, one block each.
pub(crate) const SEGMENT_HEADER_BYTES: usize = 2 * BLOCK_BYTES;

/// Maximum bytes of a batch, because offsets in a segment have 32 bits.
pub(crate) const BATCH_BYTES_MAX: usize = 3 << 30;

pub(crate) const HEAD_MAGIC: [u8; 8] = *b"QRTHEAD\x01";
pub(crate) const TAIL_MAGIC: [u8; 8] = *b"QRTTAIL\x01";
const SEGMENT_MAGIC: [u8; 8] = *b"QRTSEGMT";
const MAGIC_BYTES: usize = 8;

const SEGMENT_HEADER_USED_BYTES: usize = 56;
const DIRECTORY_FIXED_BYTES: usize = 80;
const RECORD_HEADER_BYTES: usize = 40;
/// The checksum covers neither the magic nor itself.
const DIRECTORY_CHECKED_FROM: usize = 12;

/// The content of the first two blocks of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) place: Place,
    /// The file's length.
    pub(crate) segment_bytes: u64,
}

/// The place of a batch, apart from its offset, which the batch contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) identity: Identity,
    pub(crate) segment: u32,
}

/// One copy of a segment's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParsedHeader {
    Whole(SegmentHeader),
    /// The segment has this later format.
    Newer(u32),
    Damaged,
}

/// The term and vote, with the number of their changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HardStateCopy {
    pub(crate) generation: u64,
    pub(crate) state: HardState,
}

/// The commit index, as its distance from the log's last entry plus 1; 0 if unknown. It has only 32
/// bits, which earlier builds wrote as 0 and ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Uncommitted(u32);

/// A record's line in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    pub(crate) kind: RecordKind,
    pub(crate) group: GroupId,
    pub(crate) id: EntryId,
    pub(crate) checksum: u32,
    /// Offset in the body.
    pub(crate) offset: u32,
    pub(crate) bytes: u32,
}

/// Describes a batch: the content of its head and of its tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BatchDirectory {
    /// Offset in the segment.
    pub(crate) batch_offset: u32,
    pub(crate) batch_bytes: u32,
    pub(crate) link: ChainLink,
    /// Offset in the batch, which is also the size of a copy of the directory in whole sectors.
    pub(crate) body_offset: u32,
    pub(crate) body_bytes: u32,
    pub(crate) hard_state: HardStateCopy,
    pub(crate) uncommitted: Uncommitted,
    pub(crate) records: Vec<RecordHeader>,
    pub(crate) sector_checksums: Vec<u32>,
    /// Covers the batch's place too.
    pub(crate) checksum: u32,
}

impl Uncommitted {
    /// For a log that ends with `last`. Unknown if `commit` is 0, after `last`, or too far before
    /// it for 32 bits.
    pub(crate) fn new(commit: LogIndex, last: LogIndex) -> Self {
        let distance = last.0.checked_sub(commit.0).filter(|_| commit.0 > 0);
        Self(distance.and_then(|distance| u32::try_from(distance + 1).ok()).unwrap_or(0))
    }

    /// The commit index, if it is known.
    pub(crate) fn commit(self, last: LogIndex) -> Option<LogIndex> {
        let distance = self.0.checked_sub(1)?;
        last.0.checked_sub(u64::from(distance)).map(LogIndex)
    }
}

impl SegmentHeader {
    /// Encodes both copies.
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.encode_as(FORMAT_VERSION)
    }

    /// Encodes both copies for a segment of this format.
    pub(crate) fn encode_as(&self, version: u32) -> Vec<u8> {
        let mut block = vec![0; BLOCK_BYTES];
        let identity = self.place.identity;
        block[..8].copy_from_slice(&SEGMENT_MAGIC);
        block[8..12].copy_from_slice(&version.to_le_bytes());
        let numbers = [
            identity.cluster,
            identity.member,
            identity.incarnation,
            u64::from(self.place.segment),
            self.segment_bytes,
        ];
        for (number, at) in numbers.iter().zip((16..).step_by(8)) {
            block[at..at + 8].copy_from_slice(&number.to_le_bytes());
        }
        let checksum = header_checksum(&block);
        block[12..16].copy_from_slice(&checksum.to_le_bytes());
        block.repeat(SEGMENT_HEADER_BYTES / BLOCK_BYTES)
    }

    /// Encodes the sector with one copy. The rest of its block may hold a mark.
    pub(crate) fn encode_copy(&self) -> Vec<u8> {
        self.encode()[..SECTOR_BYTES].to_vec()
    }

    /// Decodes one copy.
    pub(crate) fn parse(block: &[u8]) -> ParsedHeader {
        Self::parse_up_to(block, FORMAT_VERSION)
    }

    /// Decodes one copy of this format or an earlier one.
    pub(crate) fn parse_up_to(block: &[u8], version_max: u32) -> ParsedHeader {
        Self::try_parse(block, version_max).unwrap_or(ParsedHeader::Damaged)
    }

    /// The length of a segment according to its first intact header.
    pub(crate) fn length_in(segment: &[u8]) -> Option<u64> {
        segment.chunks(BLOCK_BYTES).take(2).find_map(|block| match Self::parse(block) {
            ParsedHeader::Whole(header) => Some(header.segment_bytes),
            ParsedHeader::Newer(_) | ParsedHeader::Damaged => None,
        })
    }

    fn try_parse(block: &[u8], version_max: u32) -> Result<ParsedHeader, DecodeError> {
        let mut decoder = Decoder::new(block.get(..SEGMENT_HEADER_USED_BYTES).unwrap_or_default());
        if decoder.take(MAGIC_BYTES)? != SEGMENT_MAGIC {
            return Ok(ParsedHeader::Damaged);
        }
        let version = decoder.u32()?;
        if version > version_max {
            return Ok(ParsedHeader::Newer(version));
        }
        if decoder.u32()? != header_checksum(block) {
            return Ok(ParsedHeader::Damaged);
        }
        let identity = Identity {
            cluster: decoder.u64()?,
            member: decoder.u64()?,
            incarnation: decoder.u64()?,
        };
        let Ok(segment) = u32::try_from(decoder.u64()?) else { return Ok(ParsedHeader::Damaged) };
        let segment_bytes = decoder.u64()?;
        Ok(ParsedHeader::Whole(Self { place: Place { identity, segment }, segment_bytes }))
    }
}

/// Covers everything except itself.
fn header_checksum(block: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&block[..12]), &block[16..SEGMENT_HEADER_USED_BYTES])
}

impl Place {
    pub(crate) fn checksum(&self) -> u32 {
        let Identity { cluster, member, incarnation } = self.identity;
        [cluster, member, incarnation, u64::from(self.segment)]
            .iter()
            .fold(0, |sum, number| crc32c::crc32c_append(sum, &number.to_le_bytes()))
    }
}

impl BatchDirectory {
    /// Bytes of a directory for this many records and bytes of body.
    fn bytes(records: usize, body_bytes: usize) -> usize {
        let sectors = body_bytes.div_ceil(SECTOR_BYTES);
        DIRECTORY_FIXED_BYTES + RECORD_HEADER_BYTES * records + 4 * sectors
    }

    /// The offset of the body in the segment.
    pub(crate) fn body_start(&self) -> usize {
        self.batch_offset as usize + self.body_offset as usize
    }

    /// The offset of a record in the segment.
    pub(crate) fn record_start(&self, record: &RecordHeader) -> usize {
        self.body_start() + record.offset as usize
    }

    /// The end of the batch in the segment.
    pub(crate) fn end(&self) -> usize {
        self.batch_offset as usize + self.batch_bytes as usize
    }

    /// The offsets of head and tail in the segment, each with its magic.
    pub(crate) fn copies(&self) -> [(usize, [u8; 8]); 2] {
        [
            (self.batch_offset as usize, HEAD_MAGIC),
            (self.end() - self.body_offset as usize, TAIL_MAGIC),
        ]
    }

    /// Sets the checksum. Returns the head, from which the tail differs only in its magic.
    fn seal(&mut self, place: &Place) -> Vec<u8> {
        let directory_bytes = Self::bytes(self.records.len(), self.body_bytes as usize);
        let mut out = Vec::with_capacity(directory_bytes);
        out.extend(HEAD_MAGIC);
        out.extend([0; 4]);
        for number in [as_u32(directory_bytes), self.batch_bytes, self.batch_offset] {
            out.extend(number.to_le_bytes());
        }
        let ChainLink { sequence, previous } = self.link;
        out.extend(sequence.to_le_bytes());
        for number in [previous, as_u32(self.records.len()), self.body_offset, self.body_bytes] {
            out.extend(number.to_le_bytes());
        }
        let HardStateCopy { generation, state } = self.hard_state;
        for number in [generation, state.term.0, state.vote.map_or(0, |vote| vote.0)] {
            out.extend(number.to_le_bytes());
        }
        out.extend(u32::from(state.vote.is_some()).to_le_bytes());
        out.extend(self.uncommitted.0.to_le_bytes());
        for record in &self.records {
            out.extend([record.kind as u8, 0, 0, 0]);
            out.extend(record.checksum.to_le_bytes());
            for number in [record.group.0, record.id.term.0, record.id.index.0] {
                out.extend(number.to_le_bytes());
            }
            out.extend(record.offset.to_le_bytes());
            out.extend(record.bytes.to_le_bytes());
        }
        out.extend(self.sector_checksums.iter().flat_map(|sum| sum.to_le_bytes()));
        self.checksum = crc32c::crc32c_append(place.checksum(), &out[DIRECTORY_CHECKED_FROM..]);
        out[MAGIC_BYTES..DIRECTORY_CHECKED_FROM].copy_from_slice(&self.checksum.to_le_bytes());
        out
    }

    /// Decodes the directory at `at` in a segment. `None` if it is damaged or belongs elsewhere.
    pub(crate) fn parse(segment: &[u8], at: usize, magic: [u8; 8], place: &Place) -> Option<Self> {
        let bytes = segment.get(at..)?;
        if bytes.get(..MAGIC_BYTES)? != magic {
            return None;
        }
        let directory = Self::try_parse(bytes, place).ok()??;
        if !directory.is_consistent(segment.len()) {
            return None;
        }
        directory.copies().contains(&(at, magic)).then_some(directory)
    }

    /// The bytes of a copy of the directory, and of the batch, according to an unreadable head at
    /// `at`. `None` if there is nothing like a head.
    pub(crate) fn claimed_extent(segment: &[u8], at: usize) -> Option<(usize, usize)> {
        let mut decoder = Decoder::new(segment.get(at..)?);
        if decoder.take(MAGIC_BYTES).ok()? != HEAD_MAGIC {
            return None;
        }
        decoder.u32().ok()?;
        let copy = decoder.count().ok()?.next_multiple_of(SECTOR_BYTES);
        let batch = decoder.count().ok()?;
        (copy <= batch).then_some((copy, batch))
    }

    fn try_parse(bytes: &[u8], place: &Place) -> Result<Option<Self>, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.take(MAGIC_BYTES)?;
        let checksum = decoder.u32()?;
        let length = Decoder::new(&bytes[DIRECTORY_CHECKED_FROM..]).count()?;
        let checked = bytes.get(DIRECTORY_CHECKED_FROM..length).ok_or(DecodeError::Truncated)?;
        if crc32c::crc32c_append(place.checksum(), checked) != checksum {
            return Ok(None);
        }
        let mut decoder = Decoder::new(checked);
        decoder.u32()?;
        let batch_bytes = decoder.u32()?;
        let batch_offset = decoder.u32()?;
        let link = ChainLink { sequence: decoder.u64()?, previous: decoder.u32()? };
        let record_count = decoder.count()?;
        let body_offset = decoder.u32()?;
        let body_bytes = decoder.u32()?;
        let generation = decoder.u64()?;
        let term = Term(decoder.u64()?);
        let vote = NodeId(decoder.u64()?);
        let vote = (decoder.u32()? != 0).then_some(vote);
        let uncommitted = Uncommitted(decoder.u32()?);
        let mut records = Vec::new();
        for _ in 0..record_count {
            let Some(record) = RecordHeader::parse(&mut decoder)? else { return Ok(None) };
            records.push(record);
        }
        let mut sector_checksums = Vec::new();
        for _ in 0..(body_bytes as usize).div_ceil(SECTOR_BYTES) {
            sector_checksums.push(decoder.u32()?);
        }
        decoder.end()?;
        let hard_state = HardStateCopy { generation, state: HardState { term, vote } };
        Ok(Some(Self {
            batch_offset,
            batch_bytes,
            link,
            body_offset,
            body_bytes,
            hard_state,
            uncommitted,
            records,
            sector_checksums,
            checksum,
        }))
    }

    /// Whether all parts are within the batch, and the batch within the segment, so that slicing is
    /// safe.
    fn is_consistent(&self, segment_bytes: usize) -> bool {
        let copy = Self::bytes(self.records.len(), self.body_bytes as usize);
        let copy = copy.next_multiple_of(SECTOR_BYTES);
        let body_sectors = SECTOR_BYTES * self.sector_checksums.len();
        let within_body = |record: &RecordHeader| {
            u64::from(record.offset) + u64::from(record.bytes) <= u64::from(self.body_bytes)
        };
        self.end() <= segment_bytes
            && (self.batch_bytes as usize).is_multiple_of(BLOCK_BYTES)
            && self.body_offset as usize == copy
            && copy + body_sectors + copy <= self.batch_bytes as usize
            && self.records.iter().all(within_body)
    }
}

impl RecordHeader {
    fn parse(decoder: &mut Decoder<'_>) -> Result<Option<Self>, DecodeError> {
        let kind = RecordKind::from_byte(decoder.u8()?);
        decoder.take(3)?;
        let checksum = decoder.u32()?;
        let group = GroupId(decoder.u64()?);
        let id = EntryId { term: Term(decoder.u64()?), index: LogIndex(decoder.u64()?) };
        let (offset, bytes) = (decoder.u32()?, decoder.u32()?);
        Ok(kind.map(|kind| Self { kind, group, id, checksum, offset, bytes }))
    }
}

/// Builds a batch.
#[derive(Debug, Default)]
pub(crate) struct BatchBuilder {
    body: Vec<u8>,
    records: Vec<RecordHeader>,
}

impl BatchBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(crate) fn body_bytes(&self) -> usize {
        self.body.len()
    }

    /// Adds a record whose bytes `encode` appends. Returns their number.
    pub(crate) fn push(
        &mut self,
        kind: RecordKind,
        group: GroupId,
        id: EntryId,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> usize {
        let start = self.body.len();
        encode(&mut self.body);
        let bytes = &self.body[start..];
        self.records.push(RecordHeader {
            kind,
            group,
            id,
            checksum: record_checksum(kind, group, id, bytes),
            offset: as_u32(start),
            bytes: as_u32(bytes.len()),
        });
        bytes.len()
    }

    /// Bytes of the batch on disk.
    pub(crate) fn batch_bytes(&self) -> usize {
        Self::bytes_of(self.records.len(), self.body.len())
    }

    /// Bytes on disk of a batch with this many records and bytes of body.
    pub(crate) fn bytes_of(records: usize, body_bytes: usize) -> usize {
        let directory = BatchDirectory::bytes(records, body_bytes).next_multiple_of(SECTOR_BYTES);
        (2 * directory + body_bytes.next_multiple_of(SECTOR_BYTES)).next_multiple_of(BLOCK_BYTES)
    }

    /// Bytes of a copy of the directory, in whole sectors.
    fn body_offset(&self) -> usize {
        BatchDirectory::bytes(self.records.len(), self.body.len()).next_multiple_of(SECTOR_BYTES)
    }

    /// Encodes the batch for its place.
    pub(crate) fn finish(
        self,
        place: &Place,
        batch_offset: u32,
        link: ChainLink,
        hard_state: HardStateCopy,
        uncommitted: Uncommitted,
    ) -> (Vec<u8>, BatchDirectory) {
        let batch_bytes = self.batch_bytes();
        let body_offset = self.body_offset();
        // With room for the echo, which is written with the same call.
        let mut out = Vec::with_capacity(batch_bytes + BLOCK_BYTES);
        out.resize(batch_bytes, 0);
        out[body_offset..body_offset + self.body.len()].copy_from_slice(&self.body);
        let body_end = body_offset + self.body.len().next_multiple_of(SECTOR_BYTES);
        let mut directory = BatchDirectory {
            batch_offset,
            batch_bytes: as_u32(batch_bytes),
            link,
            body_offset: as_u32(body_offset),
            body_bytes: as_u32(self.body.len()),
            hard_state,
            uncommitted,
            records: self.records,
            sector_checksums: sector_checksums(&out[body_offset..body_end]),
            checksum: 0,
        };
        let head = directory.seal(place);
        out[..head.len()].copy_from_slice(&head);
        let tail = batch_bytes - body_offset;
        out[tail..tail + head.len()].copy_from_slice(&head);
        out[tail..tail + MAGIC_BYTES].copy_from_slice(&TAIL_MAGIC);
        (out, directory)
    }
}

/// Links a batch to the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChainLink {
    /// The number of the batch in the log.
    pub(crate) sequence: u64,
    /// The checksum of the previous directory.
    pub(crate) previous: u32,
}

impl ChainLink {
    /// The link of a log's first batch.
    pub(crate) const FIRST: Self = Self { sequence: 1, previous: 0 };

    /// The link of the batch after this one.
    pub(crate) fn after(directory: &BatchDirectory) -> Self {
        Self { sequence: directory.link.sequence.wrapping_add(1), previous: directory.checksum }
    }
}

/// The checksums of a body in whole sectors.
pub(crate) fn sector_checksums(body: &[u8]) -> Vec<u32> {
    body.chunks(SECTOR_BYTES).map(crc32c::crc32c).collect()
}

pub(crate) fn as_u32(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("batches are limited to what 32 bits can count")
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
