//! A map that forgets its oldest entries.

use std::collections::BTreeMap;

use quorate_net::threads::ReadMostly;

/// What an entry costs besides its stated size. This also bounds the number of entries.
const ENTRY_BYTES: usize = 512;

struct Entry<V> {
    value: V,
    bytes: usize,
    number: u64,
}

struct Entries<K, V> {
    by_key: BTreeMap<K, Entry<V>>,
    by_age: BTreeMap<u64, K>,
    bytes: usize,
}

pub(crate) struct Cache<K, V> {
    entries: ReadMostly<Entries<K, V>>,
    bytes_max: usize,
}

impl<K: Clone + Ord, V> Entries<K, V> {
    fn remove(&mut self, key: &K) {
        if let Some(old) = self.by_key.remove(key) {
            self.by_age.remove(&old.number);
            self.bytes -= old.bytes;
        }
    }
}

impl<K: Clone + Ord, V: Clone> Cache<K, V> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let entries = Entries { by_key: BTreeMap::new(), by_age: BTreeMap::new(), bytes: 0 };
        Self { entries: ReadMostly::new(entries), bytes_max }
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.entries.read().by_key.get(key).map(|entry| entry.value.clone())
    }

    pub(crate) fn remove(&self, key: &K) {
        if self.entries.read().by_key.contains_key(key) {
            self.entries.write().remove(key);
        }
    }

    /// Replaces an entry. A value that would fill the cache alone is not kept.
    pub(crate) fn insert(&self, key: K, value: V, bytes: usize) {
        let (mut entries, bytes) = (self.entries.write(), bytes + ENTRY_BYTES);
        entries.remove(&key);
        if bytes > self.bytes_max {
            return;
        }
        while entries.bytes + bytes > self.bytes_max {
            let (_, oldest) = entries.by_age.pop_first().expect("only entries take space");
            entries.remove(&oldest);
        }
        let number = entries.by_age.last_key_value().map_or(0, |(last, _)| last + 1);
        entries.by_age.insert(number, key.clone());
        entries.by_key.insert(key, Entry { value, bytes, number });
        entries.bytes += bytes;
    }
}

#[test]
fn the_entry_that_was_written_longest_ago_makes_room() {
    let cache = Cache::new(2 * ENTRY_BYTES);
    ["a", "b", "a", "c"].into_iter().for_each(|key| cache.insert(key, (), 0));
    cache.insert("huge", (), 2 * ENTRY_BYTES);
    assert_eq!(
        ["a", "b", "c", "huge"].map(|key| cache.get(&key).is_some()),
        [true, false, true, false]
    );
}
