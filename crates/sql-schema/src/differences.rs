//! Finds what differs between two catalogs, so that background work need not look at the rest.
//!
//! A catalog shares most nodes of its maps with the one from which it was copied. The comparison skips
//! those. So it needs no log, and is right for any two catalogs.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use immutable_chunkmap::map::{MapS, NodeRef};
use quorate_sql_types::Oid;

use crate::{Catalog, Relation, StorageId};

impl Catalog {
    /// The relations that have come, gone or got another descriptor since an earlier catalog. The new
    /// descriptor can equal the old one.
    pub fn relations_changed_since(&self, earlier: &Self) -> BTreeSet<Oid> {
        differing_keys([&self.relations, &earlier.relations], has_same_descriptor)
    }

    /// The storages whose statistics have come, gone or changed since an earlier catalog.
    pub fn statistics_changed_since(&self, earlier: &Self) -> BTreeSet<StorageId> {
        differing_keys([&self.statistics, &earlier.statistics], PartialEq::eq)
    }
}

fn differing_keys<K: Ord + Copy, V: Clone>(
    [first, second]: [&MapS<K, V>; 2],
    is_same: impl Fn(&V, &V) -> bool,
) -> BTreeSet<K> {
    let mut keys = BTreeSet::new();
    for [own, other] in [[first, second], [second, first]] {
        let mut pending = Vec::from_iter(own.root());
        while let Some(node) = pending.pop() {
            let twin = first_key(&node).and_then(|key| node_starting_at(other.root(), key));
            if twin.as_ref().is_some_and(|twin| twin.identity() == node.identity()) {
                continue;
            }
            pending.extend(node.left().into_iter().chain(node.right()));
            // A node above a change is new, but still shares its entries.
            let starts = twin.as_ref().and_then(first_key).zip(first_key(&node));
            if starts.is_some_and(|(twin, own)| std::ptr::eq(twin, own)) {
                continue;
            }
            let differing = node
                .pairs()
                .filter(|(key, value)| other.get(*key).is_none_or(|other| !is_same(value, other)));
            keys.extend(differing.map(|(key, _)| *key));
        }
    }
    keys
}

fn first_key<'a, K: Ord + Clone, V: Clone, const SIZE: usize>(
    node: &NodeRef<'a, K, V, SIZE>,
) -> Option<&'a K> {
    node.pairs().next().map(|(key, _)| key)
}

fn node_starting_at<'a, K: Ord + Clone, V: Clone, const SIZE: usize>(
    root: Option<NodeRef<'a, K, V, SIZE>>,
    key: &K,
) -> Option<NodeRef<'a, K, V, SIZE>> {
    let mut node = root?;
    loop {
        node = match key.cmp(first_key(&node)?) {
            Ordering::Less => node.left()?,
            Ordering::Equal => return Some(node),
            Ordering::Greater => node.right()?,
        };
    }
}

fn has_same_descriptor(first: &Relation, second: &Relation) -> bool {
    match (first, second) {
        (Relation::Table(first), Relation::Table(second))
        | (Relation::Index(first, _), Relation::Index(second, _)) => Arc::ptr_eq(first, second),
        (Relation::View(first), Relation::View(second)) => Arc::ptr_eq(first, second),
        (Relation::Sequence(first), Relation::Sequence(second)) => Arc::ptr_eq(first, second),
        (Relation::Composite(first), Relation::Composite(second)) => Arc::ptr_eq(first, second),
        (Relation::Virtual(first), Relation::Virtual(second)) => Arc::ptr_eq(first, second),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;

    use super::*;
    use crate::{Object, ObjectId, Statistics};

    fn counts(catalog: &Catalog) -> BTreeMap<StorageId, u64> {
        catalog.statistics.into_iter().map(|(storage, own)| (*storage, own.rows)).collect()
    }

    fn put(catalog: &mut Catalog, storage: u32, rows: u64) {
        let storage = StorageId(storage);
        catalog.put(Object::Statistics(Statistics { storage, rows, ..Statistics::default() }));
    }

    /// Runs of changes split, empty and rotate the nodes.
    #[test]
    fn the_differences_are_those_of_a_full_comparison() {
        let (mut catalog, mut earlier, mut state) = (Catalog::default(), Vec::new(), 1_u64);
        for round in 0..120 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (first, count) = ((state >> 40) as u32 % 4000, 1 << ((state >> 30) % 10));
            earlier.push(catalog.clone());
            for storage in first..first + count {
                match round % 3 {
                    0 => catalog.remove(ObjectId::Statistics(StorageId(storage))),
                    _ => put(&mut catalog, storage, round % 2),
                }
            }
            for before in [&earlier[earlier.len() - 1], &earlier[earlier.len() / 2]] {
                let [old, new] = [before, &catalog].map(counts);
                let all = old.keys().chain(new.keys()).copied();
                let expected = BTreeSet::from_iter(all.filter(|key| old.get(key) != new.get(key)));
                assert_eq!(catalog.statistics_changed_since(before), expected, "round {round}");
            }
        }
    }

    #[test]
    fn one_change_among_many_entries_compares_few() {
        let mut earlier = Catalog::default();
        (0..20_000).for_each(|storage| put(&mut earlier, storage, 1));
        let (mut catalog, comparisons) = (earlier.clone(), Cell::new(0));
        put(&mut catalog, 7777, 2);
        let keys = differing_keys([&catalog.statistics, &earlier.statistics], |first, second| {
            comparisons.set(comparisons.get() + 1);
            first == second
        });
        assert_eq!(keys, [StorageId(7777)].into());
        assert!(comparisons.get() < 600, "{comparisons:?}");
    }
}
