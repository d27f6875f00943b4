//! The beginning of each stored row, index entry and handle, and the system columns that follow from it.
//!
//! ```text
//! 1   varint(2 * epoch + has moved)   varint(number)
//! 2   varint(2 * epoch + has moved)   varint(number)   varint(revision)
//! 3   varint(length)   references to large values   a header of format 1, 2 or 4
//! 4   varint(2 * epoch + has moved)   varint(number)   varint(revision)   varint(writer)
//! ```
//!
//! A handle continues with the varint of a timestamp, and the row's key.

use std::num::NonZeroU32;

use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{Result, SqlError, Type, Value, codec};

use crate::{StorageId, XminTracking};

const PLAIN_FORMAT: u8 = 1;
const UPDATED_FORMAT: u8 = 2;
const LARGE_FORMAT: u8 = 3;
const WRITER_FORMAT: u8 = 4;
/// Lower transaction IDs have special meanings in PostgreSQL.
const FIRST_XID: u64 = 3;
/// Many applications keep an `xmin` in a signed integer.
const XID_COUNT: u64 = (1 << 31) - FIRST_XID;
/// An update adds a number of this many bits to the revision.
const STEP_BITS: u32 = 24;
const SCATTER: u64 = 0x9E37_79B9_7F4A_7C15;

/// Names a row from its insertion to its deletion, through all updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowId {
    /// The epoch of the inserting node, which no other node has.
    pub epoch: u64,
    /// Unique within that epoch.
    pub number: u64,
}

/// Names one version of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowHeader {
    /// The same in all versions.
    pub id: RowId,
    /// Whether its primary key has ever changed, so that it has a forward. False in entries.
    pub has_moved: bool,
    /// Grows with each update. It is 0 in entries, and in rows that format level 1 has left.
    pub revision: u64,
    /// The number of the transaction that wrote this version, if that transaction drew a number.
    pub writer: Option<NonZeroU32>,
}

impl RowHeader {
    /// The first byte of a row that has large values, and of its handle once it is locked.
    pub const WITH_REFERENCES: u8 = LARGE_FORMAT;

    /// Stands for the number of a writer that has not drawn it yet. No stored row has it, and no
    /// number has a longer encoding.
    pub const PENDING_WRITER: NonZeroU32 = NonZeroU32::MAX;

    /// For a new row, or an entry.
    pub fn new(id: RowId) -> Self {
        Self { id, has_moved: false, revision: 0, writer: None }
    }

    /// Fails if the bytes are damaged, or come from a newer release.
    pub fn of(mut stored: &[u8]) -> Result<Self> {
        Self::take(&mut stored)
    }

    /// The same, and advances the input.
    #[inline]
    pub fn take(input: &mut &[u8]) -> Result<Self> {
        let format = match input.split_off_first().copied() {
            Some(format @ (PLAIN_FORMAT | UPDATED_FORMAT | WRITER_FORMAT)) => format,
            Some(LARGE_FORMAT) => pass_references(input)?,
            other => return Err(unknown_format(other.unwrap_or(0))),
        };
        let first = codec::take_varint(input)?;
        let id = RowId { epoch: first >> 1, number: codec::take_varint(input)? };
        let (revision, writer) = match format {
            PLAIN_FORMAT => (0, None),
            UPDATED_FORMAT => (codec::take_varint(input)?, None),
            _ => (codec::take_varint(input)?, Some(take_writer(input)?)),
        };
        Ok(Self { id, has_moved: first & 1 == 1, revision, writer })
    }

    /// The bytes after the header. It is cheaper than [`Self::take`].
    #[inline]
    pub fn skip(mut stored: &[u8]) -> Result<&[u8]> {
        let varints = match stored.first() {
            Some(&PLAIN_FORMAT) => 2,
            Some(&UPDATED_FORMAT) => 3,
            Some(&WRITER_FORMAT) => 4,
            _ => return Self::take(&mut stored).map(|_| stored),
        };
        let mut last_bytes = stored.iter().enumerate().skip(1).filter(|(_, byte)| **byte < 0x80);
        let (last, _) = last_bytes.nth(varints - 1).ok_or_else(|| SqlError::corrupt("record"))?;
        Ok(&stored[last + 1..])
    }

    /// Its bytes, with room for a small row.
    pub fn begin(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(128);
        let format = match self.writer {
            Some(_) => WRITER_FORMAT,
            None if self.revision > 0 => UPDATED_FORMAT,
            None => PLAIN_FORMAT,
        };
        bytes.push(format);
        codec::put_varint(&mut bytes, self.id.epoch << 1 | u64::from(self.has_moved));
        codec::put_varint(&mut bytes, self.id.number);
        if format != PLAIN_FORMAT {
            codec::put_varint(&mut bytes, self.revision);
        }
        if let Some(writer) = self.writer {
            codec::put_varint(&mut bytes, writer.get().into());
        }
        bytes
    }

    /// The same version, as the transaction with this number writes it.
    #[must_use]
    pub fn by(self, writer: Option<NonZeroU32>) -> Self {
        Self { writer, ..self }
    }

    /// The header after an update by the transaction with this seed.
    ///
    /// A client can keep an `xmin` whose transaction rolls back. With equal steps, the next update
    /// would get that value again, and the client's optimistic lock would miss the update. The
    /// step is odd, so that it also changes the value within a [block](XminTracking::BLOCK).
    #[must_use]
    pub fn revised(self, seed: u64) -> Self {
        let mixed = (seed ^ self.revision.rotate_left(32)).wrapping_mul(SCATTER);
        let step = (mixed ^ (mixed >> 32)).wrapping_mul(SCATTER) >> (u64::BITS - STEP_BITS);
        Self { revision: self.revision.wrapping_add(step | 1), writer: None, ..self }
    }

    /// Without a writer, the value follows the revision, and is one of `count` from `first` on.
    ///
    /// Each row then starts at a scattered number, so that a row which replaces a deleted one does not
    /// repeat its values. Clients keep the result, so this formula must not change.
    fn xmin(self, first: u64, count: u64) -> u32 {
        let start = (self.id.epoch.rotate_left(40) ^ self.id.number).wrapping_mul(SCATTER) >> 33;
        let scattered = first + start.wrapping_add(self.revision) % count;
        self.writer.map_or(scattered as u32, NonZeroU32::get)
    }

    /// The ID comes first, so that the rows of one node sort in the order of their insertion.
    fn ctid(self, row_key: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(16 + row_key.len());
        for part in [self.id.epoch, self.id.number, self.revision] {
            key::encode(&Value::Int(part.cast_signed()), Order::ASC, &mut bytes);
        }
        bytes.extend_from_slice(row_key);
        bytes
    }
}

fn take_writer(input: &mut &[u8]) -> Result<NonZeroU32> {
    let number = u32::try_from(codec::take_varint(input)?).ok();
    number.and_then(NonZeroU32::new).ok_or_else(|| SqlError::corrupt("record"))
}

/// Returns the format of the header that follows them.
#[cold]
fn pass_references(input: &mut &[u8]) -> Result<u8> {
    let length = codec::take_varint(input)? as usize;
    match input.split_off(..length).and_then(|_| input.split_off_first()).copied() {
        Some(format @ (PLAIN_FORMAT | UPDATED_FORMAT | WRITER_FORMAT)) => Ok(format),
        _ => Err(SqlError::corrupt("record")),
    }
}

#[cold]
fn unknown_format(format: u8) -> SqlError {
    if format < PLAIN_FORMAT {
        return SqlError::corrupt("record");
    }
    SqlError::unsupported(format_args!("data of format {format}"))
        .with_detail(format!("This release reads formats up to {WRITER_FORMAT}."))
}

/// The key in a `ctid`. A client can send any bytes, so it may lie outside the table.
pub fn key_in_ctid(ctid: &Value) -> Option<&[u8]> {
    let Value::Bytea(bytes) = ctid else { return None };
    let mut rest = &bytes[..];
    for _ in 0..3 {
        key::decode(&mut rest, Type::INT8, Order::ASC).ok()?;
    }
    Some(rest)
}

/// The storage of the row with this handle. It follows the first byte of the row's key.
pub(crate) fn storage_in_handle(handle: &Value) -> Option<StorageId> {
    let Value::Bytea(bytes) = handle else { return None };
    let mut rest = &bytes[..];
    RowHeader::take(&mut rest).ok()?;
    codec::take_varint(&mut rest).ok()?;
    Some(StorageId(u32::from_be_bytes(*rest.get(1..)?.first_chunk()?)))
}

/// A column that is computed from a row's handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SystemColumn {
    /// Names one version of one row, and leads to its key.
    Ctid,
    /// Changes with each update of the row.
    Xmin,
    /// The same in a table with [`XminTracking`]. It also rises with each writer.
    TrackedXmin { block_start: u32 },
}

impl SystemColumn {
    /// The names of all of PostgreSQL's system columns.
    pub const NAMES: [&str; 6] = ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"];

    pub fn name(self) -> &'static str {
        match self {
            Self::Ctid => "ctid",
            Self::Xmin | Self::TrackedXmin { .. } => "xmin",
        }
    }

    pub fn ty(self) -> Type {
        match self {
            Self::Ctid => Type::TID,
            Self::Xmin | Self::TrackedXmin { .. } => Type::XID,
        }
    }

    /// Fails for the placeholder of a row that is not stored.
    pub fn value(self, handle: &Value) -> Result<Value> {
        let mut rest = match handle {
            Value::Null => return Ok(Value::Null),
            Value::Bytea(bytes) => &bytes[..],
            _ => return Err(SqlError::unsupported(format_args!("{} in this place", self.name()))),
        };
        let header = RowHeader::take(&mut rest)?;
        let _read_at = codec::take_varint(&mut rest)?;
        Ok(match self {
            Self::Ctid => header.ctid(rest).into(),
            _ if header.writer == Some(RowHeader::PENDING_WRITER) => {
                return Err(SqlError::internal("the writer of a row has no number yet"));
            }
            Self::Xmin => Value::Oid(header.xmin(FIRST_XID, XID_COUNT)),
            Self::TrackedXmin { block_start } => {
                Value::Oid(header.xmin(block_start.into(), XminTracking::BLOCK.into()))
            }
        })
    }
}
