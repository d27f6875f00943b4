//! Keeps a running feed within the rights of its role.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_sql_schema::Catalog;
use quorate_sql_store::{PastRights, Reader, Store};
use quorate_sql_types::{Oid, Result};

use super::tables::Tables;
use crate::environment::Environment;

pub(super) struct Guard {
    store: Store,
    reader: Reader,
    /// From the feed's position on.
    rights: PastRights,
    /// The newest that it has seen. A commit can bring one that the node's cache still lacks.
    catalog: Arc<Catalog>,
    /// The tables that have passed since the last change of the catalog.
    permitted: BTreeSet<Oid>,
}

impl Guard {
    /// For a feed that starts at this position, with its catalog.
    pub(super) fn new(environment: &Environment, at: Timestamp, catalog: Arc<Catalog>) -> Self {
        let (store, share) = (environment.service.store.clone(), environment.share.clone());
        Self {
            rights: PastRights::new(store.clone(), share, at, Arc::clone(&catalog)),
            reader: Reader { user: environment.user(), login: environment.authenticated },
            permitted: BTreeSet::new(),
            store,
            catalog,
        }
    }

    /// The old rows of a commit belong to the moment before it, so the rights count from there.
    pub(super) fn begin(&mut self, commit: Timestamp, catalog: &Arc<Catalog>) {
        self.rights.advance(Timestamp(commit.0.saturating_sub(1)));
        self.see(Arc::clone(catalog));
    }

    /// Checks the right to see a table's rows at the feed's position. Dropping the future loses nothing.
    pub(super) async fn check_history(&mut self, table: Oid) -> Result<()> {
        self.see(self.store.catalog());
        if self.permitted.contains(&table) || self.catalog.is_superuser(self.reader.user) {
            return Ok(());
        }
        self.learn(&[table]).await?;
        self.rights.check_table(self.reader, table)?;
        self.permitted.insert(table);
        Ok(())
    }

    /// Reads the history of several tables' rights at once.
    pub(super) async fn learn(&mut self, tables: &[Oid]) -> Result<()> {
        self.see(self.store.catalog());
        if self.catalog.is_superuser(self.reader.user) {
            return Ok(());
        }
        Box::pin(self.rights.learn(self.reader, tables.to_vec(), &self.catalog)).await
    }

    /// A REVOKE also ends a feed whose tables do not change.
    pub(super) fn check_progress(&mut self, position: Timestamp, tables: &Tables) -> Result<()> {
        self.rights.advance(position);
        self.see(self.store.catalog());
        let catalog = &self.catalog;
        let mut tables = tables.select(catalog).into_iter().filter_map(|oid| catalog.relation(oid));
        tables.try_for_each(|table| catalog.check_table_rights(self.reader.user, table))
    }

    fn see(&mut self, catalog: Arc<Catalog>) {
        if catalog.version() > self.catalog.version() {
            self.catalog = catalog;
            self.permitted.clear();
        }
    }
}
