//! Finds all ranges that contain a key. There can be tens of thousands of ranges, and each change
//! needs a lookup. So single keys are in an ordered map, and ranges in an interval tree: ordered by
//! their starts, where each node knows the furthest end in its subtree.
//!
//! The tree is a treap. Each node has a pseudorandom priority, which is not lower than those of its
//! children. That keeps the tree balanced.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::request::KeyRange;

/// Items by range. A range can have several items, but each only once.
#[derive(Debug)]
pub(crate) struct RangeMap<T> {
    keys: BTreeMap<Box<[u8]>, BTreeSet<T>>,
    ranges: Tree<T>,
    drawn: u64,
    len: usize,
}

type Tree<T> = Option<Box<Node<T>>>;

#[derive(Debug)]
struct Node<T> {
    place: Place,
    /// The furthest end in this subtree.
    reach: End,
    priority: u64,
    items: BTreeSet<T>,
    left: Tree<T>,
    right: Tree<T>,
}

/// A range, ordered by its start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    start: Arc<[u8]>,
    end: End,
}

/// The end of a range. `Never` is the furthest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Arc<[u8]>),
    Never,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => &**end > key,
            End::Never => true,
        }
    }
}

impl Place {
    /// `None` for a single key.
    fn of(range: &KeyRange) -> Option<Place> {
        let end = match range.range_end.as_slice() {
            [] => return None,
            [0] => End::Never,
            end => End::Before(Arc::from(end)),
        };
        Some(Place { start: Arc::from(range.key.as_slice()), end })
    }
}

impl<T> Default for RangeMap<T> {
    fn default() -> Self {
        RangeMap { keys: BTreeMap::new(), ranges: None, drawn: 0, len: 0 }
    }
}

impl<T: Ord> RangeMap<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Adds an item to a range. The range must not have it yet.
    pub(crate) fn insert(&mut self, range: &KeyRange, item: T) {
        let is_new = match Place::of(range) {
            None => self.keys.entry(range.key.as_slice().into()).or_default().insert(item),
            Some(place) => match find(&mut self.ranges, &place) {
                Some(node) => node.items.insert(item),
                None => {
                    self.drawn += 1;
                    let node = Node {
                        reach: place.end.clone(),
                        place,
                        priority: scramble(self.drawn),
                        items: BTreeSet::from([item]),
                        left: None,
                        right: None,
                    };
                    self.ranges = Some(insert(self.ranges.take(), Box::new(node)));
                    true
                }
            },
        };
        assert!(is_new, "a range has each item once");
        self.len += 1;
    }

    /// Removes an item from a range, if the range has it.
    pub(crate) fn remove(&mut self, range: &KeyRange, item: &T) {
        let removed = match Place::of(range) {
            None => {
                let Some(items) = self.keys.get_mut(range.key.as_slice()) else { return };
                let removed = items.remove(item);
                if items.is_empty() {
                    self.keys.remove(range.key.as_slice());
                }
                removed
            }
            Some(place) => {
                let Some(node) = find(&mut self.ranges, &place) else { return };
                let removed = node.items.remove(item);
                if node.items.is_empty() {
                    self.ranges = remove(self.ranges.take(), &place);
                }
                removed
            }
        };
        self.len -= usize::from(removed);
    }

    /// Calls `show` for each item of the ranges that contain the key.
    pub(crate) fn for_each(&self, key: &[u8], mut show: impl FnMut(&T)) {
        self.keys.get(key).into_iter().flatten().for_each(&mut show);
        visit(self.ranges.as_deref(), key, &mut show);
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key) || is_covered(self.ranges.as_deref(), key)
    }
}

/// Turns consecutive numbers into pseudorandom ones (the finaliser of `SplitMix64`).
fn scramble(number: u64) -> u64 {
    let mut mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn find<'a, T>(mut tree: &'a mut Tree<T>, place: &Place) -> Option<&'a mut Node<T>> {
    loop {
        let node = tree.as_deref_mut()?;
        match place.cmp(&node.place) {
            Ordering::Less => tree = &mut node.left,
            Ordering::Equal => return Some(node),
            Ordering::Greater => tree = &mut node.right,
        }
    }
}

fn visit<T>(tree: Option<&Node<T>>, key: &[u8], show: &mut impl FnMut(&T)) {
    let Some(node) = tree else { return };
    if !node.reach.is_after(key) {
        return;
    }
    visit(node.left.as_deref(), key, show);
    if *node.place.start <= *key {
        if node.place.end.is_after(key) {
            node.items.iter().for_each(&mut *show);
        }
        visit(node.right.as_deref(), key, show);
    }
}

/// Whether a range contains the key. It follows one path, however many ranges do.
fn is_covered<T>(mut tree: Option<&Node<T>>, key: &[u8]) -> bool {
    while let Some(node) = tree {
        if *node.place.start > *key {
            tree = node.left.as_deref();
        } else if node.place.end.is_after(key)
            // All ranges on the left start early enough.
            || node.left.as_ref().is_some_and(|left| left.reach.is_after(key))
        {
            return true;
        } else {
            tree = node.right.as_deref();
        }
    }
    false
}

impl<T> Node<T> {
    /// Updates `reach` after a change of the children.
    fn updated(mut self: Box<Self>) -> Box<Self> {
        let below = [&self.left, &self.right].into_iter().flatten().map(|node| &node.reach);
        let reach = below.fold(&self.place.end, |furthest, reach| furthest.max(reach)).clone();
        self.reach = reach;
        self
    }
}

fn insert<T>(tree: Tree<T>, mut new: Box<Node<T>>) -> Box<Node<T>> {
    let Some(mut node) = tree else { return new };
    if new.priority > node.priority {
        (new.left, new.right) = split(Some(node), &new.place);
        return new.updated();
    }
    if new.place < node.place {
        node.left = Some(insert(node.left.take(), new));
    } else {
        node.right = Some(insert(node.right.take(), new));
    }
    node.updated()
}

/// Splits a tree into the nodes before the place and after it.
fn split<T>(tree: Tree<T>, place: &Place) -> (Tree<T>, Tree<T>) {
    let Some(mut node) = tree else { return (None, None) };
    if node.place < *place {
        let (before, after) = split(node.right.take(), place);
        node.right = before;
        (Some(node.updated()), after)
    } else {
        let (before, after) = split(node.left.take(), place);
        node.left = after;
        (before, Some(node.updated()))
    }
}

fn remove<T>(tree: Tree<T>, place: &Place) -> Tree<T> {
    let mut node = tree?;
    match place.cmp(&node.place) {
        Ordering::Less => node.left = remove(node.left.take(), place),
        Ordering::Greater => node.right = remove(node.right.take(), place),
        Ordering::Equal => return merge(node.left.take(), node.right.take()),
    }
    Some(node.updated())
}

/// Joins two trees. All nodes of the first must be before those of the second.
fn merge<T>(left: Tree<T>, right: Tree<T>) -> Tree<T> {
    match (left, right) {
        (None, other) | (other, None) => other,
        (Some(mut left), Some(right)) if left.priority > right.priority => {
            left.right = merge(left.right.take(), Some(right));
            Some(left.updated())
        }
        (Some(left), Some(mut right)) => {
            right.left = merge(Some(left), right.left.take());
            Some(right.updated())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn range() -> impl Strategy<Value = KeyRange> {
        let key = || vec(0_u8..4, 1..3);
        let end = prop_oneof![Just(Vec::new()), Just(vec![0]), key()];
        (key(), end).prop_map(|(key, range_end)| KeyRange { key, range_end })
    }

    fn depth<T>(tree: Option<&Node<T>>) -> usize {
        tree.map_or(0, |node| 1 + depth(node.left.as_deref()).max(depth(node.right.as_deref())))
    }

    proptest! {
        #[test]
        fn a_key_finds_exactly_the_ranges_that_contain_it(
            steps in vec((range(), 0_u8..6, any::<bool>()), 1..60),
        ) {
            let mut map = RangeMap::default();
            let mut model: Vec<(KeyRange, u8)> = Vec::new();
            for (range, item, adds) in steps {
                let there = model.iter().position(|known| *known == (range.clone(), item));
                match there {
                    None if adds => {
                        map.insert(&range, item);
                        model.push((range, item));
                    }
                    None => map.remove(&range, &item),
                    Some(place) => {
                        map.remove(&range, &item);
                        model.remove(place);
                    }
                }
                prop_assert_eq!(map.len(), model.len());
                for key in [&[0_u8][..], &[1], &[2], &[3], &[1, 2], &[2, 0], &[3, 3]] {
                    let mut found = Vec::new();
                    map.for_each(key, |item| found.push(*item));
                    let matching = model.iter().filter(|(range, _)| range.contains(key));
                    let mut expected: Vec<u8> = matching.map(|(_, item)| *item).collect();
                    found.sort_unstable();
                    expected.sort_unstable();
                    prop_assert_eq!(map.contains(key), !expected.is_empty());
                    prop_assert_eq!(found, expected);
                }
            }
        }
    }

    /// Ranges in order are the worst case for an unbalanced tree.
    #[test]
    fn ten_thousand_ranges_in_order_make_no_deep_tree() {
        let mut map = RangeMap::default();
        for number in 0..10_000_u32 {
            let key = number.to_be_bytes().to_vec();
            map.insert(&KeyRange { range_end: [&key[..], &[0xff]].concat(), key }, ());
        }
        assert!(depth(map.ranges.as_deref()) < 50, "{}", depth(map.ranges.as_deref()));
    }
}
