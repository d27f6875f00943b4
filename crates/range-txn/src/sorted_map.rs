//! An ordered map for keys that mostly arrive in ascending order.
//!
//! A bulk statement locks and writes its rows in the order of their keys. That is the worst case for
//! `BTreeMap`, which compares a new last key with every key in each node on its path. Here it takes one
//! comparison, and any other key takes a binary search.

use std::cmp::Ordering;

use bytes::Bytes;
use quorate_range_placement::Span;
use smallvec::SmallVec;

/// An insertion or removal moves the entries of one chunk, and rarely the list of chunks.
const CHUNK_ENTRIES_MAX: usize = 64;
/// A chunk with no more room than this never shrinks.
const CHUNK_ROOM_MIN: usize = 8;

#[derive(Clone, Debug)]
pub(crate) struct SortedMap<V> {
    /// The keys ascend through all chunks. Only a sole chunk can be empty.
    chunks: SmallVec<Vec<Entry<V>>, 1>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Entry<V> {
    /// See [`prefix_of`].
    prefix: u128,
    key: Bytes,
    value: V,
}

impl<V> Entry<V> {
    #[inline]
    fn compare(&self, prefix: u128, key: &[u8]) -> Ordering {
        self.prefix.cmp(&prefix).then_with(|| self.key[..].cmp(key))
    }
}

/// The first bytes of a key, filled up with zeros. They decide most comparisons without a call.
fn prefix_of(key: &[u8]) -> u128 {
    let mut bytes = [0; size_of::<u128>()];
    let length = key.len().min(bytes.len());
    bytes[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(bytes)
}

/// Where a key is, or belongs.
#[derive(Clone, Copy)]
struct Place {
    chunk: usize,
    entry: usize,
}

impl<V> Default for SortedMap<V> {
    fn default() -> Self {
        Self { chunks: SmallVec::from([Vec::new()]), len: 0 }
    }
}

impl<V> SortedMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&V> {
        let Place { chunk, entry } = self.search(key).ok()?;
        Some(&self.chunks[chunk][entry].value)
    }

    pub(crate) fn get_mut(&mut self, key: &[u8]) -> Option<&mut V> {
        let Place { chunk, entry } = self.search(key).ok()?;
        Some(&mut self.chunks[chunk][entry].value)
    }

    pub(crate) fn get_or_insert_with(&mut self, key: Bytes, value: impl FnOnce() -> V) -> &mut V {
        let place = self.search(&key).unwrap_or_else(|place| self.insert(place, key, value()));
        &mut self.chunks[place.chunk][place.entry].value
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let Place { chunk, entry } = self.search(key).ok()?;
        let Entry { value, .. } = self.chunks[chunk].remove(entry);
        self.len -= 1;
        if self.chunks[chunk].is_empty() && self.chunks.len() > 1 {
            self.chunks.remove(chunk);
        } else {
            shrink(&mut self.chunks[chunk]);
        }
        Some(value)
    }

    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&Bytes, &mut V) -> bool) {
        self.chunks.retain_mut(|chunk| {
            chunk.retain_mut(|Entry { key, value, .. }| keeps(key, value));
            shrink(chunk);
            !chunk.is_empty()
        });
        self.len = self.chunks.iter().map(Vec::len).sum();
        if self.len == 0 {
            *self = Self::default();
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &V)> {
        self.chunks.iter().flatten().map(|entry| (&entry.key, &entry.value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn range(&self, span: &Span) -> impl Iterator<Item = (&Bytes, &V)> {
        let (Ok(first) | Err(first)) = self.search(&span.start);
        let later = self.chunks[first.chunk + 1..].iter().flatten();
        let entries = self.chunks[first.chunk][first.entry..].iter().chain(later);
        entries.map(|entry| (&entry.key, &entry.value)).take_while(|(key, _)| **key < span.end)
    }

    fn search(&self, key: &[u8]) -> Result<Place, Place> {
        if self.is_empty() {
            return Err(Place { chunk: 0, entry: 0 });
        }
        let prefix = prefix_of(key);
        let ends_before = |chunk: &[Entry<V>]| chunk[chunk.len() - 1].compare(prefix, key).is_lt();
        let (last, earlier) = self.chunks.split_last().expect("there is always a chunk");
        if ends_before(last) {
            return Err(Place { chunk: earlier.len(), entry: last.len() });
        }
        let chunk = earlier.partition_point(|chunk| ends_before(chunk));
        let place = |entry| Place { chunk, entry };
        self.chunks[chunk]
            .binary_search_by(|entry| entry.compare(prefix, key))
            .map(place)
            .map_err(place)
    }

    fn insert(&mut self, mut place: Place, key: Bytes, value: V) -> Place {
        if self.chunks[place.chunk].len() == CHUNK_ENTRIES_MAX {
            // Ascending keys fill their chunks. Only the last chunk can get a key at its end.
            let is_last_key = place.entry == CHUNK_ENTRIES_MAX;
            let kept = if is_last_key { CHUNK_ENTRIES_MAX } else { CHUNK_ENTRIES_MAX / 2 };
            let rest = self.chunks[place.chunk].split_off(kept);
            self.chunks.insert(place.chunk + 1, rest);
            if place.entry >= kept {
                place = Place { chunk: place.chunk + 1, entry: place.entry - kept };
            }
        }
        self.chunks[place.chunk].insert(place.entry, Entry { prefix: prefix_of(&key), key, value });
        self.len += 1;
        place
    }
}

/// Keeps the memory in proportion to the entries.
fn shrink<T>(chunk: &mut Vec<T>) {
    if chunk.capacity() > CHUNK_ROOM_MIN.max(4 * chunk.len()) {
        chunk.shrink_to(2 * chunk.len());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn no_order_of_keys_leaves_the_chunks_nearly_empty() {
        for low_keys in [0, 31, 63, 64] {
            let mut map = SortedMap::default();
            for number in (0..low_keys).chain((1000..5000).rev()) {
                map.get_or_insert_with(format!("{number:04}").into(), || ());
            }
            assert!(map.chunks.len() <= 2 + 2 * map.len() / CHUNK_ENTRIES_MAX, "{low_keys}");
        }
    }

    #[test]
    fn it_acts_like_a_b_tree() {
        // Ascending, descending and scattered keys. The last ones differ only after their prefixes.
        for (stride, digits) in [(1_u32, 3), (999, 3), (617, 1), (617, 18)] {
            let key = |step: u32| Bytes::from(format!("{:0digits$}", step * stride % 1000));
            let (mut map, mut model) = (SortedMap::default(), BTreeMap::new());
            for step in 0..6000 {
                if step / 1000 % 3 == 2 || step % 5 == 4 {
                    assert_eq!(map.remove(&key(step - 3)), model.remove(&key(step - 3)));
                } else {
                    let value = *map.get_or_insert_with(key(step), || step);
                    assert_eq!(value, *model.entry(key(step)).or_insert(step));
                }
                if step % 1700 == 0 {
                    map.retain(|_, value| *value % 300 > 150);
                    model.retain(|_, value| *value % 300 > 150);
                }
                assert_eq!(map.get(&key(step / 2)), model.get(&key(step / 2)));
                assert_eq!(map.len(), model.len());
                if step % 50 == 0 {
                    let span = Span::new(key(step / 7), "900");
                    assert!(
                        map.range(&span).eq(model.iter().filter(|(key, _)| span.contains(key)))
                    );
                    assert!(map.iter().eq(&model));
                    assert!(map.chunks.iter().all(|chunk| chunk.len() <= CHUNK_ENTRIES_MAX));
                }
            }
        }
    }
}
