//! The bytes of a chunk.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_codec::Decoder;

use crate::checksum::{checksum, seal, verified};
use crate::error::{Damage, Part, StoreError};
use crate::position::{FORMAT_VERSION, Identity, Position, PositionRow, SystemSum, check_format};
use crate::record::Key;
use crate::store::{Written, seal_system};

const HEADER_BYTES: usize = 40;
/// Bytes of a record in a chunk in addition to its row.
const ROW_OVERHEAD_BYTES: usize = size_of::<Key>() + 4;

/// The kind of a chunk, with its number in the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Announcement = 1,
    Records = 2,
    LastRecords = 3,
    Leases = 4,
    Items = 5,
}

/// Identifies the snapshot that a chunk belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotId {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// The checksum of its announcement.
    pub(crate) announcement: u32,
}

/// A chunk with a correct checksum.
#[derive(Debug)]
pub(crate) struct Chunk<'a> {
    pub(crate) format: u32,
    pub(crate) number: u64,
    pub(crate) snapshot: SnapshotId,
    pub(crate) body: Body<'a>,
}

#[derive(Debug)]
pub(crate) enum Body<'a> {
    Announcement(&'a [u8]),
    Records { rows: Rows<'a>, last: bool },
    Leases(Rows<'a>),
    Items(Rows<'a>),
}

/// The records or leases of a chunk.
pub(crate) struct Rows<'a>(Decoder<'a>);

/// A key and a row, or `None` after the last.
type NextRow<'a, const N: usize> = Option<([u8; N], &'a [u8])>;

/// A chunk that is being filled.
pub(crate) struct ChunkWriter(Vec<u8>);

/// Encodes the first chunk of a snapshot, which announces everything but the records and leases.
pub(crate) fn encode_announcement(content: &Written) -> (SnapshotId, Vec<u8>) {
    let (row, system) = (&content.row, content.system_content());
    let mut writer = ChunkWriter::new(0);
    let out = &mut writer.0;
    out.extend(row.identity.cluster.to_le_bytes());
    out.extend(row.identity.member.to_le_bytes());
    row.encode_content(out);
    put_length(out, system.len());
    for (number, content) in &system {
        out.extend(number.to_le_bytes());
        put_length(out, content.len());
        out.extend_from_slice(content);
    }
    out.extend_from_slice(&row.position.configuration);
    let announcement = checksum(&[&out[HEADER_BYTES..]]);
    let Position { index, term, .. } = row.position;
    let snapshot = SnapshotId { index, term, announcement };
    (snapshot, writer.finish(snapshot, 0, Kind::Announcement))
}

/// Decodes the first chunk of a snapshot. The row has the identity of the sender, and no marks.
pub(crate) fn decode_announcement(
    format: u32,
    snapshot: SnapshotId,
    body: &[u8],
) -> Result<Written, StoreError> {
    let read = || {
        if checksum(&[body]) != snapshot.announcement {
            return Err(Damage::Checksum);
        }
        let mut decoder = Decoder::new(body);
        let identity = Identity { cluster: decoder.u64()?, member: decoder.u64()? };
        let mut row = PositionRow::decode_content(identity, format, &mut decoder)?;
        let mut system = BTreeMap::new();
        for _ in 0..decoder.u32()? {
            let (number, length) = (decoder.u64()?, decoder.u32()?);
            system.insert(number, seal_system(number, decoder.take(length as usize)?));
        }
        row.system = SystemSum::of(&system);
        let configuration = decoder.rest().to_vec();
        row.position = Position { index: snapshot.index, term: snapshot.term, configuration };
        Ok(Written { row, system })
    };
    read().map_err(|damage| StoreError::DamagedSnapshot { part: Part::Chunk(0), damage })
}

impl<'a> Chunk<'a> {
    /// Decodes a chunk for `file`.
    pub(crate) fn decode(file: &Path, bytes: &'a [u8], expected: u64) -> Result<Self, StoreError> {
        let damaged = |damage| StoreError::DamagedSnapshot { part: Part::Chunk(expected), damage };
        let mut decoder = Decoder::new(verified(&[], bytes).map_err(damaged)?);
        let format = decoder.u32().map_err(|short| damaged(short.into()))?;
        check_format(file, format)?;
        Self::decode_body(format, decoder).map_err(damaged)
    }

    fn decode_body(format: u32, mut decoder: Decoder<'a>) -> Result<Self, Damage> {
        let number = decoder.u64()?;
        let (index, term) = (decoder.u64()?, decoder.u64()?);
        let snapshot = SnapshotId { index, term, announcement: decoder.u32()? };
        let kind = decoder.u8()?;
        decoder.take(3)?;
        let is = |expected: Kind| kind == expected as u8;
        let body = if is(Kind::Announcement) {
            Body::Announcement(decoder.rest())
        } else if is(Kind::Records) || is(Kind::LastRecords) {
            Body::Records { rows: Rows(decoder), last: is(Kind::LastRecords) }
        } else if is(Kind::Items) {
            Body::Items(Rows(decoder))
        } else if is(Kind::Leases) {
            Body::Leases(Rows(decoder))
        } else {
            return Err(Damage::Field);
        };
        Ok(Self { format, number, snapshot, body })
    }
}

impl<'a> Rows<'a> {
    /// The next row with its key, whose length is that of a record's or a lease's key.
    pub(crate) fn next<const N: usize>(&mut self) -> Result<NextRow<'a, N>, Damage> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let key = self.0.array()?;
        let length = self.0.u32()?;
        Ok(Some((key, self.0.take(length as usize)?)))
    }
}

impl std::fmt::Debug for Rows<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Rows")
    }
}

impl ChunkWriter {
    pub(crate) fn new(capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + capacity);
        bytes.resize(HEADER_BYTES, 0);
        Self(bytes)
    }

    /// Whether the chunk is empty, or stays within `bytes_max` with another row of this length.
    pub(crate) fn has_room(&self, row_bytes: usize, bytes_max: usize) -> bool {
        let bytes = self.0.len() - HEADER_BYTES;
        bytes == 0 || bytes + ROW_OVERHEAD_BYTES + row_bytes <= bytes_max
    }

    /// Adds a record or a lease.
    pub(crate) fn push(&mut self, key: &[u8], row: &[u8]) {
        self.0.extend_from_slice(key);
        put_length(&mut self.0, row.len());
        self.0.extend_from_slice(row);
    }

    pub(crate) fn push_item(&mut self, name: &[u8], row: &[u8]) {
        put_length(&mut self.0, name.len());
        put_length(&mut self.0, name.len() + row.len());
        self.0.extend_from_slice(name);
        self.0.extend_from_slice(row);
    }

    /// Writes the header.
    pub(crate) fn finish(self, snapshot: SnapshotId, number: u64, kind: Kind) -> Vec<u8> {
        let mut bytes = self.0;
        bytes[4..8].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes[8..16].copy_from_slice(&number.to_le_bytes());
        bytes[16..24].copy_from_slice(&snapshot.index.to_le_bytes());
        bytes[24..32].copy_from_slice(&snapshot.term.to_le_bytes());
        bytes[32..36].copy_from_slice(&snapshot.announcement.to_le_bytes());
        bytes[36] = kind as u8;
        seal(&[], &mut bytes);
        bytes
    }
}

/// Appends a length or a count. Limits elsewhere keep both far below 32 bits.
fn put_length(out: &mut Vec<u8>, length: usize) {
    let length = u32::try_from(length).expect("rows and their number are far below 4 GiB");
    out.extend(length.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    use quorate_kv::{KvState, RecordId, Revision};

    use crate::record::key_of;
    use crate::tally::Tally;

    #[test]
    fn the_bytes_of_a_snapshot() {
        let state = KvState {
            revision: Revision(6),
            compact_revision: Revision(3),
            compacted_before: RecordId { main: Revision(4), sub: 1 },
            digest: 0xdd,
            checkpoint_min: Revision(2),
        };
        let system = BTreeMap::from([(3, seal_system(3, b"host"))]);
        let row = PositionRow {
            position: Position { index: 0x1122, term: 3, configuration: b"conf".to_vec() },
            records: Tally::of(1, 17, 8),
            leases: Tally::of(2, 40, 9),
            system: SystemSum::of(&system),
            ..PositionRow::new(Identity { cluster: 7, member: 9 }, state)
        };
        let content = Written { row, system };
        let (snapshot, first) = encode_announcement(&content);
        let expected = concat!(
            "eb8233c602000000000000000000000022110000000000000300000000000000997f2afc01000000",
            "07000000000000000900000000000000",
            "06000000000000000300000000000000",
            "040000000000000001000000",
            "dd000000000000000200000000000000",
            "010000000000000011000000000000000800000000000000",
            "020000000000000028000000000000000900000000000000",
            "01000000030000000000000004000000686f7374",
            "636f6e66",
        );
        assert_eq!(hex::encode(&first), expected);
        let mut writer = ChunkWriter::new(100);
        let key = key_of(RecordId { main: Revision(6), sub: 1 });
        writer.push(&key, b"a row");
        let second = writer.finish(snapshot, 1, Kind::LastRecords);
        let expected = concat!(
            "aefb808802000000010000000000000022110000000000000300000000000000997f2afc03000000",
            "000000000000000600000001050000006120726f77",
        );
        assert_eq!(hex::encode(&second), expected);

        let mut writer = ChunkWriter::new(100);
        writer.push(&7_u64.to_le_bytes(), b"a lease");
        let third = writer.finish(snapshot, 1, Kind::Leases);
        let chunk = Chunk::decode(Path::new("f"), &third, 1).unwrap();
        let Body::Leases(mut rows) = chunk.body else { panic!("{:?}", chunk.body) };
        assert_eq!(rows.next().unwrap(), Some((7_u64.to_le_bytes(), &b"a lease"[..])));
        assert_eq!(rows.next::<8>().unwrap(), None);

        let path = Path::new("f");
        let chunk = Chunk::decode(path, &first, 0).unwrap();
        let Body::Announcement(body) = chunk.body else { panic!("{:?}", chunk.body) };
        let decoded = decode_announcement(chunk.format, snapshot, body).unwrap();
        assert_eq!((decoded.row, decoded.system), (content.row, content.system));
        let chunk = Chunk::decode(path, &second, 1).unwrap();
        assert_eq!((chunk.number, chunk.snapshot), (1, snapshot));
        let Body::Records { mut rows, last: true } = chunk.body else { panic!("{:?}", chunk.body) };
        assert_eq!(rows.next().unwrap(), Some((key, &b"a row"[..])));
        assert_eq!(rows.next::<12>().unwrap(), None);
    }
}
