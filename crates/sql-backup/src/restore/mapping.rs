//! All that a worker must know to turn the entries of a backup into rows of this cluster.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_sql_schema::{Object, StorageId, renumbered_value};
use quorate_sql_store::transfer::{self, Conversion};
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use super::contents::Contents;
use super::numbering::Numbering;
use crate::error::Result;
use crate::format::Entry;

/// Two restores with equal mappings make the same rows from a backup.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mapping {
    storages: BTreeMap<StorageId, StorageId>,
    /// The source's storages with values of enums or row types whose OIDs change.
    converted: BTreeSet<StorageId>,
    /// The OIDs that change. Empty if no storage needs them.
    oids: BTreeMap<Oid, Oid>,
}

impl Mapping {
    pub(super) fn new(contents: &Contents, numbering: &Numbering) -> Self {
        let tables = contents.tables().filter(|table| {
            let mut types = table.columns.iter().filter_map(|it| it.ty.definition());
            types.any(|oid| numbering.changes_values_of(oid))
        });
        let converted =
            BTreeSet::from_iter(tables.flat_map(|table| Object::Table(table.clone()).storages()));
        let oids = if converted.is_empty() { BTreeMap::new() } else { numbering.oids.clone() };
        Self { storages: numbering.storages.clone(), converted, oids }
    }

    /// `None` if the restore does not need the entry.
    pub(super) fn key(&self, entry: &Entry) -> Option<Bytes> {
        transfer::moved_key(&entry.key, *self.storages.get(&entry.storage())?)
    }

    /// The entry with its new key and value. Raises `row_number` to that of its row ID.
    pub(super) fn entry(&self, entry: Entry, row_number: &mut u64) -> Result<Option<Entry>> {
        let Some(key) = self.key(&entry) else { return Ok(None) };
        let new_oid = |old| self.oids.get(&old).copied().unwrap_or(old);
        let convert: Conversion<'_> = &|value| renumbered_value(value, &new_oid);
        let conversion = self.converted.contains(&entry.storage()).then_some(convert);
        let value =
            entry.value.map(|value| transfer::moved_value(&key, value, conversion, row_number));
        Ok(Some(Entry { key, at: entry.at, value: value.transpose()? }))
    }
}
