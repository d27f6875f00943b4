//! Gives all nodes the same rules of time zones, and moves the cluster to those of a newer program.
//!
//! A write finds the old entries of a row by computing them again. So the rules behind an index on
//! `at AT TIME ZONE 'Pacific/Auckland'` must not change under it, but each release brings new rules.
//!
//! The cluster therefore stores its rules, and the catalog names their version. A node computes with
//! the stored rules, whatever its program has. If its program has newer rules, it *adopts* them for
//! the cluster, in one transaction:
//!
//! 1. It locks the tables with keys that the changed zones can affect.
//! 2. It computes their indexes and virtual columns with the new rules, and checks that no row belongs
//!    to another partition. All other work on this node still uses the old rules.
//! 3. It stores the new rules with their version. Each node installs them together with that catalog,
//!    and so before it uses one of those tables again.
//!
//! No lock can cover an index that is yet to be created. So both commits compare their catalog with
//! the latest one, and the later commit fails.
//!
//! If two rows would get the same unique key, the cluster keeps its rules.

mod files;
mod keys;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use quorate_range_placement::FormatLevel;
use quorate_range_txn::Isolation;
use quorate_sql_schema::{
    Catalog, Index, NamedOids, Object, ObjectId, Relation, TableLock, Wait, ZoneVersion, oids,
};
use quorate_sql_types::datetime::zone_rules;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

pub(crate) use files::StoredZones;
use files::{BUNDLED_CHECKSUM, ChangedZones};
use keys::{AffectedKeys, has_computed_keys, is_virtual};

use crate::errors::{Attempt, not_serializable};
use crate::format::{self, record};
use crate::rows::virtual_columns::VirtualColumn;
use crate::schema::Changes;
use crate::store::Shared;
use crate::{Claim, SkippedRows, SqlTransaction, Store};

/// Milliseconds for which an adoption waits for a table. Queries queue behind it meanwhile.
const LOCK_WAIT_MS: u64 = 1000;

/// The result of [`Store::adopt_bundled_zones`].
pub enum ZoneAdoption {
    /// The cluster cannot store rules yet.
    Postponed,
    /// The cluster has the program's rules, or later rules.
    Unneeded,
    /// The cluster has moved to the program's rules.
    Adopted {
        /// The names of the indexes that have got new entries.
        rebuilt: Vec<String>,
    },
}

impl Store {
    /// Moves the cluster to the program's rules of time zones, if those are newer.
    ///
    /// # Errors
    /// 23505, 23P01 or 23514 if the rows do not permit that. After 55P03 or 40001, try again.
    pub async fn adopt_bundled_zones(&self) -> Result<ZoneAdoption> {
        // The first login must find an untouched catalog, and stores the rules by itself.
        if self.node().format_level() < FormatLevel::FOUR || self.catalog().version().committed <= 1
        {
            return Ok(ZoneAdoption::Postponed);
        }
        if !is_outdated(self.catalog().zone_version()) {
            return Ok(ZoneAdoption::Unneeded);
        }
        let mut transaction = self.begin(Isolation::ReadCommitted, oids::FIRST_ROLE);
        transaction.set_lock_timeout_ms(Some(LOCK_WAIT_MS));
        transaction.begin_ddl().await?;
        let adoption = transaction.adopt_bundled_zones().await?;
        transaction.end_statement().await?;
        transaction.commit().await.map(|()| adoption)
    }
}

/// Whether an adoption has failed because of the rows, so that another attempt would fail too.
pub fn is_refusal_of_zones(error: &SqlError) -> bool {
    matches!(
        error.code,
        SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION | SqlState::CHECK_VIOLATION
    )
}

/// A read of the past computes with the present rules, so it must not use entries by other rules.
pub(crate) fn hide_indexes_of_other_zones(past: &mut Catalog, present: &Catalog) {
    if past.zone_version().agrees_with(present.zone_version()) {
        return;
    }
    let tables = past.all_relations().filter_map(|relation| past.table(relation.oid()));
    for mut table in Vec::from_iter(tables.filter(|table| has_computed_keys(table)).cloned()) {
        for index in &mut Arc::make_mut(&mut table).indexes {
            let is_plain = index.stored_sql().next().is_none();
            index.is_readable &= is_plain;
        }
        past.put(Object::Table(table));
    }
}

fn is_outdated(version: &ZoneVersion) -> bool {
    let is_known =
        version.checksum.iter().chain(&version.former_checksums).any(|it| *it == *BUNDLED_CHECKSUM);
    !is_known && version.release.as_str() <= zone_rules::bundled_release()
}

impl SqlTransaction {
    /// Does the work of [`Store::adopt_bundled_zones`] in the open DDL statement.
    pub async fn adopt_bundled_zones(&mut self) -> Result<ZoneAdoption> {
        if self.access.format_level() < FormatLevel::FOUR {
            return Ok(ZoneAdoption::Postponed);
        }
        self.claim(&[Claim::Definition(oids::PG_CATALOG)]).await?;
        let basis = Arc::clone(&self.draft.committed);
        let former = basis.zone_version();
        if !is_outdated(former) {
            return Ok(ZoneAdoption::Unneeded);
        }
        let mut version = ZoneVersion {
            release: zone_rules::bundled_release().into(),
            checksum: Some(*BUNDLED_CHECKSUM),
            former_checksums: former.former_checksums.clone(),
        };
        version.former_checksums.extend(former.checksum);

        let mut adoption = ZoneAdoption::Unneeded;
        if !former.agrees_with(&version) {
            self.draft.set_zone_basis();
            let stored = self.access.shared.stored_zones().await;
            let stored = stored.map_err(|fault| self.explain(fault))?;
            let changed = stored.map_or(ChangedZones::All, |stored| stored.changed_by_bundled());
            let tables = Vec::from_iter(basis.all_relations().map(|relation| relation.oid()));
            let mut rebuilding = pin!(self.lock_and_follow_zones(&tables, &changed));
            let rebuilt =
                poll_fn(|context| zone_rules::with_bundled(|| rebuilding.as_mut().poll(context)));
            adoption = ZoneAdoption::Adopted { rebuilt: rebuilt.await? };
        }

        // The claim covers this key.
        let rules = Some(record::encode(&StoredZones::bundled()));
        let written = self.access.inner.write_covered(format::keys::zones(), rules).await;
        written.map_err(|error| self.explain(error))?;
        self.put(Object::ZoneVersion(version.into()));
        Ok(adoption)
    }

    async fn lock_and_follow_zones(
        &mut self,
        relations: &[Oid],
        changed: &ChangedZones,
    ) -> Result<Vec<String>> {
        let mut tables = Vec::new();
        for &oid in relations {
            if self.affected_keys(oid, changed).is_some() {
                for member in self.catalog().partition_tree(oid) {
                    self.lock_object(member, TableLock::AccessExclusive, Wait::Block).await?;
                    self.remove_unfinished_indexes(member).await?;
                }
                tables.push(oid);
            }
        }
        self.follow_zones(&tables, changed).await
    }

    /// Adapts the tables of a restore to the cluster's rules, if its source had other rules.
    pub(crate) async fn follow_own_zones(
        &mut self,
        tables: &[Oid],
        source: &Catalog,
    ) -> Result<()> {
        self.draft.set_zone_basis();
        let version = source.zone_version();
        if version.agrees_with(self.catalog().zone_version()) {
            return Ok(());
        }
        self.follow_zones(tables, &ChangedZones::All).await.map(drop).map_err(|error| {
            if !is_refusal_of_zones(&error) {
                return error;
            }
            error.with_hint(format!(
                "The backup has other rules of time zones ({}). Restore it into a new cluster of \
                 a release with those rules.",
                version.release
            ))
        })
    }

    /// Returns the names of the rebuilt indexes. No other transaction may use the tables.
    async fn follow_zones(
        &mut self,
        tables: &[Oid],
        changed: &ChangedZones,
    ) -> Result<Vec<String>> {
        let mut rebuilt = Vec::new();
        for &table in tables {
            let Some(affected) = self.affected_keys(table, changed) else { continue };
            if affected.has_partition_key {
                self.check_partitions(table).await?;
            }
            for position in affected.virtual_columns {
                let table = self.catalog().table(table).expect("it is affected");
                VirtualColumn::new(table, position).renew(self).await?;
            }
            for index in affected.indexes {
                let Some(Relation::Index(table, place)) = self.catalog().relation(index) else {
                    continue;
                };
                let Index { name, is_readable, .. } = table.indexes[*place].clone();
                let skipped = self.rebuild_outdated_index(index).await?;
                if let Some(SkippedRows { error, .. }) = skipped.filter(|_| is_readable) {
                    let message = format!(
                        "index \"{name}\" fails for a row under the new rules of time zones: {}",
                        error.message
                    );
                    return Err(SqlError::new(SqlState::CHECK_VIOLATION, message));
                }
                rebuilt.push(name);
            }
        }
        Ok(rebuilt)
    }

    fn affected_keys(&self, table: Oid, changed: &ChangedZones) -> Option<AffectedKeys> {
        let (catalog, services) = (self.catalog(), &self.access.shared.services);
        AffectedKeys::of(catalog.table(table)?, changed, catalog, services)
    }

    async fn check_partitions(&mut self, parent: Oid) -> Result<()> {
        let catalog = Arc::clone(self.catalog());
        let children = catalog.partitions(parent).in_order();
        for child in children.into_iter().filter_map(|oid| catalog.table(oid)) {
            for leaf in catalog.leaves(child.oid) {
                if !self.has_only_rows_of(leaf, child, &NamedOids::default()).await? {
                    let message = format!(
                        "a row of \"{}\" belongs to another partition under the new rules of time zones",
                        leaf.name
                    );
                    return Err(SqlError::new(SqlState::CHECK_VIOLATION, message));
                }
            }
        }
        Ok(())
    }

    /// The caller holds the head of the catalog, and has caught up with it.
    pub(crate) fn refuse_keys_of_other_zones(&self, changes: &Changes) -> Result<()> {
        let Some(basis) = self.draft.zone_basis() else { return Ok(()) };
        let committed = &self.draft.committed;
        let has_missed_keys = || {
            let mut changed = committed.relations_changed_since(basis).into_iter();
            changed.any(|oid| self.affected_keys(oid, &ChangedZones::All).is_some())
        };
        if !basis.zone_version().agrees_with(committed.zone_version())
            || (changes.contains_key(&ObjectId::ZoneVersion) && has_missed_keys())
        {
            let detail = "An index or a virtual column was computed while the cluster adopted new rules of time zones.";
            return Err(not_serializable("concurrent DDL", detail.into()));
        }
        Ok(())
    }
}

/// Whether the commit of these changes must [compare the rules](SqlTransaction::refuse_keys_of_other_zones).
pub(crate) fn may_depend_on_zones(changes: &Changes) -> bool {
    changes.values().flatten().any(|object| match object {
        Object::Table(table) => has_computed_keys(table) || table.columns.iter().any(is_virtual),
        other => matches!(other, Object::ZoneVersion(_)),
    })
}

impl Shared {
    /// Makes the process compute with the rules that a catalog names. Returns whether they are others
    /// than those of the cached catalog.
    pub(crate) async fn install_zones(&self, catalog: &Catalog) -> Attempt<bool> {
        let checksum = catalog.zone_version().checksum;
        if checksum == self.catalog().zone_version().checksum {
            return Ok(false);
        }
        let is_foreign = checksum.is_some_and(|checksum| checksum != *BUNDLED_CHECKSUM);
        // A forced recovery can lose the rules. An adoption then rebuilds all keys that may use them.
        match if is_foreign { self.stored_zones().await? } else { None } {
            Some(stored) => zone_rules::install(stored.files())?,
            None => zone_rules::install_bundled(),
        }
        Ok(true)
    }

    async fn stored_zones(&self) -> Attempt<Option<StoredZones>> {
        let row = self.node.transactions().get(format::keys::zones()).await?;
        Ok(row.map(|row| record::decode(&row.value)).transpose()?)
    }
}
