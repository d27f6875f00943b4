//! The new OIDs of text search objects in a copy, for the values that name them.

use std::cell::Cell;
use std::collections::BTreeMap;

use quorate_sql_types::{Oid, Type, Value};

use crate::references::renumbered_parts;
use crate::{Catalog, KeySource, ListBound, Object, PartitionBound, PartitionStrategy};
use crate::{RangeBound, RangeLimit, Table};

/// Whether values of this type are, or list, text search configurations or dictionaries.
pub fn names_search_objects(ty: Type) -> bool {
    matches!(ty.leaf(), Type::REGCONFIG | Type::REGDICTIONARY)
}

/// The configurations and dictionaries whose OIDs change.
pub struct SearchNumbers(BTreeMap<Oid, Oid>);

impl SearchNumbers {
    /// The objects still have their former numbers.
    pub fn new(objects: &[Object], new_oid: &dyn Fn(Oid) -> Oid) -> Self {
        if Self::would_move_rows(objects) {
            return Self(BTreeMap::new());
        }
        let former = objects.iter().filter_map(|object| match object {
            Object::SearchConfiguration(own) => Some(own.oid),
            Object::SearchDictionary(own) => Some(own.oid),
            _ => None,
        });
        Self(former.map(|old| (old, new_oid(old))).filter(|(old, new)| old != new).collect())
    }

    /// Whether a row could belong to another partition afterwards. All rows then keep their values.
    pub(crate) fn would_move_rows(objects: &[Object]) -> bool {
        objects.iter().any(|object| {
            let Object::Table(table) = object else { return false };
            let Some(key) = &table.partition_key else { return false };
            let follows_bounds = key.strategy != PartitionStrategy::Hash
                && key.columns.iter().all(|part| matches!(part.source, KeySource::Column(_)));
            !follows_bounds
                && table.columns.iter().enumerate().any(|(position, column)| {
                    Self::may_change(column.ty) && key.uses(table, position)
                })
        })
    }

    /// Whether no value changes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a value of this type can contain such an OID.
    pub fn may_change(ty: Type) -> bool {
        names_search_objects(ty) || ty.leaf().is_composite()
    }

    /// Returns whether the value has changed.
    pub fn renumber(&self, value: &mut Value, ty: Type) -> bool {
        let has_changed = Cell::new(false);
        if Self::may_change(ty) {
            *value = renumbered_parts(value, ty, &|oid| oid, &|old, alias| {
                let new = self.0.get(&old).filter(|_| names_search_objects(alias));
                has_changed.set(has_changed.get() || new.is_some());
                new.copied().unwrap_or(old)
            });
        }
        has_changed.get()
    }

    /// Only the parent knows the types of a partition's bound. New OIDs keep the order of the old.
    pub fn renumber_bound(&self, table: &mut Table, catalog: &Catalog) {
        let Some(partition) = &mut table.partition else { return };
        let Some(parent) = catalog.table(partition.parent) else { return };
        let Some(key) = &parent.partition_key else { return };
        let types = key.columns.iter().map(|part| part.ty(parent)).cycle();
        match &mut partition.bound {
            PartitionBound::Default | PartitionBound::Hash(_) => {}
            PartitionBound::List(ListBound { values }) => {
                for (value, ty) in values.iter_mut().zip(types) {
                    self.renumber(value, ty);
                }
            }
            PartitionBound::Range(RangeBound { from, to }) => {
                for (limit, ty) in from.iter_mut().chain(to).zip(types) {
                    if let RangeLimit::Value(value) = limit {
                        self.renumber(value, ty);
                    }
                }
            }
        }
    }
}
