//! Sets of keys.

use crate::request::KeyRange;

/// A set of keys as intervals in ascending order. They neither overlap nor touch, so a range of
/// keys is in the set exactly if it is in one interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Intervals(Vec<Interval>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Interval {
    start: Vec<u8>,
    /// The first key after the interval; `None` if it includes all later keys.
    end: Option<Vec<u8>>,
}

impl Interval {
    fn of(range: &KeyRange) -> Interval {
        let start = range.key.clone();
        let end = match range.range_end.as_slice() {
            // The next key after the only one.
            [] => Some([&start[..], &[0]].concat()),
            [0] => None,
            end => Some(end.to_vec()),
        };
        Interval { start, end }
    }

    /// Whether the interval ends at `key` or later.
    fn reaches(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| end >= key)
    }
}

impl Intervals {
    /// The union of these ranges.
    pub(super) fn union<'a>(ranges: impl Iterator<Item = &'a KeyRange>) -> Intervals {
        let mut intervals: Vec<Interval> = ranges.map(Interval::of).collect();
        intervals.sort_by(|one, other| one.start.cmp(&other.start));
        let mut merged: Vec<Interval> = Vec::new();
        for next in intervals {
            match merged.last_mut() {
                Some(last) if last.reaches(&next.start) => {
                    if next.end.as_deref().is_none_or(|end| !last.reaches(end)) {
                        last.end = next.end;
                    }
                }
                _ => merged.push(next),
            }
        }
        Intervals(merged)
    }

    /// Whether all keys of another set are in this one. `first_from` returns its first key that is not
    /// before a given one. It is called once for each interval with such keys, and once more.
    pub(super) fn contain_all<'a>(&self, first_from: impl Fn(&[u8]) -> Option<&'a [u8]>) -> bool {
        let mut from: &[u8] = &[];
        while let Some(key) = first_from(from) {
            let up_to = self.0.partition_point(|interval| &interval.start[..] <= key);
            match self.0[..up_to].last().map(|interval| interval.end.as_deref()) {
                Some(None) => return true,
                Some(Some(end)) if key < end => from = end,
                _ => return false,
            }
        }
        true
    }

    /// Whether all keys of the range are in the set.
    pub(super) fn contain(&self, range: &KeyRange) -> bool {
        let up_to = self.0.partition_point(|interval| interval.start <= range.key);
        let Some(interval) = up_to.checked_sub(1).and_then(|last| self.0.get(last)) else {
            return false;
        };
        let has_first = interval.end.as_ref().is_none_or(|end| range.key < *end);
        has_first
            && match range.range_end.as_slice() {
                [] => true,
                [0] => interval.end.is_none(),
                end => interval.reaches(end),
            }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(0_u8..4, 1..3)
    }

    fn range() -> impl Strategy<Value = KeyRange> {
        let end = prop_oneof![Just(Vec::new()), Just(vec![0]), key()];
        (key(), end).prop_map(|(key, range_end)| KeyRange { key, range_end })
    }

    proptest! {
        #[test]
        fn a_set_is_checked_with_one_key_for_each_interval(
            ranges in vec(range(), 0..6),
            keys in btree_set(key(), 0..8),
        ) {
            let (intervals, calls) = (Intervals::union(ranges.iter()), Cell::new(0));
            let found = intervals.contain_all(|from| {
                calls.set(calls.get() + 1);
                keys.iter().map(Vec::as_slice).find(|key| *key >= from)
            });
            let alone = |key: &Vec<u8>| KeyRange { key: key.clone(), range_end: Vec::new() };
            prop_assert_eq!(found, keys.iter().all(|key| intervals.contain(&alone(key))));
            prop_assert!(calls.get() <= intervals.0.len() + 1);
        }
    }
}
