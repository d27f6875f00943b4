//! A sample, with the definitions for which it was taken.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_schema::{Column, ColumnId, Index, Sample, Table};
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use crate::format::record;

/// ALTER TABLE can change a type and keep the storage. The old values then no longer apply.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum SampledPart {
    Column { id: ColumnId, ty: u64, collation: Option<Oid> },
    Index { oid: Oid, storage: u32, types: Vec<u64> },
}

pub(super) type Parts = BTreeSet<SampledPart>;

impl SampledPart {
    pub(super) fn of_column(column: &Column) -> Self {
        let collation = column.collation.map(|collation| collation.0);
        Self::Column { id: column.id, ty: column.ty.to_bits(), collation }
    }

    pub(super) fn of_index(table: &Table, index: &Index) -> Self {
        let types = index.columns.iter().map(|part| part.ty(table).to_bits()).collect();
        Self::Index { oid: index.oid, storage: index.storage.0, types }
    }

    pub(super) fn all(table: &Table) -> impl Iterator<Item = Self> {
        let indexes = table.indexes.iter().map(|index| Self::of_index(table, index));
        table.columns.iter().map(Self::of_column).chain(indexes)
    }
}

/// Lets the catalog alone tell whether a sample covers its table.
pub(super) fn shape(parts: &Parts) -> u32 {
    crc32c::crc32c(&record::encode(parts))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredSample {
    pub(super) parts: Parts,
    pub(super) sample: Arc<Sample>,
}

impl StoredSample {
    /// Without the columns and indexes that have changed since.
    pub(super) fn for_table(&self, table: &Table) -> Arc<Sample> {
        let mut sample = self.sample.clone();
        for changed in SampledPart::all(table).filter(|part| !self.parts.contains(part)) {
            match changed {
                SampledPart::Column { id, .. } if sample.columns.contains_key(&id) => {
                    Arc::make_mut(&mut sample).columns.remove(&id);
                }
                SampledPart::Index { oid, .. } if sample.indexes.contains_key(&oid) => {
                    Arc::make_mut(&mut sample).indexes.remove(&oid);
                }
                _ => {}
            }
        }
        sample
    }

    /// Takes the columns that ANALYZE has not named from an earlier sample.
    pub(super) fn complete_from(&mut self, earlier: &Self, table: &Table) {
        for column in &table.columns {
            let part = SampledPart::of_column(column);
            if earlier.parts.contains(&part)
                && self.parts.insert(part)
                && let Some(distribution) = earlier.sample.column(column)
            {
                Arc::make_mut(&mut self.sample).columns.insert(column.id, distribution.clone());
            }
        }
    }
}
