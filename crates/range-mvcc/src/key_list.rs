//! Sums up any number of keys in a list that an operator can read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_range_placement::Span;

/// Beyond this many keys, the list has one span for each table or index.
const SINGLE_KEYS_MAX: usize = 40;
/// Beyond this many spans, neighbours share one.
const SPANS_MAX: usize = 256;
/// The start of a key that names its table or index.
const OWNER_BYTES: usize = 5;

/// A set of keys. Its size follows the number of their tables and indexes.
#[derive(Clone, Debug, Default)]
pub struct KeyList {
    /// It stops growing at one more than [`SINGLE_KEYS_MAX`].
    keys: BTreeSet<Bytes>,
    /// The lowest and the highest key of each table or index.
    extremes: BTreeMap<Vec<u8>, [Bytes; 2]>,
}

impl KeyList {
    /// Adds a key, in any order.
    pub fn add(&mut self, key: &[u8]) {
        // A copy, since the key may be a slice of a large entry.
        let key = Bytes::copy_from_slice(key);
        let owner = key[..key.len().min(OWNER_BYTES)].to_vec();
        let [first, last] = self.extremes.entry(owner).or_insert([key.clone(), key.clone()]);
        if key < *first {
            *first = key.clone();
        } else if key > *last {
            *last = key.clone();
        }
        if self.keys.len() <= SINGLE_KEYS_MAX {
            self.keys.insert(key);
        }
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        other.keys.iter().chain(other.extremes.values().flatten()).for_each(|key| self.add(key));
    }

    /// Ascending spans that cover all keys.
    pub fn spans(&self) -> Vec<Span> {
        if self.keys.len() <= SINGLE_KEYS_MAX {
            return self.keys.iter().map(|key| Span::of_key(key)).collect();
        }
        let tables = Vec::from_iter(self.extremes.values());
        let around = |group: &[&[Bytes; 2]]| {
            let ([first, _], [_, last]) = (group[0], group[group.len() - 1]);
            Span::new(first.clone(), Span::of_key(last).end)
        };
        tables.chunks(tables.len().div_ceil(SPANS_MAX)).map(around).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_covers_its_keys_with_few_spans() {
        for (tables, rows, spans) in [(2, 20, 40), (2, 21, 2), (1000, 3, 250)] {
            let key = |number: u32| format!("{:05}{:03}", number % tables, 999 - number / tables);
            let keys = Vec::from_iter((0..tables * rows).map(key));
            let [mut list, mut other] = [KeyList::default(), KeyList::default()];
            keys.iter().step_by(7).for_each(|key| list.add(key.as_bytes()));
            keys.iter().for_each(|key| other.add(key.as_bytes()));
            list.add_all(&other);
            let listed = list.spans();
            assert_eq!(listed.len(), spans);
            assert!(listed.is_sorted_by(|one, next| one.end <= next.start));
            assert!(keys.iter().all(|key| listed.iter().any(|span| span.contains(key.as_bytes()))));
        }
    }
}
