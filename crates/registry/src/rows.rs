//! The map of all rows, with rollback, a digest and the list of unflushed changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::command::{DecodeError, decode, encode};
use crate::names::Table;
use crate::tags::append_checksum;
use crate::types::{Check, Document, Entry, Node, Service, Session, Stored, Timer};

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

#[derive(Debug, Default)]
pub(crate) struct Rows {
    map: BTreeMap<String, Row>,
    /// The changes of the current command.
    open: Changes,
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
        match self.get(name)? {
            Row::Link(target) => T::of(self.get(target)?),
            row => T::of(row),
        }
    }

    pub(crate) fn below(&self, prefix: String) -> impl Iterator<Item = (&String, &Row)> {
        let rows = self.map.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        rows.take_while(move |(name, _)| name.starts_with(&prefix))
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
        if self.get(&name) != Some(&row) {
            let before = self.map.insert(name.clone(), row);
            self.open.0.entry(name).or_insert(before);
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Row> {
        let (name, before) = self.map.remove_entry(name)?;
        self.open.0.entry(name).or_insert_with(|| Some(before.clone()));
        Some(before)
    }

    pub(crate) fn take<T: Item>(&mut self, name: &str) -> Option<Stored<T>> {
        T::of(&self.remove(name)?).cloned()
    }

    pub(crate) fn remove_below(&mut self, prefix: String) {
        let names: Vec<String> = self.below(prefix).map(|(name, _)| name.clone()).collect();
        for name in names {
            self.remove(&name);
        }
    }

    pub(crate) fn is_changed(&self) -> bool {
        !self.open.0.is_empty()
    }

    pub(crate) fn roll_back(&mut self) {
        for (name, before) in std::mem::take(&mut self.open).0 {
            match before {
                Some(row) => self.map.insert(name, row),
                None => self.map.remove(&name),
            };
        }
    }

    pub(crate) fn commit(&mut self) -> Changes {
        for (name, before) in &self.open.0 {
            if let Some(row) = before {
                self.totals.count(name, row, &encode(row), u64::wrapping_sub);
            }
            if let Some(row) = self.map.get(name) {
                self.totals.count(name, row, &encode(row), u64::wrapping_add);
            }
            self.unflushed.insert(name.clone());
        }
        std::mem::take(&mut self.open)
    }

    pub(crate) fn take_flush(&mut self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let rows = std::mem::take(&mut self.unflushed).into_iter().map(|name| {
            let encoded = self.get(&name).map(encode).unwrap_or_default();
            (name.into_bytes(), encoded)
        });
        rows.collect()
    }
}
