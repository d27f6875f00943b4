//! The catalog of one transaction: the committed one, under its own changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_schema::{Catalog, CatalogVersion, Object, ObjectId, Relation, StorageId};
use quorate_sql_types::Oid;

use super::detaching::FirstLayouts;
use crate::store::Shared;

/// `None` removes the object.
pub(crate) type Changes = BTreeMap<ObjectId, Option<Object>>;

pub(crate) struct Draft {
    pub(crate) committed: Arc<Catalog>,
    pub(crate) catalog: Arc<Catalog>,
    /// In order, so that a rollback cuts the list.
    log: Vec<(ObjectId, Option<Object>)>,
    /// A savepoint may need this many entries of the log. Later ones can be replaced.
    sealed: usize,
    /// Indexes that are incomplete in the transaction's snapshot.
    hidden: BTreeSet<Oid>,
    pub(super) first_layouts: FirstLayouts,
    /// Partitions whose pending DETACH this catalog does not show.
    pub(super) undetached: BTreeSet<Oid>,
    /// The storages that the transaction has drawn.
    pub(crate) created: BTreeSet<StorageId>,
}

impl Draft {
    pub(crate) fn new(committed: Arc<Catalog>) -> Self {
        let (log, hidden, first_layouts, undetached, created) = Default::default();
        Self {
            catalog: committed.clone(),
            committed,
            log,
            sealed: 0,
            hidden,
            first_layouts,
            undetached,
            created,
        }
    }

    pub(crate) fn change_count(&self) -> usize {
        self.log.len()
    }

    /// Returns the count with which `truncate` restores the present state.
    pub(crate) fn seal(&mut self) -> usize {
        self.sealed = self.log.len();
        self.sealed
    }

    pub(crate) fn objects_changed_after(&self, change_count: usize) -> impl Iterator<Item = Oid> {
        let ids = self.log.iter().skip(change_count).map(|(id, _)| *id);
        ids.filter_map(|id| if let ObjectId::Oid(oid) = id { Some(oid) } else { None })
    }

    pub(crate) fn changes(&self) -> Changes {
        let mut changes = Changes::new();
        changes.extend(self.log.iter().cloned());
        changes
    }

    pub(crate) fn change(&mut self, id: ObjectId, mut object: Option<Object>, shared: &Shared) {
        let catalog = Arc::make_mut(&mut self.catalog);
        apply(catalog, id, object.clone());
        catalog.set_version(CatalogVersion { private: shared.new_number(), ..catalog.version() });
        // The descriptor derives from this transaction's catalog, but other snapshots may read all.
        if let Some(Object::Table(table)) = &mut object
            && !self.hidden.is_empty()
        {
            for index in &mut Arc::make_mut(table).indexes {
                index.is_readable |= index.is_ready() && self.hidden.contains(&index.oid);
            }
        }
        match self.log.iter_mut().skip(self.sealed).rfind(|(other, _)| *other == id) {
            // `last_rights` needs the state before a removal.
            Some((_, earlier)) if object.is_some() => *earlier = object,
            _ => self.log.push((id, object)),
        }
    }

    /// Moves to a later committed catalog. The transaction's locks keep its changes valid.
    pub(crate) fn rebase(&mut self, committed: Arc<Catalog>, shared: &Shared) {
        if committed.version() != self.committed.version() {
            self.committed = committed;
            self.rebuild(shared);
        }
    }

    pub(crate) fn truncate(&mut self, change_count: usize, shared: &Shared) {
        if change_count < self.log.len() {
            self.log.truncate(change_count);
            self.rebuild(shared);
        }
    }

    pub(crate) fn hide(&mut self, indexes: Vec<Oid>, shared: &Shared) {
        if !indexes.is_empty() {
            self.hidden.extend(indexes);
            self.rebuild(shared);
        }
    }

    pub(super) fn set_undetached(&mut self, partitions: BTreeSet<Oid>, shared: &Shared) {
        if partitions != self.undetached {
            self.undetached = partitions;
            self.rebuild(shared);
        }
    }

    fn rebuild(&mut self, shared: &Shared) {
        self.catalog = self.committed.clone();
        if self.log.is_empty() && self.hidden.is_empty() && self.undetached.is_empty() {
            return;
        }
        let changes = self.changes();
        let catalog = Arc::make_mut(&mut self.catalog);
        changes.into_iter().for_each(|(id, object)| apply(catalog, id, object));
        for oid in &self.undetached {
            if let Some(mut table) = catalog.table(*oid).cloned()
                && let Some(partition) = &mut Arc::make_mut(&mut table).partition
            {
                partition.is_detaching = false;
                catalog.put(Object::Table(table));
            }
        }
        for index in &self.hidden {
            if let Some(Relation::Index(mut table, place)) = catalog.relation(*index).cloned() {
                Arc::make_mut(&mut table).indexes[place].is_readable = false;
                catalog.put(Object::Table(table));
            }
        }
        catalog.set_version(CatalogVersion { private: shared.new_number(), ..catalog.version() });
    }

    /// The last states of committed objects that have got another owner, schema or grants, and were then
    /// removed.
    pub(crate) fn last_rights(&self) -> Vec<&Object> {
        let mut last = BTreeMap::new();
        last.extend(self.log.iter().filter_map(|(id, object)| Some((*id, object.as_ref()?))));
        last.retain(|id, object| {
            let (ObjectId::Oid(oid) | ObjectId::Properties(oid)) = *id else { return false };
            let Some(committed) = self.committed.header(oid) else { return false };
            let has_other_rights = object.header().is_none_or(|last| {
                matches!(object, Object::Table(_) | Object::View(_) | Object::Schema(_))
                    && (last.owner != committed.owner || last.parent != committed.parent)
            });
            let has_policies = matches!(object, Object::Table(table) if table.has_row_security);
            (has_other_rights || has_policies) && self.catalog.header(oid).is_none()
        });
        last.into_values().collect()
    }

    /// The storages that no object uses after these changes.
    pub(crate) fn abandoned(&self, changes: &Changes) -> BTreeSet<StorageId> {
        let mut storages = self.created.clone();
        let before = changes.keys().filter_map(|id| self.committed.object(*id));
        storages.extend(before.flat_map(|object| object.storages()));
        for kept in changes.values().flatten().flat_map(Object::storages) {
            storages.remove(&kept);
        }
        storages
    }
}

fn apply(catalog: &mut Catalog, id: ObjectId, object: Option<Object>) {
    match object {
        Some(object) => catalog.put(object),
        None => catalog.remove(id),
    }
}
