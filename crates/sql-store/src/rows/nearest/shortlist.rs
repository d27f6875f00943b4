//! Keeps the rows with the lowest floors, among very many.

use std::cmp::Ordering;
use std::ops::Range;

use quorate_sql_types::{Result, SqlError, Value, codec};
use serde::{Deserialize, Serialize};

/// A floor as an integer, in the order of an ascending sort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Rank(u64);

impl Rank {
    const SIGN: u64 = 1 << 63;
    const NAN: Self = Self(u64::MAX - 1);
    pub(super) const NULL: Self = Self(u64::MAX);
    /// For a row that only the client's node can judge.
    pub(super) const UNKNOWN: Self = Self::of(f64::NEG_INFINITY);

    pub(super) const fn of(floor: f64) -> Self {
        if floor.is_nan() {
            Self::NAN
        } else if floor < 0.0 {
            Self(!floor.to_bits())
        } else {
            Self(floor.to_bits() | Self::SIGN)
        }
    }

    pub(super) fn floor(self) -> Value {
        match self {
            Self::NULL => Value::Null,
            Self(bits @ Self::SIGN..) => f64::from_bits(bits ^ Self::SIGN).into(),
            Self(bits) => f64::from_bits(!bits).into(),
        }
    }
}

/// A row with its floor. The order is total, so a round can continue exactly after the previous one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate<'a> {
    pub(super) rank: Rank,
    /// The part of the row's key that follows the storage.
    pub(super) row: &'a [u8],
}

#[derive(Default)]
pub(super) struct Shortlist {
    /// It wants this many candidates, and holds up to twice as many between two trims.
    count: usize,
    items: Vec<Item>,
    /// The rows of all items, so that an item needs no allocation.
    rows: Vec<u8>,
    /// Whether a trim has put the last wanted item at `count - 1`. A new one must then precede it.
    has_cutoff: bool,
}

struct Item {
    rank: Rank,
    row: Range<usize>,
}

impl Item {
    fn within<'a>(&self, rows: &'a [u8]) -> Candidate<'a> {
        Candidate { rank: self.rank, row: &rows[self.row.clone()] }
    }

    fn compare(&self, other: &Self, rows: &[u8]) -> Ordering {
        self.rank.cmp(&other.rank).then_with(|| self.within(rows).cmp(&other.within(rows)))
    }
}

impl Shortlist {
    pub(super) fn new(count: usize) -> Self {
        Self { count: count.max(1), ..Self::default() }
    }

    #[inline]
    pub(super) fn offer(&mut self, candidate: Candidate<'_>) {
        if self.has_cutoff && candidate >= self.items[self.count - 1].within(&self.rows) {
            return;
        }
        let start = self.rows.len();
        self.rows.extend_from_slice(candidate.row);
        self.items.push(Item { rank: candidate.rank, row: start..self.rows.len() });
        if self.items.len() / 2 >= self.count {
            self.trim();
        }
    }

    fn trim(&mut self) {
        if self.items.len() <= self.count {
            return;
        }
        let old_rows = std::mem::take(&mut self.rows);
        self.items.select_nth_unstable_by(self.count - 1, |a, b| a.compare(b, &old_rows));
        self.items.truncate(self.count);
        self.has_cutoff = true;
        self.rows.reserve(old_rows.len());
        for item in &mut self.items {
            let start = self.rows.len();
            self.rows.extend_from_slice(&old_rows[item.row.clone()]);
            item.row = start..self.rows.len();
        }
    }

    /// Call it after the last offer.
    pub(super) fn sort(&mut self) {
        self.trim();
        self.items.sort_unstable_by(|a, b| a.compare(b, &self.rows));
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether it may have turned a candidate away.
    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= self.count
    }

    pub(super) fn at(&self, place: usize) -> Candidate<'_> {
        self.items[place].within(&self.rows)
    }

    pub(super) fn memory_size(&self) -> usize {
        self.items.capacity() * size_of::<Item>() + self.rows.capacity()
    }

    /// Appends the rank, the length and the row of each wanted candidate.
    pub(super) fn encode(mut self, out: &mut Vec<u8>) {
        self.trim();
        for Item { rank, row } in self.items {
            out.extend(rank.0.to_be_bytes());
            codec::put_varint(out, row.len() as u64);
            out.extend_from_slice(&self.rows[row]);
        }
    }

    /// Offers the candidates that another list has encoded.
    pub(super) fn merge(&mut self, mut input: &[u8]) -> Result<()> {
        let damaged = || SqlError::corrupt("result of a range");
        while !input.is_empty() {
            let (rank, mut rest) = input.split_first_chunk().ok_or_else(damaged)?;
            let length = codec::take_varint(&mut rest)? as usize;
            let row = rest.split_off(..length).ok_or_else(damaged)?;
            self.offer(Candidate { rank: Rank(u64::from_be_bytes(*rank)), row });
            input = rest;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_have_the_order_of_their_values() {
        let floors = [f64::NEG_INFINITY, -1.5, 0.0, 1e-300, 2.0, f64::INFINITY, f64::NAN];
        let ranks = Vec::from_iter(floors.into_iter().map(Rank::of).chain([Rank::NULL]));
        assert!(ranks.is_sorted_by(|a, b| a < b && a.floor() < b.floor()));
        assert_eq!(floors.map(|floor| Rank::of(floor).floor()), floors.map(Value::from));
        assert_eq!(Rank::of(-0.0), Rank::of(0.0));
    }

    #[test]
    fn merged_lists_keep_the_first_candidates_also_among_ties() {
        let rows = Vec::from_iter((0..=u8::MAX).map(|number| [number.wrapping_mul(37)]));
        let mut candidates = Vec::from_iter(
            rows.iter().map(|row| Candidate { rank: Rank::of((row[0] % 3).into()), row }),
        );
        let mut merged = Shortlist::new(10);
        for page in candidates.chunks(100) {
            let (mut list, mut output) = (Shortlist::new(10), Vec::new());
            page.iter().for_each(|candidate| list.offer(*candidate));
            list.encode(&mut output);
            merged.merge(&output).unwrap();
        }
        merged.sort();
        candidates.sort();
        assert!(
            (0..merged.len()).map(|place| merged.at(place)).eq(candidates[..10].iter().copied())
        );
    }

    #[test]
    fn an_output_keeps_its_bytes() {
        let (mut list, mut output) = (Shortlist::new(1), Vec::new());
        list.offer(Candidate { rank: Rank::of(1.0), row: b"ab" });
        list.encode(&mut output);
        assert_eq!(output, b"\xbf\xf0\0\0\0\0\0\0\x02ab");
        assert!((1..output.len()).all(|end| Shortlist::new(1).merge(&output[..end]).is_err()));
    }
}
