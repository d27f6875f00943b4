//! The catalog of one transaction: the committed one, under its own changes.
//!
//! The transaction logs each change, and applies it to a private copy of the catalog. When other
//! transactions commit DDL, it replays its log over their catalog. A rollback to a savepoint cuts the
//! log, and replays the rest. For example, a transaction creates table A, and then locks table B, which
//! another has just altered. Its next statement sees both A and the new B.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_resources::{OnDemand, Reservation, Share, on_demand};
use quorate_sql_schema::{Catalog, CatalogVersion, Object, ObjectId, Relation, StorageId};
use quorate_sql_types::{Oid, Result};

use super::Needs;
use super::as_of_snapshot::SnapshotCatalog;
use super::detaching::FirstLayouts;
use super::outdated_indexes::InputChanges;
use crate::store::Shared;

/// `None` removes the object.
pub(crate) type Changes = BTreeMap<ObjectId, Option<Object>>;

/// # Invariants
/// - `catalog` is `committed` with the log applied, the hidden indexes unreadable, and the undetached
///   partitions attached.
/// - A copy that differs from `committed` has a private version, so no other transaction uses its
///   plans.
/// - A change never replaces a sealed entry of the log.
/// - A rehearsal keeps the catalog with which it began.
pub(crate) struct Draft {
    pub(crate) committed: Arc<Catalog>,
    pub(crate) catalog: Arc<Catalog>,
    /// A savepoint may need this many entries of the log. Later ones can be replaced.
    sealed: usize,
    pub(super) own: OnDemand<Differences>,
    /// Present in a rehearsal.
    pub(super) needs: Option<Box<Needs>>,
}

/// How a transaction's catalog differs from the committed one.
#[derive(Default)]
pub(super) struct Differences {
    /// In order, so that a rollback cuts the list.
    log: Vec<Change>,
    /// That of the log, as of the last statement that could add definitions.
    memory: Reservation,
    /// Indexes that are incomplete in the transaction's snapshot.
    hidden: BTreeSet<Oid>,
    pub(super) first_layouts: FirstLayouts,
    /// Partitions whose pending DETACH this catalog does not show.
    pub(super) undetached: BTreeSet<Oid>,
    /// The storages that the transaction has drawn.
    created: BTreeSet<StorageId>,
    /// Those of them that are indexes, and lack the rows for which a function has failed.
    incomplete: BTreeSet<StorageId>,
    pub(super) inputs: InputChanges,
    /// Present once the transaction has read `pg_catalog` above READ COMMITTED.
    pub(super) snapshot: Option<SnapshotCatalog>,
    /// The committed catalog before the transaction has computed any key for a new storage.
    zone_basis: Option<Arc<Catalog>>,
}

on_demand!(Differences);

struct Change {
    id: ObjectId,
    /// `None` removes the object.
    object: Option<Object>,
    bytes: usize,
}

impl Change {
    fn oid(&self) -> Option<Oid> {
        if let ObjectId::Oid(oid) = self.id { Some(oid) } else { None }
    }
}

impl Draft {
    pub(crate) fn new(committed: Arc<Catalog>) -> Self {
        Self {
            catalog: committed.clone(),
            committed,
            sealed: 0,
            own: OnDemand::default(),
            needs: None,
        }
    }

    /// Whether the transaction has drawn this storage.
    pub(crate) fn has_created(&self, storage: StorageId) -> bool {
        self.own.created.contains(&storage)
    }

    pub(crate) fn has_created_any(&self) -> bool {
        !self.own.created.is_empty()
    }

    pub(crate) fn note_created(&mut self, storages: impl IntoIterator<Item = StorageId>) {
        self.set_zone_basis();
        self.own.make().created.extend(storages);
    }

    /// Only the first call counts.
    pub(crate) fn set_zone_basis(&mut self) {
        self.own.make().zone_basis.get_or_insert_with(|| Arc::clone(&self.committed));
    }

    pub(crate) fn zone_basis(&self) -> Option<&Catalog> {
        self.own.zone_basis.as_deref()
    }

    /// A new index lacks the rows for which a function has failed.
    pub(crate) fn note_incomplete(&mut self, index: StorageId) {
        self.own.make().incomplete.insert(index);
    }

    /// Whether the index is unreadable only for the transaction's snapshot.
    pub(crate) fn hides(&self, index: Oid) -> bool {
        self.own.hidden.contains(&index)
    }

    pub(super) fn charge(&mut self, share: &Share) -> Result<()> {
        let bytes = self.log_bytes();
        self.own.make().memory.resize(bytes, share)
    }

    fn log_bytes(&self) -> usize {
        self.own.log.iter().map(|change| change.bytes).sum()
    }

    pub(crate) fn change_count(&self) -> usize {
        self.own.log.len()
    }

    /// The count of the latest savepoint.
    pub(super) fn sealed_count(&self) -> usize {
        self.sealed
    }

    /// Returns the count with which `truncate` restores the present state.
    pub(crate) fn seal(&mut self) -> usize {
        self.sealed = self.own.log.len();
        self.sealed
    }

    pub(crate) fn objects_changed_after(&self, change_count: usize) -> impl Iterator<Item = Oid> {
        self.own.log.iter().skip(change_count).filter_map(Change::oid)
    }

    pub(crate) fn objects_changed_until(&self, change_count: usize) -> impl Iterator<Item = Oid> {
        self.own.log.iter().take(change_count).filter_map(Change::oid)
    }

    pub(crate) fn changes(&self) -> Changes {
        let mut changes = Changes::new();
        changes.extend(self.own.log.iter().map(|change| (change.id, change.object.clone())));
        changes
    }

    pub(crate) fn change(&mut self, id: ObjectId, mut object: Option<Object>, shared: &Shared) {
        self.outdate_snapshot_catalog();
        self.own.make().inputs.note(
            self.catalog.object(id).as_ref(),
            object.as_ref(),
            &self.catalog,
        );
        let catalog = Arc::make_mut(&mut self.catalog);
        apply(catalog, id, object.clone());
        let bytes = catalog.size_of_object(id);
        catalog.set_version(CatalogVersion { private: shared.new_number(), ..catalog.version() });
        // The descriptor derives from this transaction's catalog, but other snapshots may read all.
        if let Some(Object::Table(table)) = &mut object
            && !self.own.hidden.is_empty()
        {
            for index in &mut Arc::make_mut(table).indexes {
                index.is_readable |= index.is_ready()
                    && self.own.hidden.contains(&index.oid)
                    && !self.own.incomplete.contains(&index.storage);
            }
        }
        match self.own.make().log.iter_mut().skip(self.sealed).rfind(|earlier| earlier.id == id) {
            // `last_rights` needs the state before a removal.
            Some(earlier) if object.is_some() => *earlier = Change { id, object, bytes },
            _ => self.own.make().log.push(Change { id, object, bytes }),
        }
    }

    /// Moves to a later committed catalog. The transaction's locks keep its changes valid.
    pub(crate) fn rebase(&mut self, committed: Arc<Catalog>, shared: &Shared) {
        assert!(self.needs.is_none(), "a rehearsal keeps its catalog");
        if committed.version() != self.committed.version() {
            let former = std::mem::replace(&mut self.committed, committed);
            self.rebuild(shared);
            if former.definitions_version() != self.committed.definitions_version() {
                self.compare_own_indexes(shared);
            }
        }
    }

    pub(crate) fn truncate(&mut self, change_count: usize, shared: &Shared) {
        if change_count < self.own.log.len() {
            self.outdate_snapshot_catalog();
            self.own.make().log.truncate(change_count);
            let bytes = self.log_bytes().min(self.own.memory.bytes());
            self.own.make().memory.record(bytes, &shared.services.share);
            self.rebuild(shared);
            self.own.make().inputs.truncate(change_count);
            self.compare_own_indexes(shared);
        }
    }

    pub(crate) fn hide(&mut self, indexes: Vec<Oid>, shared: &Shared) {
        if !indexes.is_empty() {
            self.own.make().hidden.extend(indexes);
            self.rebuild(shared);
        }
    }

    pub(super) fn set_undetached(&mut self, partitions: BTreeSet<Oid>, shared: &Shared) {
        if partitions != self.own.undetached {
            self.own.make().undetached = partitions;
            self.rebuild(shared);
        }
    }

    fn rebuild(&mut self, shared: &Shared) {
        self.catalog = self.committed.clone();
        if self.own.log.is_empty() && self.own.hidden.is_empty() && self.own.undetached.is_empty() {
            return;
        }
        let changes = self.changes();
        let catalog = Arc::make_mut(&mut self.catalog);
        changes.into_iter().for_each(|(id, object)| apply(catalog, id, object));
        for oid in &self.own.undetached {
            if let Some(mut table) = catalog.table(*oid).cloned()
                && let Some(partition) = &mut Arc::make_mut(&mut table).partition
            {
                partition.is_detaching = false;
                catalog.put(Object::Table(table));
            }
        }
        for index in &self.own.hidden {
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
        last.extend(
            self.own.log.iter().filter_map(|change| Some((change.id, change.object.as_ref()?))),
        );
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
        let mut storages = self.own.created.clone();
        let before = changes.keys().filter_map(|id| self.committed.object(*id));
        storages.extend(before.flat_map(|object| object.storages()));
        for kept in changes.values().flatten().flat_map(Object::storages) {
            storages.remove(&kept);
        }
        storages
    }

    /// No other transaction can see such an object.
    pub(crate) fn has_created_object(&self, object: Oid) -> bool {
        self.change_count() > 0
            && self.committed.object(ObjectId::Oid(object)).is_none()
            && self.catalog.object(ObjectId::Oid(object)).is_some()
    }
}

pub(super) fn apply(catalog: &mut Catalog, id: ObjectId, object: Option<Object>) {
    match object {
        Some(object) => catalog.put(object),
        None => catalog.remove(id),
    }
}
