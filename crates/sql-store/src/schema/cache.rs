//! Loads the committed catalog into the node's memory.
//!
//! Statements must plan without a request, so each node holds the whole catalog, and no timer expires
//! it. [Table locks](crate::locks) and [bans](super::bans) keep an outdated copy from doing harm.
//!
//! Each commit of DDL raises the version in the [head](super::head), which lists the objects of the
//! last versions. For example, a node at version 7 finds version 9 in the head. It reads only the
//! objects of versions 8 and 9, in the snapshot of that head. If the head no longer lists both, it
//! reads all objects.
//!
//! A node can also receive the descriptors of one version, a `Delta`, with the release of their locks.
//! They are committed, but apply only to the version just before theirs. In any other case the node
//! loads as usual.
//!
//! One task at a time loads, so a slow load cannot replace the result of a later one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_range_placement::Timestamp;
use quorate_range_txn::{Isolation, ScanOptions, Transaction};
use quorate_sql_schema::{Catalog, CatalogVersion, Object, ObjectId, ValidFrom};
use quorate_sql_types::Result;
use serde::{Deserialize, Serialize};

use super::Head;
use crate::ClusterSetting;
use crate::errors::Attempt;
use crate::format::{descriptor, keys};
use crate::store::Shared;

/// Members load a larger change from the catalog's range.
const DELTA_BYTES_MAX: usize = 256 << 10;

/// What one version of the catalog has changed.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Delta {
    pub(crate) version: u64,
    /// The timestamp of its commit, once that is known.
    pub(crate) committed_at: Option<Timestamp>,
    pub(crate) restored_row_number: u64,
    /// The stored descriptors. `None` removes the object.
    pub(crate) objects: Vec<(ObjectId, Option<Bytes>)>,
}

impl Delta {
    pub(crate) fn can_travel(&self) -> bool {
        let bytes =
            size_of_val(&self.objects[..]) + self.descriptors().map(Bytes::len).sum::<usize>();
        bytes <= DELTA_BYTES_MAX
    }

    fn descriptors(&self) -> impl Iterator<Item = &Bytes> {
        self.objects.iter().filter_map(|(_, descriptor)| descriptor.as_ref())
    }
}

impl Shared {
    /// Afterwards, the cache has every change that committed before the call. If there is none, that
    /// takes one request.
    pub(crate) async fn refresh(&self) -> Attempt<Head> {
        let head = Head::of(self.node.transactions().get(keys::head()).await?)?;
        self.note_members(&head);
        self.reach(head.version).await?;
        Ok(head)
    }

    /// Loads this committed version or a later one, unless the cache has it.
    pub(crate) async fn reach(&self, version: u64) -> Attempt {
        let is_behind = || self.catalog().version().committed < version;
        if is_behind() {
            let _loading = self.loading.lock().await;
            if is_behind() {
                let catalog = Box::pin(self.load(&self.catalog())).await?;
                Box::pin(self.install(catalog)).await?;
            }
        }
        Ok(())
    }

    /// Like `reach`, but reads nothing if the cache lacks only this version.
    pub(crate) async fn apply_delta(&self, delta: &Delta) -> Attempt {
        let loading = self.loading.lock().await;
        let cached = self.catalog();
        if cached.version().committed + 1 == delta.version {
            self.skip_numbers(delta.restored_row_number);
            let mut catalog = Catalog::clone(&cached);
            delta.objects.iter().for_each(|(id, _)| catalog.remove(*id));
            for descriptor in delta.descriptors() {
                catalog.put(decode_object(descriptor, delta.committed_at)?);
            }
            catalog.set_version(CatalogVersion { committed: delta.version, private: 0 });
            Box::pin(self.install(catalog)).await?;
        }
        drop(loading);
        self.reach(delta.version).await
    }

    /// The caller holds the lock for loading.
    async fn install(&self, catalog: Catalog) -> Attempt {
        self.node.set_range_bytes_max(ClusterSetting::RangeMaxBytes.stored_number(&catalog));
        self.preload_samples(&catalog).await;
        let has_other_zones = self.install_zones(&catalog).await?;
        let state = &mut *self.state();
        state.samples.follow(&state.catalog, &catalog);
        if has_other_zones || state.catalog.settings() != catalog.settings() {
            self.settings_version.fetch_add(1, Ordering::Release);
        }
        self.has_tracking.store(catalog.tracks_any_xmin(), Ordering::Release);
        state.catalog = Arc::new(catalog);
        Ok(())
    }

    async fn load(&self, cached: &Catalog) -> Attempt<Catalog> {
        let mut transaction = self.node.transactions().begin(Isolation::RepeatableRead);
        let head = Head::of(transaction.get(keys::head()).await?)?;
        self.load_version(&mut transaction, &head, cached).await
    }

    /// Loads the catalog of the snapshot in which the transaction has read this head.
    pub(crate) async fn load_version(
        &self,
        transaction: &mut Transaction,
        head: &Head,
        cached: &Catalog,
    ) -> Attempt<Catalog> {
        let changed = head.changed_since(cached.version().committed);
        self.load_changed(transaction, head, cached, changed).await
    }

    /// The same, given the objects in which that catalog can differ from `cached`. `None` stands for all.
    pub(crate) async fn load_changed(
        &self,
        transaction: &mut Transaction,
        head: &Head,
        cached: &Catalog,
        changed: Option<Vec<ObjectId>>,
    ) -> Attempt<Catalog> {
        self.skip_numbers(head.restored_row_number);
        let (mut catalog, rows) = match changed {
            Some(changed) => {
                let mut catalog = cached.clone();
                changed.iter().for_each(|id| catalog.remove(*id));
                let changed = Vec::from_iter(changed.into_iter().map(keys::object));
                (catalog, transaction.get_many(&changed).await?.into_iter().flatten().collect())
            }
            None => {
                let rows = transaction.scan(keys::all_objects(), ScanOptions::default()).await?;
                (Catalog::clone(&self.built_in), rows)
            }
        };
        for row in &rows {
            catalog.put(decode_object(&row.value, row.version)?);
        }
        catalog.set_version(CatalogVersion { committed: head.version, private: 0 });
        Ok(catalog)
    }
}

/// A transaction cannot write its own commit timestamp, so the reader fills it in.
pub(crate) fn decode_object(value: &[u8], version: Option<Timestamp>) -> Result<Object> {
    let mut object = descriptor::decode(value)?;
    if let (Object::Table(table), Some(version)) = (&mut object, version) {
        let table = Arc::make_mut(table);
        let of_indexes = table.indexes.iter_mut().map(|index| &mut index.valid_from);
        for valid_from in of_indexes.chain([&mut table.valid_from]) {
            if *valid_from == ValidFrom::Commit {
                *valid_from = ValidFrom::Timestamp(version.0);
            }
        }
    }
    if let (Object::XminTracking(tracking), Some(version)) = (&mut object, version) {
        tracking.since = version.0;
    }
    Ok(object)
}
