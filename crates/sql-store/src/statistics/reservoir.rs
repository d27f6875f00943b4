//! Holds the sampled rows in bounded memory.
//!
//! A row is a list of encoded *cells*. Only one cell of each row is decoded at a time, because a
//! decoded value can take thirty times the room.

use quorate_sql_resources::{Need, Reservation, Share};
use quorate_sql_types::{Result, Value, codec};

/// A wider value counts only by its checksum, and appears in no list of values.
const VALUE_BYTES_MAX: usize = 2 << 10;
/// Beyond this memory, a sample has fewer rows.
const BYTES_MAX: usize = 32 << 20;
/// A sample takes this much even if the node is short of memory.
const BYTES_MIN: usize = 256 << 10;
/// The memory of a row apart from its cells, also while they are sorted.
const ROW_BYTES: usize = 160;
/// A full reservoir drops one in this many rows.
const THINNING: u64 = 16;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Content {
    Value(Value),
    Checksum(u32),
}

pub(super) struct Cell {
    pub(super) content: Content,
    pub(super) bytes: usize,
}

/// Each cell begins with its value's size. Zero stands for a row that an index leaves out.
#[derive(Default)]
pub(super) struct Cells {
    encoded: Vec<u8>,
    value: Vec<u8>,
}

impl Cells {
    pub(super) fn push(&mut self, value: Option<&Value>) {
        // As in PostgreSQL, a large value counts as distinct, and is not read.
        if let Some(large) = value.and_then(Value::as_unread) {
            codec::put_varint(
                &mut self.encoded,
                u64::from(large.bytes).max(VALUE_BYTES_MAX as u64 + 1),
            );
            codec::put_varint(&mut self.encoded, large.number ^ (large.epoch << 20));
            return;
        }
        self.value.clear();
        if let Some(value) = value {
            codec::encode(value, &mut self.value);
        }
        codec::put_varint(&mut self.encoded, self.value.len() as u64);
        if self.value.len() > VALUE_BYTES_MAX {
            codec::put_varint(&mut self.encoded, crc32c::crc32c(&self.value).into());
        } else {
            self.encoded.extend_from_slice(&self.value);
        }
    }
}

struct HeldRow {
    rank: u64,
    cells: Box<[u8]>,
    /// The bytes of the cells that have been taken.
    taken: usize,
}

impl HeldRow {
    /// A string also needs room for its decoded form and its sort key.
    fn bytes(&self) -> usize {
        ROW_BYTES + 3 * self.cells.len()
    }
}

/// Has all rows so far whose ranks are below its limit, in their order.
pub(super) struct Reservoir {
    limit: u64,
    rows_max: usize,
    rows: Vec<HeldRow>,
    bytes: usize,
    memory: Reservation,
}

impl Reservoir {
    pub(super) fn new(limit: u64, rows_max: usize) -> Self {
        Self { limit, rows_max, rows: Vec::new(), bytes: 0, memory: Reservation::default() }
    }

    pub(super) fn limit(&self) -> u64 {
        self.limit
    }

    pub(super) fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Leaves the cells empty, for the next row.
    pub(super) fn add(&mut self, rank: u64, cells: &mut Cells, share: &Share) {
        let row = HeldRow { rank, cells: cells.encoded[..].into(), taken: 0 };
        cells.encoded.clear();
        self.bytes += row.bytes();
        self.rows.push(row);
        while self.rows.len() > self.rows_max || !self.reserve(share) {
            self.limit -= self.limit.div_ceil(THINNING);
            self.rows.retain(|row| row.rank < self.limit);
            self.bytes = self.rows.iter().map(HeldRow::bytes).sum();
        }
    }

    fn reserve(&mut self, share: &Share) -> bool {
        if self.bytes <= BYTES_MIN {
            self.memory.record(self.bytes, share);
            return true;
        }
        self.bytes <= BYTES_MAX && self.memory.try_resize(self.bytes, Need::Speed, share)
    }

    /// The next cell of each row, without the rows that an index leaves out.
    pub(super) fn take_cells(&mut self) -> Result<Vec<Cell>> {
        let mut cells = Vec::with_capacity(self.rows.len());
        for row in &mut self.rows {
            let input = &mut &row.cells[row.taken..];
            let bytes = codec::take_varint(input)? as usize;
            let content = match bytes {
                0 => None,
                1..=VALUE_BYTES_MAX => Some(Content::Value(codec::decode(input)?)),
                _ => Some(Content::Checksum(codec::take_varint(input)? as u32)),
            };
            cells.extend(content.map(|content| Cell { content, bytes }));
            row.taken = row.cells.len() - input.len();
        }
        Ok(cells)
    }
}
