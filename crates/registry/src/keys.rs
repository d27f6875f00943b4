//! Writes, locks and deletes keys, and lists their changes for a mirror.

use std::collections::BTreeMap;

use crate::command::Failure;
use crate::names::{KEYS, REAPED, Table};
use crate::registry::{Registry, Step, Writable};
use crate::rows::{Changes, Item, Row};
use crate::types::{Entry, Stored};

/// Deletions that are remembered by key. Beyond that, one index stands for all of them.
pub(crate) const TOMBSTONES_MAX: u64 = 8192;

impl Registry {
    /// The entry of a key.
    pub fn entry(&self, key: &str) -> Option<&Stored<Entry>> {
        self.rows.item(&Table::Entries.name(&[key]))
    }

    /// The entries whose keys have this prefix, in the order of their bytes.
    pub fn entries(&self, prefix: &str) -> Vec<Stored<Entry>> {
        self.rows.items(Table::Entries.followed_by(prefix))
    }

    /// The whole duration of the key's current lock delay, in milliseconds.
    pub fn lock_delay_ms(&self, key: &str) -> Option<u64> {
        let name = Table::Timers.followed_by(&Table::Entries.name(&[key]));
        Some(self.timer(&name)?.duration_ms)
    }

    pub(crate) fn lock(&mut self, mut entry: Entry) -> Step {
        if let Some(delay_ms) = self.lock_delay_ms(&entry.key) {
            return Err(Failure::LockDelay(delay_ms));
        }
        entry.session = self.session(&entry.session).ok_or(Failure::MissingSession)?.id.clone();
        entry.lock_index = match self.entry(&entry.key) {
            None => 1,
            Some(held) if held.session.is_empty() => held.lock_index.wrapping_add(1),
            Some(held) if held.session == entry.session => held.lock_index,
            Some(held) => return Err(Failure::OtherSession(held.session.clone())),
        };
        let name = entry.row_name();
        self.rows.set(lock_name(&entry), Row::Link(name.clone()));
        self.put_entry(entry);
        self.found(&name)
    }

    pub(crate) fn unlock(&mut self, entry: Entry) -> Step {
        let held = self.entry(&entry.key).ok_or(Failure::Missing)?;
        if held.session.is_empty() || held.session != entry.session {
            return Err(Failure::OtherSession(held.session.clone()));
        }
        let name = entry.row_name();
        self.release(Entry { lock_index: held.lock_index, ..entry });
        self.found(&name)
    }

    /// Writes a locked entry without its lock.
    pub(crate) fn release(&mut self, entry: Entry) {
        self.rows.remove(&lock_name(&entry));
        self.put_entry(Entry { session: String::new(), ..entry });
    }

    fn put_entry(&mut self, entry: Entry) {
        self.rows.remove(&Table::Tombstones.name(&[&entry.key]));
        if self.put(entry) {
            self.touch(KEYS);
        }
    }

    /// Changes one table after the other, which keeps the writes of many keys in order.
    pub(crate) fn delete_entries<'a>(&mut self, entries: impl IntoIterator<Item = &'a Entry>) {
        let take = |it: &'a Entry| Some((&it.key, self.rows.take::<Entry>(&it.row_name())?));
        let deleted = Vec::from_iter(entries.into_iter().filter_map(take));
        for (_, entry) in &deleted {
            self.rows.remove(&lock_name(entry));
        }
        for (key, _) in &deleted {
            self.rows.set(Table::Tombstones.name(&[key]), Row::Mark(self.now));
        }
        if !deleted.is_empty() {
            self.touch(KEYS);
        }
    }

    pub(crate) fn reap_tombstones(&mut self) {
        if self.rows.totals.tombstones > TOMBSTONES_MAX {
            self.rows.remove_below(Table::Tombstones.name(&[]));
            self.touch(REAPED);
            self.touch(KEYS);
        }
    }

    /// The prefix below which the host keeps copies of all keys.
    pub fn mirror(&self) -> Option<&str> {
        // Every write of the host asks, so an unused registry must not allocate a name.
        if self.rows.len() == 0 {
            return None;
        }
        prefix_in(self.rows.get(&Table::Mirror.name(&[])))
    }

    /// The copies to change after the last command: each key with its value, or `None` to delete it.
    pub fn mirrored(&self, changes: &Changes) -> BTreeMap<String, Option<Vec<u8>>> {
        let mut copies = BTreeMap::new();
        if let Some(before) = changes.0.get(&Table::Mirror.name(&[])) {
            for entry in self.entries("") {
                if let Some(prefix) = prefix_in(before.as_ref()) {
                    copies.entry(format!("{prefix}{}", entry.key)).or_insert(None);
                }
                if let Some(prefix) = self.mirror() {
                    copies.insert(format!("{prefix}{}", entry.key), Some(entry.value.clone()));
                }
            }
        }
        let Some(prefix) = self.mirror() else { return copies };
        let (mut rows, mut changed) = (self.rows.finder(), Vec::new());
        for (name, before) in changes.below(Table::Entries.name(&[])) {
            let before = before.as_ref().and_then(Entry::of);
            let now = rows.get(name).and_then(|row| self.rows.item_in::<Entry>(row));
            let value = now.map(|entry| &entry.value);
            if let Some(entry) = now.or(before)
                && value != before.map(|entry| &entry.value)
            {
                changed.push(([prefix, &entry.key].concat(), value.cloned()));
            }
        }
        copies.append(&mut BTreeMap::from_iter(changed));
        copies
    }
}

fn prefix_in(row: Option<&Row>) -> Option<&str> {
    match row? {
        Row::Link(prefix) if !prefix.is_empty() => Some(prefix),
        _ => None,
    }
}

fn lock_name(entry: &Entry) -> String {
    Table::Locks.name(&[&entry.session, &entry.key])
}

impl Writable for Entry {
    fn write(self, registry: &mut Registry) -> Result<(), Failure> {
        let session = registry.entry(&self.key).map(|held| held.session.clone());
        registry.put_entry(Self { session: session.unwrap_or_default(), ..self });
        Ok(())
    }

    fn delete(&self, registry: &mut Registry) {
        registry.delete_entries([self]);
    }
}
