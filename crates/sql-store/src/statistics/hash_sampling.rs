//! Picks rows where they are, so that only the sample crosses the network.
//!
//! Each row has a *rank*, which is a hash of its key. The rows whose ranks are below any limit are a uniform
//! sample. So the reader can lower its limit as it goes, and need not know the table's size.

use bytes::Bytes;
use quorate_range_txn::{Batch, Reducer, RowRef};
use quorate_sql_types::{Result, SqlError, codec};

use crate::format::keys;

/// Above every rank.
pub(super) const ALL_RANKS: u64 = 1 << 32;
/// The first byte of this program. No other begins with it.
const MARK: u8 = 0;

pub(super) fn program(limit: u64) -> Bytes {
    let mut program = vec![MARK];
    codec::put_varint(&mut program, limit);
    program.into()
}

/// Ignores the storage, so that equal tables have equal samples.
fn rank_of(key: &[u8]) -> u64 {
    let checksum = crc32c::crc32c(keys::split(key).map_or(key, |(_, columns)| columns));
    // A checksum is linear, and would follow patterns in the keys.
    let scramble = |bits: u64| (bits ^ bits >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    scramble(scramble(scramble(u64::from(checksum) + 1))) >> 32
}

/// The program's run on one page.
#[derive(Default)]
pub(crate) struct PageSampler {
    limit: u64,
    rows: u64,
    bytes: u64,
    /// The rank, length and stored form of each picked row.
    picked: Vec<u8>,
}

impl PageSampler {
    /// `None` for any other program.
    pub(crate) fn load(program: &[u8]) -> Option<Self> {
        let limit = codec::take_varint(&mut program.strip_prefix(&[MARK])?).ok()?;
        Some(Self { limit, ..Self::default() })
    }

    fn output(self) -> Bytes {
        let mut output = Vec::new();
        codec::put_varint(&mut output, self.rows);
        codec::put_varint(&mut output, self.bytes);
        output.extend(self.picked);
        output.into()
    }
}

impl Reducer for PageSampler {
    fn add(&mut self, row: RowRef<'_>) {
        self.rows += 1;
        self.bytes += row.value.len() as u64;
        let rank = rank_of(row.key);
        if rank < self.limit {
            codec::put_varint(&mut self.picked, rank);
            codec::put_varint(&mut self.picked, row.value.len() as u64);
            self.picked.extend_from_slice(row.value);
        }
    }

    fn finish(self: Box<Self>) -> Option<Bytes> {
        Some(self.output())
    }
}

/// The result for one page.
pub(super) struct SampledPage {
    /// All rows of the page.
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) picked: Vec<Picked>,
}

pub(super) struct Picked {
    pub(super) rank: u64,
    pub(super) stored: Bytes,
}

impl SampledPage {
    /// Runs the program here if the range has not.
    pub(super) fn of(batch: Batch, limit: u64) -> Result<Self> {
        let output = match batch {
            Batch::Reduced(output) => output,
            Batch::Rows(rows) => {
                let mut sampler = PageSampler { limit, ..PageSampler::default() };
                rows.iter().for_each(|row| sampler.add(row.to_ref()));
                sampler.output()
            }
        };
        let input = &mut &output[..];
        let rows = codec::take_varint(input)?;
        let bytes = codec::take_varint(input)?;
        let mut picked = Vec::new();
        while !input.is_empty() {
            let rank = codec::take_varint(input)?;
            let length = codec::take_varint(input)?;
            let stored =
                input.split_off(..length as usize).ok_or_else(|| SqlError::corrupt("sample"))?;
            picked.push(Picked { rank, stored: output.slice_ref(stored) });
        }
        Ok(Self { rows, bytes, picked })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_ignore_patterns_in_the_keys() {
        let is_picked = |key: &u32| rank_of(&key.to_be_bytes()) < ALL_RANKS / 10;
        let picked = Vec::from_iter((0..100_000).filter(is_picked));
        let count = |test: &dyn Fn(u32) -> bool| picked.iter().filter(|key| test(**key)).count();
        for class in 0..10 {
            assert!((880..1120).contains(&count(&|key| key % 10 == class)));
            assert!((880..1120).contains(&count(&|key| key / 10_000 == class)));
            assert!((880..1120).contains(&count(&|key| is_picked(&(key + class + 1)))));
        }
    }

    #[test]
    fn the_program_and_its_output_keep_their_format() {
        assert_eq!(program(300), [0, 0xac, 2][..]);
        let mut sampler = PageSampler::load(&program(ALL_RANKS)).unwrap();
        sampler.add(RowRef { key: b"", value: b"ab", version: None });
        let output = sampler.output();
        assert_eq!(format!("{output:x}"), "0102cfb9ad8e0e026162");
        assert!(SampledPage::of(Batch::Reduced(output.slice(..output.len() - 1)), 0).is_err());
        assert_eq!(SampledPage::of(Batch::Reduced(output), 0).unwrap().picked[0].stored, "ab");
    }
}
