//! Sums of rows that do not depend on their order, in bounded memory.

use std::collections::BTreeMap;
use std::fmt;

use md5::{Digest as _, Md5};

use crate::Server;

/// The keys that a report names for one table.
const EXAMPLES_MAX: usize = 10;
/// Enough for a whole bucket of a table with six billion rows.
const SUSPECTS_MAX: usize = 100_000;
const SHOWN_KEY_BYTES_MAX: usize = 120;

/// A row in the text format of COPY.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) key: &'a [u8],
    pub(super) whole: &'a [u8],
}

/// Takes the rows of both sides, in any order.
pub(super) trait Tally {
    fn add(&mut self, server: Server, row: Row<'_>);
}

/// A number of rows on each side.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) source: u64,
    pub(super) target: u64,
}

impl Counts {
    fn count(&mut self, server: Server) {
        match server {
            Server::Source => self.source += 1,
            Server::Target => self.target += 1,
        }
    }
}

/// The source's hashes minus the target's. With XOR, two copies of a row would cancel each other.
#[derive(Clone, Copy, Debug, Default)]
struct Balance(u128);

impl Balance {
    fn add(&mut self, server: Server, row: Row<'_>) {
        self.0 = match server {
            Server::Source => self.0.wrapping_add(hash(row.whole)),
            Server::Target => self.0.wrapping_sub(hash(row.whole)),
        };
    }

    fn is_even(self) -> bool {
        self.0 == 0
    }
}

fn hash(bytes: &[u8]) -> u128 {
    u128::from_be_bytes(Md5::digest(bytes).into())
}

fn bucket_of(key_hash: u128) -> u16 {
    (key_hash >> (u128::BITS - u16::BITS)) as u16
}

/// The first pass: a balance for each group of keys.
#[derive(Default)]
pub(super) struct Buckets {
    pub(super) rows: Counts,
    balances: BTreeMap<u16, Balance>,
}

impl Tally for Buckets {
    fn add(&mut self, server: Server, row: Row<'_>) {
        self.rows.count(server);
        self.balances.entry(bucket_of(hash(row.key))).or_default().add(server, row);
    }
}

impl Buckets {
    pub(super) fn unequal(&self) -> impl Iterator<Item = u16> {
        self.balances.iter().filter(|(_, balance)| !balance.is_even()).map(|(bucket, _)| *bucket)
    }

    pub(super) fn suspects(&self) -> Suspects {
        let buckets = self.unequal().take(EXAMPLES_MAX).collect();
        Suspects { buckets, by_hash: BTreeMap::new(), capacity: SUSPECTS_MAX }
    }
}

/// The second pass: a balance for each key in some unequal buckets.
pub(super) struct Suspects {
    buckets: Vec<u16>,
    by_hash: BTreeMap<u128, Mismatch>,
    capacity: usize,
}

impl Tally for Suspects {
    fn add(&mut self, server: Server, row: Row<'_>) {
        let key_hash = hash(row.key);
        if !self.buckets.contains(&bucket_of(key_hash)) {
            return;
        }
        let suspect = self.by_hash.entry(key_hash).or_insert_with(|| Mismatch::new(row.key));
        suspect.rows.count(server);
        suspect.balance.add(server, row);
        // A dropped key is above all that remain, so the other side's row is dropped too.
        if self.by_hash.len() > self.capacity {
            self.by_hash.pop_last();
        }
    }
}

impl Suspects {
    pub(super) fn mismatches(self) -> Vec<Mismatch> {
        let unequal = self.by_hash.into_values().filter(|suspect| !suspect.balance.is_even());
        let mut found = Vec::from_iter(unequal.take(EXAMPLES_MAX));
        found.sort_by(|left, right| left.key.cmp(&right.key));
        found
    }
}

/// The rows of one key.
#[derive(Debug)]
pub(super) struct Mismatch {
    key: String,
    rows: Counts,
    balance: Balance,
}

impl Mismatch {
    fn new(key: &[u8]) -> Self {
        let text = String::from_utf8_lossy(&key[..key.len().min(SHOWN_KEY_BYTES_MAX)]);
        let rest = if key.len() > SHOWN_KEY_BYTES_MAX { "..." } else { "" };
        let key = text.replace('\t', ", ") + rest;
        Self { key, rows: Counts::default(), balance: Balance::default() }
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}) ", self.key)?;
        match self.rows {
            Counts { target: 0, .. } => f.write_str("is only in PostgreSQL"),
            Counts { source: 0, .. } => f.write_str("is only in Quorate"),
            Counts { source, target } if source == target => f.write_str("has other values"),
            Counts { source, target } => {
                write!(f, "has copies: {source} in PostgreSQL, {target} in Quorate")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a row, and its first letter is the key.
    fn fill<T: Tally>(mut tally: T, source: &str, target: &str) -> T {
        for (server, rows) in [(Server::Source, source), (Server::Target, target)] {
            for whole in rows.split_whitespace().map(str::as_bytes) {
                tally.add(server, Row { key: &whole[..1], whole });
            }
        }
        tally
    }

    fn differences(source: &str, target: &str, capacity: usize) -> Vec<String> {
        let suspects = Suspects { capacity, ..fill(Buckets::default(), source, target).suspects() };
        fill(suspects, source, target).mismatches().iter().map(Mismatch::to_string).collect()
    }

    #[test]
    fn the_order_of_rows_does_not_matter() {
        assert_eq!(fill(Buckets::default(), "a1 b2 b2 c3", "b2 c3 a1 b2").unequal().count(), 0);
    }

    #[test]
    fn each_kind_of_difference_is_named() {
        assert_eq!(
            differences("a1 b2 c e e e f", "f e d b1 a2", SUSPECTS_MAX),
            [
                "(a) has other values",
                "(b) has other values",
                "(c) is only in PostgreSQL",
                "(d) is only in Quorate",
                "(e) has copies: 3 in PostgreSQL, 1 in Quorate",
            ]
        );
    }

    #[test]
    fn a_full_list_of_suspects_reports_no_row_as_missing() {
        let found = differences("a1 b1 c1 d1 e1 f1", "f2 e2 d2 c2 b2 a2", 2);
        assert_eq!(found.len(), 2);
        assert!(found.iter().all(|line| line.ends_with("has other values")), "{found:?}");
    }
}
