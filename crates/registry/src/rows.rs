//! The map of all rows, with rollback, a digest and the list of unflushed changes.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::iter::Peekable;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::command::{DecodeError, decode, encode};
use crate::names::Table;
use crate::tags::append_checksum;
use crate::types::{Check, Document, Entry, Node, Service, Session, Stored, Timer};

/// Merging two sets visits every element, and costs about as much as searching for one in this many.
const MERGED_PER_SEARCH: usize = 8;

/// A row of the registry. The order of the variants is part of the data format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Row {
    /// An index.
    Mark(u64),
    /// The name of another row, or the prefix of the mirror.
    Link(String),
    /// A timer.
    Timer(Timer),
    /// A key.
    Entry(Stored<Entry>),
    /// A session.
    Session(Stored<Session>),
    /// A node.
    Node(Stored<Node>),
    /// An instance of a service.
    Service(Stored<Service>),
    /// A check.
    Check(Stored<Check>),
    /// A document.
    Document(Stored<Document>),
}

/// A type with a table of its own.
pub(crate) trait Item: Clone + PartialEq + 'static {
    fn row_name(&self) -> String;
    fn of(row: &Row) -> Option<&Stored<Self>>;
    fn row(stored: Stored<Self>) -> Row;
}

macro_rules! items {
    ($($kind:ident in $table:ident by $($part:ident),+;)*) => {$(
        impl Item for $kind {
            fn row_name(&self) -> String {
                Table::$table.name(&[$(&self.$part),+])
            }

            fn of(row: &Row) -> Option<&Stored<Self>> {
                if let Row::$kind(stored) = row { Some(stored) } else { None }
            }

            fn row(stored: Stored<Self>) -> Row {
                Row::$kind(stored)
            }
        }
    )*};
}

items! {
    Entry in Entries by key;
    Session in Sessions by id;
    Node in Nodes by name;
    Service in Services by node, id;
    Check in Checks by node, id;
    Document in Documents by collection, id;
}

/// The rows that one command changed, each with its earlier content.
#[derive(Debug, Default)]
pub struct Changes(pub(crate) BTreeMap<String, Option<Row>>);

impl Changes {
    pub(crate) fn below(&self, prefix: String) -> impl Iterator<Item = (&String, &Option<Row>)> {
        from(&self.0, &prefix).take_while(move |(name, _)| name.starts_with(&prefix))
    }
}

fn from<'a, T>(map: &'a BTreeMap<String, T>, name: &str) -> btree_map::Range<'a, String, T> {
    map.range::<str, _>((Bound::Included(name), Bound::Unbounded))
}

/// Finds rows by names that ascend. It needs no search for a name that follows the last one.
pub(crate) struct Finder<'a> {
    map: &'a BTreeMap<String, Row>,
    /// The rows from the last name on; `None` before the first.
    rest: Option<Peekable<btree_map::Range<'a, String, Row>>>,
}

impl<'a> Finder<'a> {
    fn new(map: &'a BTreeMap<String, Row>) -> Self {
        Self { map, rest: None }
    }

    pub(crate) fn get(&mut self, name: &str) -> Option<&'a Row> {
        let is_before = |(next, _): &(&String, &Row)| next.as_str() < name;
        let is_near = self.rest.as_mut().is_some_and(|rest| {
            rest.next_if(is_before).is_none() || !rest.peek().is_some_and(is_before)
        });
        if !is_near {
            self.rest = Some(from(self.map, name).peekable());
        }
        let &(next, row) = self.rest.as_mut()?.peek()?;
        (next == name).then_some(row)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Rows {
    map: BTreeMap<String, Row>,
    /// The writes of the current command in their order, each with the earlier content of its row.
    journal: Vec<(String, Option<Row>)>,
    unflushed: BTreeSet<String>,
    pub(crate) totals: Totals,
}

/// Sums over all rows, as of the last complete command.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) digest: u64,
    pub(crate) bytes: u64,
    pub(crate) tombstones: u64,
}

impl Totals {
    fn count(&mut self, name: &str, row: &Row, encoded: &[u8], change: fn(u64, u64) -> u64) {
        let checksum = crc32c::crc32c(name.as_bytes());
        let checksum = match row {
            Row::Check(check) => append_checksum(checksum, check, encoded),
            _ => crc32c::crc32c_append(checksum, encoded),
        };
        self.digest = change(self.digest, checksum.into());
        self.bytes = change(self.bytes, (name.len() + encoded.len()) as u64);
        self.tombstones = change(self.tombstones, Table::Tombstones.contains(name).into());
    }
}

impl Rows {
    pub(crate) fn load(&mut self, name: Vec<u8>, encoded: &[u8]) -> Result<(), DecodeError> {
        let name = String::from_utf8(name).map_err(|_| DecodeError::Malformed)?;
        let row = decode(encoded)?;
        self.totals.count(&name, &row, encoded, u64::wrapping_add);
        self.map.insert(name, row);
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.map.len()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Row> {
        self.map.get(name)
    }

    pub(crate) fn item<T: Item>(&self, name: &str) -> Option<&Stored<T>> {
        self.item_in(self.get(name)?)
    }

    /// The item in a row, or in the target of its link.
    pub(crate) fn item_in<'a, T: Item>(&'a self, row: &'a Row) -> Option<&'a Stored<T>> {
        match row {
            Row::Link(target) => T::of(self.get(target)?),
            row => T::of(row),
        }
    }

    pub(crate) fn finder(&self) -> Finder<'_> {
        Finder::new(&self.map)
    }

    pub(crate) fn below(&self, prefix: String) -> impl Iterator<Item = (&String, &Row)> {
        from(&self.map, &prefix).take_while(move |(name, _)| name.starts_with(&prefix))
    }

    /// The items with this prefix, or the targets of the links with it.
    pub(crate) fn items<T: Item>(&self, prefix: String) -> Vec<Stored<T>> {
        let found = self.below(prefix).filter_map(|(_, row)| match row {
            Row::Link(target) => self.item(target),
            row => T::of(row),
        });
        found.cloned().collect()
    }

    /// The highest index of the marks and entries with this prefix.
    pub(crate) fn latest(&self, prefix: String) -> Option<u64> {
        let indexes = self.below(prefix).filter_map(|(_, row)| match row {
            Row::Mark(index) => Some(*index),
            Row::Entry(entry) => Some(entry.modify_index),
            _ => None,
        });
        indexes.max()
    }

    pub(crate) fn set(&mut self, name: String, row: Row) {
        match self.map.entry(name) {
            btree_map::Entry::Occupied(held) if *held.get() == row => {}
            btree_map::Entry::Occupied(mut held) => {
                self.journal.push((held.key().clone(), Some(held.insert(row))));
            }
            btree_map::Entry::Vacant(free) => {
                self.journal.push((free.key().clone(), None));
                free.insert(row);
            }
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Row> {
        let (name, before) = self.map.remove_entry(name)?;
        self.journal.push((name, Some(before.clone())));
        Some(before)
    }

    pub(crate) fn take<T: Item>(&mut self, name: &str) -> Option<Stored<T>> {
        T::of(&self.remove(name)?).cloned()
    }

    pub(crate) fn remove_below(&mut self, prefix: String) {
        let Some((last, _)) = self.below(prefix.clone()).last() else { return };
        let names = prefix..=last.clone();
        let removed = self.map.extract_if(names, |_, _| true);
        self.journal.extend(removed.map(|(name, row)| (name, Some(row))));
    }

    pub(crate) fn is_changed(&self) -> bool {
        !self.journal.is_empty()
    }

    pub(crate) fn roll_back(&mut self) {
        for (name, before) in std::mem::take(&mut self.journal).into_iter().rev() {
            match before {
                Some(row) => self.map.insert(name, row),
                None => self.map.remove(&name),
            };
        }
    }

    pub(crate) fn commit(&mut self) -> Changes {
        let mut changes = std::mem::take(&mut self.journal);
        // The sort is stable, so the first write of each row stays.
        changes.sort_by(|(one, _), (other, _)| one.cmp(other));
        changes.dedup_by(|(later, _), (earlier, _)| later == earlier);
        let mut now = Finder::new(&self.map);
        for (name, before) in &changes {
            if let Some(row) = before {
                self.totals.count(name, row, &encode(row), u64::wrapping_sub);
            }
            if let Some(row) = now.get(name) {
                self.totals.count(name, row, &encode(row), u64::wrapping_add);
            }
        }
        let names = changes.iter().map(|(name, _)| name.clone());
        if changes.len() > MERGED_PER_SEARCH + self.unflushed.len() / MERGED_PER_SEARCH {
            self.unflushed.append(&mut names.collect());
        } else {
            self.unflushed.extend(names);
        }
        Changes(BTreeMap::from_iter(changes))
    }

    pub(crate) fn take_flush(&mut self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut now = Finder::new(&self.map);
        let rows = std::mem::take(&mut self.unflushed).into_iter().map(|name| {
            let encoded = now.get(&name).map(encode).unwrap_or_default();
            (name.into_bytes(), encoded)
        });
        rows.collect()
    }
}
