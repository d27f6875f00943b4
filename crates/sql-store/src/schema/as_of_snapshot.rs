//! The rows of `pg_catalog` above READ COMMITTED: the catalog of the snapshot, under the own changes.
//!
//! A statement always runs on the newest catalog. But `pg_catalog` is data, and must agree with the
//! other data of its snapshot. For example, pg_dump takes its snapshot, and then waits for a migration
//! that moves a column into a new table. It lists the tables before the wait, and their columns after
//! it. With the newest catalog, the dump would have the column in neither place.
//!
//! A transaction that has read these rows may build statements from them. So it gets 40001 if a name
//! has since passed to another relation or column, or if a column's values now have other texts. So does
//! a transaction that imports a snapshot, as the workers of pg_dump do.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_placement::FormatLevel;
use quorate_range_txn::Isolation;
use quorate_sql_schema::{Catalog, CatalogVersion, ObjectId, Relation};
use quorate_sql_types::{Oid, Result, SqlError};

use super::Draft;
use super::draft::apply;
use crate::errors::not_serializable;
use crate::format::descriptor;
use crate::{SqlTransaction, Store};

pub(super) struct SnapshotCatalog {
    committed: Arc<Catalog>,
    /// `None` after a further own change.
    pub(super) with_own_changes: Option<Arc<Catalog>>,
}

fn conflict(detail: String) -> SqlError {
    not_serializable("concurrent DDL", detail)
}

fn stored(catalog: &Catalog, oid: Oid) -> Option<Bytes> {
    catalog
        .object(ObjectId::Oid(oid))
        .map(|object| descriptor::encode(&object, FormatLevel::LATEST))
}

impl SqlTransaction {
    /// The catalog whose rows the transaction sees. `None` if that is the one on which it runs.
    ///
    /// # Errors
    /// 40001 if its own changes rest on definitions that others have changed after its snapshot.
    pub async fn read_snapshot_catalog(&mut self) -> Result<Option<Arc<Catalog>>> {
        let has_one_snapshot = self.access.inner.isolation() != Isolation::ReadCommitted;
        let Some(at) = self.snapshot().filter(|_| has_one_snapshot && !self.reads_past()) else {
            return Ok(None);
        };
        if let Some(known) = self.snapshot_catalog() {
            return Ok(Some(Arc::clone(known)));
        }
        let committed = match &self.draft.own.snapshot {
            Some(known) => Arc::clone(&known.committed),
            // Another reader does this, so that SERIALIZABLE does not conflict with all DDL.
            None => Store { shared: Arc::clone(&self.access.shared) }.catalog_at(at).await?,
        };
        let seen = self.draft.replay_over(&committed, self.access.shared.new_number())?;
        let with_own_changes = Some(Arc::clone(&seen));
        self.draft.own.make().snapshot = Some(SnapshotCatalog { committed, with_own_changes });
        Ok(Some(seen))
    }

    /// The last result of [`Self::read_snapshot_catalog`], unless the transaction has run DDL since.
    pub fn snapshot_catalog(&self) -> Option<&Arc<Catalog>> {
        self.draft.own.snapshot.as_ref()?.with_own_changes.as_ref()
    }

    /// Fails if the definitions that the transaction has read no longer describe this relation.
    pub(crate) fn check_seen_definition(&self, relation: Oid) -> Result<()> {
        let (Some(seen), newest) = (&self.draft.own.snapshot, &self.draft.committed) else {
            return Ok(());
        };
        match newest.relation(relation) {
            Some(own)
                if seen.committed.version() != newest.version()
                    && is_replaced(own, &seen.committed, newest) =>
            {
                let name = own.name();
                Err(conflict(format!("\"{name}\", or a column or type of it, was replaced.")))
            }
            _ => Ok(()),
        }
    }
}

/// Whether a name of the relation meant something else in `seen`, or a value had another text.
fn is_replaced(relation: &Relation, seen: &Catalog, newest: &Catalog) -> bool {
    let namesake = newest.schema(relation.schema()).and_then(|schema| {
        let schema = seen.schema_named(schema.database?, &schema.name)?;
        seen.relation_named(schema.oid, relation.name())
    });
    if namesake.is_some_and(|namesake| namesake.oid() != relation.oid()) {
        return true;
    }
    let (Some(former), Relation::Table(table)) = (seen.table(relation.oid()), relation) else {
        return false;
    };
    let is_reshaped = |definition| {
        let labels = seen.enum_type(definition).zip(newest.enum_type(definition));
        labels.is_some_and(|(old, new)| !old.labels.iter().all(|own| new.labels.contains(own)))
            || newest.columns_changed_since(seen, definition).is_some()
    };
    former.columns.iter().any(|column| {
        table.position(&column.name).is_some_and(|place| table.columns[place].id != column.id)
            || seen.definitions_within(column.ty).into_iter().any(is_reshaped)
    })
}

impl Draft {
    /// Applies the own changes to another committed catalog. `number` names the result.
    fn replay_over(&self, other: &Arc<Catalog>, number: u64) -> Result<Arc<Catalog>> {
        if other.version() == self.committed.version() {
            return Ok(Arc::clone(&self.catalog));
        }
        if self.change_count() == 0 {
            return Ok(Arc::clone(other));
        }
        let mut catalog = Catalog::clone(other);
        for (id, object) in self.changes() {
            // The result is consistent only if both catalogs agree on all that the change touches.
            let mut related = Vec::new();
            if let ObjectId::Oid(oid) | ObjectId::Properties(oid) = id {
                related.extend(other.user_oids(oid).chain([oid]));
            }
            if let Some(object) = &object {
                related.extend(object.needs().chain(object.header().and_then(|own| own.parent)));
            }
            if related.into_iter().any(|oid| stored(other, oid) != stored(&self.committed, oid)) {
                let detail =
                    "This transaction's DDL uses an object that was changed after its snapshot.";
                return Err(conflict(detail.into()));
            }
            apply(&mut catalog, id, object);
        }
        catalog.set_version(CatalogVersion { private: number, ..other.version() });
        Ok(Arc::new(catalog))
    }

    /// Follows a change of the log.
    pub(super) fn outdate_snapshot_catalog(&mut self) {
        if let Some(snapshot) = &mut self.own.make().snapshot {
            snapshot.with_own_changes = None;
        }
    }
}
