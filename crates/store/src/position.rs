//! The store's position in the log, with what the store should contain: the row that is written
//! with every batch, and that a start reads first.
//!
//! ```text
//! checksum u32, of the row's number u64 and of what follows
//! format u32 (2) | cluster u64 | member u64 | index u64 | term u64
//! revision i64 | compact revision i64 | compacted before: main i64, sub u32 | digest u64
//! | checkpoint min i64
//! tally of all records: count u64, bytes u64, sum u64
//! tally of all leases, likewise; not in format 1, which has none
//! system rows: count u32, checksum u32
//! marks: count u32 | (revision i64 | tally of the records after it) ...
//! configuration, to the end
//! ```
//!
//! The first eight bytes mean the same in every format.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_codec::Decoder;
use quorate_kv::{KvState, RecordId, Revision};

use crate::checksum::{checksum, seal, unsealed, verified};
use crate::error::{Damage, Part, StoreError};
use crate::tally::Tally;

/// The number of the position's row.
pub(crate) const POSITION_ROW: u64 = 0;

/// The format of everything in a store: records file, checkpoints, snapshots.
pub const FORMAT_VERSION: u32 = 2;

/// The last format without leases.
const FORMAT_WITHOUT_LEASES: u32 = 1;

/// Identifies the owner of a store. The caller chooses the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: u64,
    /// The member.
    pub member: u64,
}

/// A place in the log. A store at this position contains the effects of all entries up to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The entry's index; 0 before the first.
    pub index: u64,
    /// The entry's term.
    pub term: u64,
    /// The configuration in force there, as the host encodes it.
    pub configuration: Vec<u8>,
}

/// The position's row, decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PositionRow {
    pub(crate) identity: Identity,
    pub(crate) position: Position,
    pub(crate) state: KvState,
    pub(crate) records: Tally,
    pub(crate) leases: Tally,
    pub(crate) system: SystemSum,
    /// For each checkpoint in use or in the making: its revision, and the tally of the records
    /// after it.
    pub(crate) marks: BTreeMap<Revision, Tally>,
}

/// The number and checksum of the host's rows, to find missing ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SystemSum {
    count: u32,
    checksum: u32,
}

impl SystemSum {
    /// For rows as they are stored, with their checksums.
    pub(crate) fn of(rows: &BTreeMap<u64, Vec<u8>>) -> Self {
        let mut sum = Self::default();
        for (number, row) in rows {
            sum.count += 1;
            sum.checksum = checksum(&[&sum.checksum.to_le_bytes(), &number.to_le_bytes(), row]);
        }
        sum
    }
}

impl PositionRow {
    /// The row of an empty store.
    pub(crate) fn new(identity: Identity, state: KvState) -> Self {
        Self {
            identity,
            position: Position::default(),
            state,
            records: Tally::default(),
            leases: Tally::default(),
            system: SystemSum::default(),
            marks: BTreeMap::new(),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut row = unsealed(256 + self.position.configuration.len());
        row.extend(FORMAT_VERSION.to_le_bytes());
        let Identity { cluster, member } = self.identity;
        for number in [cluster, member, self.position.index, self.position.term] {
            row.extend(number.to_le_bytes());
        }
        self.encode_content(&mut row);
        row.extend(self.system.count.to_le_bytes());
        row.extend(self.system.checksum.to_le_bytes());
        let marks = u32::try_from(self.marks.len()).expect("there are two marks at most");
        row.extend(marks.to_le_bytes());
        for (revision, tally) in &self.marks {
            row.extend(revision.0.to_le_bytes());
            tally.encode(&mut row);
        }
        row.extend_from_slice(&self.position.configuration);
        seal(&POSITION_ROW.to_le_bytes(), &mut row);
        row
    }

    pub(crate) fn decode(file: &Path, row: &[u8]) -> Result<Self, StoreError> {
        let corrupt =
            |damage| StoreError::Corrupt { file: file.into(), part: Part::Position, damage };
        let body = verified(&POSITION_ROW.to_le_bytes(), row).map_err(corrupt)?;
        let mut decoder = Decoder::new(body);
        let format = decoder.u32().map_err(|short| corrupt(short.into()))?;
        check_format(file, format)?;
        Self::decode_body(format, decoder).map_err(corrupt)
    }

    fn decode_body(format: u32, mut decoder: Decoder<'_>) -> Result<Self, Damage> {
        let identity = Identity { cluster: decoder.u64()?, member: decoder.u64()? };
        let (index, term) = (decoder.u64()?, decoder.u64()?);
        let mut row = Self::decode_content(identity, format, &mut decoder)?;
        row.system = SystemSum { count: decoder.u32()?, checksum: decoder.u32()? };
        for _ in 0..decoder.u32()? {
            row.marks.insert(Revision(decoder.i64()?), Tally::decode(&mut decoder)?);
        }
        row.position = Position { index, term, configuration: decoder.rest().to_vec() };
        Ok(row)
    }

    /// Encodes the part that snapshots contain too: the state and the tallies.
    pub(crate) fn encode_content(&self, out: &mut Vec<u8>) {
        let state = &self.state;
        out.extend(state.revision.0.to_le_bytes());
        out.extend(state.compact_revision.0.to_le_bytes());
        out.extend(state.compacted_before.main.0.to_le_bytes());
        out.extend(state.compacted_before.sub.to_le_bytes());
        out.extend(state.digest.to_le_bytes());
        out.extend(state.checkpoint_min.0.to_le_bytes());
        self.records.encode(out);
        self.leases.encode(out);
    }

    /// Decodes the part that snapshots contain too. The rest of the row is that of an empty store.
    pub(crate) fn decode_content(
        identity: Identity,
        format: u32,
        decoder: &mut Decoder<'_>,
    ) -> Result<Self, Damage> {
        let state = KvState {
            revision: Revision(decoder.i64()?),
            compact_revision: Revision(decoder.i64()?),
            compacted_before: RecordId { main: Revision(decoder.i64()?), sub: decoder.u32()? },
            digest: decoder.u64()?,
            checkpoint_min: Revision(decoder.i64()?),
        };
        let records = Tally::decode(decoder)?;
        let has_leases = format > FORMAT_WITHOUT_LEASES;
        let leases = if has_leases { Tally::decode(decoder)? } else { Tally::default() };
        Ok(Self { records, leases, ..Self::new(identity, state) })
    }
}

/// Fails if a newer program wrote `file`.
pub(crate) fn check_format(file: &Path, found: u32) -> Result<(), StoreError> {
    if found <= FORMAT_VERSION {
        return Ok(());
    }
    Err(StoreError::NewerFormat { file: file.into(), found, supported: FORMAT_VERSION })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> PositionRow {
        PositionRow {
            identity: Identity { cluster: 7, member: 9 },
            position: Position { index: 0x1122, term: 3, configuration: b"conf".to_vec() },
            state: KvState {
                revision: Revision(6),
                compact_revision: Revision(3),
                compacted_before: RecordId { main: Revision(4), sub: 1 },
                digest: 0xdd,
                checkpoint_min: Revision(2),
            },
            records: Tally::of(5, 600, 7),
            leases: Tally::of(2, 40, 9),
            system: SystemSum { count: 1, checksum: 0x0102_0304 },
            marks: BTreeMap::from([(Revision(5), Tally::of(1, 100, 8))]),
        }
    }

    #[test]
    fn the_bytes_of_the_position() {
        let expected = concat!(
            "f7be866c",
            "02000000",
            "07000000000000000900000000000000",
            "22110000000000000300000000000000",
            "06000000000000000300000000000000",
            "040000000000000001000000",
            "dd000000000000000200000000000000",
            "050000000000000058020000000000000700000000000000",
            "020000000000000028000000000000000900000000000000",
            "0100000004030201",
            "01000000",
            "0500000000000000010000000000000064000000000000000800000000000000",
            "636f6e66",
        );
        assert_eq!(hex::encode(row().encode()), expected);
        assert_eq!(PositionRow::decode(Path::new("f"), &row().encode()).unwrap(), row());
    }

    /// What a member of format 1 has on its disk.
    #[test]
    fn a_position_of_format_1_has_no_leases() {
        let old = concat!(
            "7fd56e39",
            "01000000",
            "07000000000000000900000000000000",
            "22110000000000000300000000000000",
            "06000000000000000300000000000000",
            "040000000000000001000000",
            "dd000000000000000200000000000000",
            "050000000000000058020000000000000700000000000000",
            "0100000004030201",
            "01000000",
            "0500000000000000010000000000000064000000000000000800000000000000",
            "636f6e66",
        );
        let bytes = hex::decode(old).unwrap();
        let expected = PositionRow { leases: Tally::default(), ..row() };
        assert_eq!(PositionRow::decode(Path::new("f"), &bytes).unwrap(), expected);
    }

    #[test]
    fn every_flipped_bit_of_the_position_is_noticed() {
        let bytes = row().encode();
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(PositionRow::decode(Path::new("f"), &flipped).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_newer_format_is_refused_by_number() {
        let mut bytes = row().encode();
        bytes[4..8].copy_from_slice(&3_u32.to_le_bytes());
        seal(&POSITION_ROW.to_le_bytes(), &mut bytes);
        assert!(matches!(
            PositionRow::decode(Path::new("f"), &bytes),
            Err(StoreError::NewerFormat { found: 3, supported: 2, .. })
        ));
    }
}
