//! The index from keys to their records. It finds the value of a key at any revision by binary
//! search.
//!
//! The index must fit in memory, however large the store is. So a key with one record costs one
//! allocation, for its name, and a slot in the tree. The index also has everything that a put needs
//! to know of the previous record, so a put reads no records. It caches values only within a budget
//! (`cache.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::request::KeyRange;
use crate::response::KeyValue;
use crate::revision::{LeaseId, RecordId, Revision};

/// Size of a cached value besides its key and value, in bytes: numbers, two vectors, and overhead
/// of the allocator.
const CACHED_OVERHEAD_BYTES: usize = 128;

/// Size of a key in the index besides its name, in bytes: its slot in a node that is two thirds full,
/// and overhead of the allocator.
const KEY_OVERHEAD_BYTES: usize = size_of::<(Box<[u8]>, KeyHistory)>() * 3 / 2 + 8;

/// The list of older records is shrunk when its capacity is this many times its length.
const SPARE_FACTOR: usize = 4;

/// A record of a key. It has the parts of a [`RecordId`], which takes 8 bytes less than the ID
/// itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) main: Revision,
    sub: u32,
    /// The record deletes the key.
    pub(crate) tombstone: bool,
}

impl Entry {
    pub(crate) fn new(id: RecordId, tombstone: bool) -> Entry {
        Entry { main: id.main, sub: id.sub, tombstone }
    }

    pub(crate) fn id(self) -> RecordId {
        RecordId { main: self.main, sub: self.sub }
    }
}

/// The numbers of a record with a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Numbers {
    pub(crate) create_revision: Revision,
    pub(crate) version: i64,
    pub(crate) lease: LeaseId,
}

impl Numbers {
    /// The numbers of a value; all 0 for a tombstone.
    pub(crate) fn of(record: Option<&KeyValue>) -> Numbers {
        record.map_or_else(Numbers::default, |record| Numbers {
            create_revision: record.create_revision,
            version: record.version,
            lease: record.lease,
        })
    }
}

/// The records of a key.
///
/// Invariants:
/// - There is at least one record.
/// - IDs rise, and no tombstone follows another. (A [`Loader`](crate::Loader) ensures both only
///   after it has trimmed the records.)
/// - `numbers` belong to the latest record, and have no meaning if it is a tombstone.
/// - `cached`, if present, is the latest record, and not a tombstone.
#[derive(Debug)]
pub(crate) struct KeyHistory {
    /// The parts of the latest entry. As separate fields they leave room for `referenced`.
    main: Revision,
    sub: u32,
    tombstone: bool,
    /// The cached value was read since the last visit of the sweep.
    referenced: AtomicBool,
    numbers: Numbers,
    /// Earlier records, oldest first. Boxed, because most keys have none.
    #[expect(clippy::box_collection, reason = "8 bytes if there are none, rather than 32")]
    older: Option<Box<VecDeque<Entry>>>,
    cached: Option<Arc<KeyValue>>,
}

impl KeyHistory {
    pub(crate) fn new(latest: Entry, numbers: Numbers) -> KeyHistory {
        let Entry { main, sub, tombstone } = latest;
        let referenced = AtomicBool::new(false);
        KeyHistory { main, sub, tombstone, referenced, numbers, older: None, cached: None }
    }

    pub(crate) fn latest(&self) -> Entry {
        Entry { main: self.main, sub: self.sub, tombstone: self.tombstone }
    }

    /// The approximate size of the key in the index, without a cached value.
    fn bytes(&self, key: &[u8]) -> usize {
        let older =
            |older: &VecDeque<Entry>| size_of_val(older) + older.capacity() * size_of::<Entry>();
        KEY_OVERHEAD_BYTES + key.len() + self.older.as_deref().map_or(0, older)
    }

    /// Whether the key exists now.
    pub(crate) fn is_live(&self) -> bool {
        !self.tombstone
    }

    /// The numbers of the latest record, if the key exists now.
    pub(crate) fn live(&self) -> Option<&Numbers> {
        (!self.tombstone).then_some(&self.numbers)
    }

    /// The latest record, if it is cached. Marks it as used.
    pub(crate) fn cached(&self) -> Option<&Arc<KeyValue>> {
        let cached = self.cached.as_ref()?;
        // A needless write would take the cache line from readers on other cores.
        if !self.referenced.load(Ordering::Relaxed) {
            self.referenced.store(true, Ordering::Relaxed);
        }
        Some(cached)
    }

    /// The record with the key's value at `revision`. `None` if the key did not exist then.
    pub(crate) fn record_at(&self, revision: Revision) -> Option<RecordId> {
        let entry = self.last_where(|entry| entry.main <= revision)?;
        (!entry.tombstone).then_some(entry.id())
    }

    pub(crate) fn last_before(&self, id: RecordId) -> Option<Entry> {
        self.last_where(|entry| entry.id() < id)
    }

    /// The last record that satisfies `is_before`, which must hold for a prefix of the records.
    fn last_where(&self, is_before: impl Fn(&Entry) -> bool) -> Option<Entry> {
        let latest = self.latest();
        if is_before(&latest) {
            return Some(latest);
        }
        let older = self.older.as_ref()?;
        older.get(older.partition_point(is_before).checked_sub(1)?).copied()
    }

    /// All records, oldest first.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry> {
        self.older.iter().flat_map(|older| older.iter().copied()).chain([self.latest()])
    }

    /// Adds a record before all others, for lists that are read newest first.
    pub(crate) fn push_older_front(&mut self, entry: Entry) {
        self.older.get_or_insert_default().push_front(entry);
    }

    pub(crate) fn push(&mut self, latest: Entry, numbers: Numbers) {
        let before = self.latest();
        self.older.get_or_insert_default().push_back(before);
        Entry { main: self.main, sub: self.sub, tombstone: self.tombstone } = latest;
        self.numbers = numbers;
    }

    /// Removes the records before `id` except the latest. With `and_tombstone`, also removes the
    /// record at `id` if it is a tombstone and the oldest one left. Adds the removed records to
    /// `forgotten`. Returns whether no record is left.
    pub(crate) fn forget(
        &mut self,
        id: RecordId,
        and_tombstone: bool,
        forgotten: &mut Vec<Entry>,
    ) -> bool {
        let is_tombstone = |entry: Entry| and_tombstone && entry == Entry::new(id, true);
        if let Some(older) = &mut self.older {
            while let Some(entry) =
                older.pop_front_if(|entry| entry.id() < id || is_tombstone(*entry))
            {
                forgotten.push(entry);
            }
            if older.is_empty() {
                self.older = None;
            } else if older.capacity() / SPARE_FACTOR > older.len() {
                older.shrink_to_fit();
            }
        }
        let is_last = self.older.is_none() && is_tombstone(self.latest());
        if is_last {
            forgotten.push(self.latest());
        }
        is_last
    }
}

/// All keys that have a record, in byte order.
#[derive(Debug, Default)]
pub(crate) struct Index {
    keys: BTreeMap<Box<[u8]>, KeyHistory>,
    /// The number of keys that exist now. The others are tombstones.
    live: usize,
    /// The sum of [`KeyHistory::bytes`].
    bytes: usize,
    cached_bytes: usize,
}

impl Index {
    /// Creates an index from distinct keys in order, without values.
    pub(crate) fn from_sorted(keys: Vec<(Box<[u8]>, KeyHistory)>) -> Index {
        let live = keys.iter().filter(|(_, history)| history.is_live()).count();
        let bytes = keys.iter().map(|(key, history)| history.bytes(key)).sum();
        Index { keys: keys.into_iter().collect(), live, bytes, cached_bytes: 0 }
    }

    pub(crate) fn live_count(&self) -> usize {
        self.live
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&KeyHistory> {
        self.keys.get(key)
    }

    /// All keys of a range in order, including deleted ones. With `after`, only later keys.
    pub(crate) fn range<'a>(
        &'a self,
        range: &KeyRange,
        after: Option<&[u8]>,
    ) -> impl Iterator<Item = (&'a [u8], &'a KeyHistory)> + use<'a> {
        let found = self.keys.range::<[u8], _>(bounds(range, after));
        found.map(|(key, history)| (&**key, history))
    }

    /// All keys, or those after `after`.
    pub(crate) fn all<'a>(
        &'a self,
        after: Option<&[u8]>,
    ) -> impl Iterator<Item = (&'a [u8], &'a KeyHistory)> + use<'a> {
        self.range(&KeyRange { key: Vec::new(), range_end: vec![0] }, after)
    }

    /// Adds the latest record of a key. `record` creates its value from the numbers of the previous
    /// record, if the key exists, or returns `None` for a tombstone. The value is cached if the
    /// cache stays within `cached_bytes_max`.
    pub(crate) fn add(
        &mut self,
        id: RecordId,
        key: &[u8],
        cached_bytes_max: usize,
        record: impl FnOnce(Option<&Numbers>) -> Option<Arc<KeyValue>>,
    ) -> Option<Arc<KeyValue>> {
        // Most changes are of existing keys. Looking them up first saves a copy of the name.
        let (history, record) = match self.keys.get_mut(key) {
            Some(history) => {
                let record = record(history.live());
                self.bytes -= history.bytes(key);
                self.live -= usize::from(history.is_live());
                self.cached_bytes -= history.cached.take().as_deref().map_or(0, cached_bytes);
                history.push(Entry::new(id, record.is_none()), Numbers::of(record.as_deref()));
                (history, record)
            }
            None => {
                let record = record(None);
                let latest = Entry::new(id, record.is_none());
                let history = KeyHistory::new(latest, Numbers::of(record.as_deref()));
                (self.keys.entry(Box::from(key)).or_insert(history), record)
            }
        };
        self.bytes += history.bytes(key);
        self.live += usize::from(history.is_live());
        if let Some(record) = &record
            && self.cached_bytes.saturating_add(cached_bytes(record)) <= cached_bytes_max
        {
            self.cached_bytes += cached_bytes(record);
            history.cached = Some(Arc::clone(record));
        }
        record
    }

    /// As [`KeyHistory::forget`]. Removes the key if no record is left.
    pub(crate) fn forget(
        &mut self,
        key: &[u8],
        id: RecordId,
        and_tombstone: bool,
        forgotten: &mut Vec<Entry>,
    ) {
        let Some(history) = self.keys.get_mut(key) else { return };
        self.bytes -= history.bytes(key);
        if history.forget(id, and_tombstone, forgotten) {
            self.keys.remove(key);
        } else {
            self.bytes += history.bytes(key);
        }
    }

    /// Calls `keep` for each key, which may remove records, and removes the keys for which it
    /// returns false. These must not exist now.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&mut KeyHistory) -> bool) {
        self.keys.retain(|key, history| {
            self.bytes -= history.bytes(key);
            let kept = keep(history);
            self.bytes += if kept { history.bytes(key) } else { 0 };
            assert!(kept || !history.is_live(), "an existing key is not forgotten");
            kept
        });
    }

    /// Caches a value, if it is still the latest of its key.
    pub(crate) fn warm(&mut self, record: &KeyValue) {
        let Some(history) = self.keys.get_mut(record.key.as_slice()) else { return };
        // A revision puts a key at most once, so the revision identifies the record.
        let is_latest = history.is_live() && history.main == record.mod_revision;
        if is_latest && history.cached.is_none() {
            self.cached_bytes += cached_bytes(record);
            history.cached = Some(Arc::new(record.clone()));
        }
    }

    /// Visits up to `keys_max` keys after `hand`, and drops cached values that were not read since
    /// the last visit, until `bytes_max` bytes are left. Returns the last visited key; `None` at
    /// the end.
    pub(crate) fn sweep(
        &mut self,
        hand: Option<&[u8]>,
        keys_max: usize,
        bytes_max: usize,
    ) -> Option<Box<[u8]>> {
        let start = hand.map_or(Bound::Unbounded, Bound::Excluded);
        let mut left = keys_max;
        for (key, history) in self.keys.range_mut::<[u8], _>((start, Bound::Unbounded)) {
            left -= 1;
            let referenced = std::mem::take(history.referenced.get_mut());
            if !referenced {
                let dropped = history.cached.take();
                self.cached_bytes -= dropped.as_deref().map_or(0, cached_bytes);
            }
            if left == 0 || self.cached_bytes <= bytes_max {
                return Some(key.clone());
            }
        }
        None
    }
}

fn cached_bytes(record: &KeyValue) -> usize {
    record.key.len() + record.value.len() + CACHED_OVERHEAD_BYTES
}

/// The bounds of a range, or of its part after a key in it. A range that ends before it starts is
/// empty, as in etcd.
fn bounds<'a>(range: &'a KeyRange, after: Option<&'a [u8]>) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    let start = range.key.as_slice();
    let end = match range.range_end.as_slice() {
        // Nothing follows a single key. A tree panics if both bounds exclude the same key.
        [] if after.is_some() => return (Bound::Included(start), Bound::Excluded(start)),
        [] => Bound::Included(start),
        [0] => Bound::Unbounded,
        end => Bound::Excluded(end.max(start)),
    };
    (after.map_or(Bound::Included(start), Bound::Excluded), end)
}
