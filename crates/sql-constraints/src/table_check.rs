//! Checks all that a table promises about its rows, while other transactions change them.
//!
//! The store compares rows, indexes and pieces. This module adds the foreign keys and the bounds of a
//! partition, which involve other tables.

use std::sync::Arc;

use quorate_sql_bind::compile_bounds;
use quorate_sql_plan::partition_for;
use quorate_sql_plan::tree::BoundCheck;
use quorate_sql_routines::Detached;
use quorate_sql_schema::{Catalog, Cursor, Index, Row, Scan, Storage, Table, TableLock};
use quorate_sql_store::{CheckRequest, CheckStep, Finding, Problem, StorageCheck, is_about_row};
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState, Value, quote_identifier};

use crate::Enforcer;
use crate::expressions::bind;
use crate::link::Link;

/// How often DDL may change the involved tables while a check begins.
const ATTEMPTS_MAX: usize = 20;

/// What to check beside the values of the rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CheckScope {
    /// Indexes, foreign keys and bounds.
    All,
    /// Nothing.
    Rows,
    Index(Oid),
}

/// A running check of one table that has rows of its own.
pub struct TableCheck {
    catalog: Arc<Catalog>,
    table: Arc<Table>,
    storage: StorageCheck,
    links: Vec<Link>,
    bounds: Vec<BoundCheck>,
    /// The search path for the routines in those.
    schemas: Vec<Oid>,
    /// Set once the partition key of a row could not be computed.
    unplaced: Option<UnplacedRows>,
    moment: Cursor,
    /// The rows so far.
    pub row_count: u64,
    /// The entries and pieces so far. They follow all rows.
    pub key_count: u64,
}

struct UnplacedRows {
    count: u64,
    first_error: SqlError,
}

impl TableCheck {
    /// Begins within DDL. Returns `None` if the table is gone after the wait for its lock.
    ///
    /// # Errors
    /// Those of locks, and 40001 if DDL keeps changing the table.
    pub async fn begin(
        enforcer: &mut Enforcer<'_>,
        table: Oid,
        scope: CheckScope,
    ) -> Result<Option<Self>> {
        // A constraint or an index counts only if it was valid before the moment, and partitions only if
        // the moment has them too. So the descriptors must be the same before and after it.
        for _ in 0..ATTEMPTS_MAX {
            let transaction = &mut *enforcer.transaction;
            let parents = referenced_tables(transaction.catalog(), table, scope);
            let locks = Vec::from_iter(parents.iter().map(|own| (own.oid, TableLock::AccessShare)));
            transaction.lock_in_either_order(&[(table, TableLock::AccessShare)], &locks).await?;
            let catalog = Arc::clone(transaction.catalog());
            let Some(table) = catalog.table(table).cloned() else { return Ok(None) };
            // Until they have run, the transaction's own rows may lack parents, or have duplicates.
            let mut involved = parents.iter().chain([&table]);
            if involved.any(|own| !transaction.deferred_for(own.oid).is_empty()) {
                let message =
                    format!("cannot check \"{}\" while it has deferred events", table.name);
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message)
                    .with_hint("Run SET CONSTRAINTS ALL IMMEDIATE first."));
            }
            let mut moment = transaction.scan(Scan { limit: Some(1), ..Scan::all(&table, &[]) })?;
            transaction.next(&mut moment).await?;
            transaction.confirm_catalog().await?;

            let now = transaction.catalog();
            let own_tree = Vec::from_iter(catalog.ancestors(&table).chain([&table]));
            let is_kept =
                |old: &&Arc<Table>| now.table(old.oid).is_some_and(|new| Arc::ptr_eq(old, new));
            let parents_now = referenced_tables(now, table.oid, scope);
            if own_tree.iter().all(is_kept)
                && parents.len() == parents_now.len()
                && parents.iter().zip(&parents_now).all(|(old, new)| Arc::ptr_eq(old, new))
            {
                return Self::at(moment, Arc::clone(&catalog), Arc::clone(&table), scope, enforcer)
                    .await
                    .map(Some);
            }
        }
        let message = "could not begin the check, because DDL keeps changing the table";
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message))
    }

    async fn at(
        moment: Cursor,
        catalog: Arc<Catalog>,
        table: Arc<Table>,
        scope: CheckScope,
        enforcer: &mut Enforcer<'_>,
    ) -> Result<Self> {
        let links = Vec::from_iter(links_of(&catalog, &table, scope));
        let bounds = match scope {
            CheckScope::All => bind(&catalog, |scope| compile_bounds(&table, scope))?,
            CheckScope::Rows | CheckScope::Index(_) => Vec::new(),
        };
        let in_bounds = (0..table.columns.len()).filter(|position| bounds_read(&bounds, *position));
        let request = CheckRequest {
            catalog: Arc::clone(&catalog),
            table: Arc::clone(&table),
            has_index: &|index: &Index| {
                scope == CheckScope::All || scope == CheckScope::Index(index.oid)
            },
            columns: links.iter().flat_map(Link::child_columns).chain(in_bounds).collect(),
            moment: &moment,
        };
        let storage = enforcer.transaction.begin_check(request).await?;
        let schemas = enforcer.host.path_schemas().to_vec();
        Ok(Self {
            catalog,
            table,
            storage,
            links,
            bounds,
            schemas,
            unplaced: None,
            moment,
            row_count: 0,
            key_count: 0,
        })
    }

    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Checks about a page. Returns false once the check is complete.
    pub async fn advance(&mut self, enforcer: &mut Enforcer<'_>) -> Result<bool> {
        match enforcer.transaction.continue_check(&mut self.storage).await? {
            CheckStep::Rows(rows) => {
                self.row_count += rows.len() as u64;
                self.check_bounds(&rows)?;
                self.check_parents(&rows, enforcer).await?;
            }
            CheckStep::Keys(count) => self.key_count += count as u64,
            CheckStep::End => return Ok(false),
        }
        Ok(true)
    }

    /// Says how many rows may be in a wrong partition without a finding. By its code, a client tells it
    /// from the warnings of users' functions.
    pub fn omission(&self) -> Option<Notice> {
        let UnplacedRows { count, first_error } = self.unplaced.as_ref()?;
        let message = format!(
            "table \"{}\": did not check the partition of {count} of its rows, because their key \
             cannot be computed outside a write: {}",
            self.table.name, first_error.message
        );
        Some(Notice::warning(SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    pub fn finish(self) -> Vec<Finding> {
        self.storage.findings.finish()
    }

    /// The store has reported the damaged values. They would only cause further findings here.
    fn is_sound(&self, row: &[Value], position: usize) -> bool {
        row[position].as_unread().is_none()
            && row[position].has_type(self.table.columns[position].ty, &*self.catalog)
    }

    async fn check_parents(&mut self, rows: &[Row], enforcer: &mut Enforcer<'_>) -> Result<()> {
        for link in &self.links {
            let has_key =
                |row: &&[Value]| link.pairs.iter().all(|pair| self.is_sound(row, pair.child));
            let children = rows.iter().map(Vec::as_slice).filter(has_key).collect();
            for orphan in enforcer.find_orphans(link, children, &self.moment).await? {
                let error = enforcer.orphan_error(link, &link.child_key(orphan));
                let (name, detail) = (quote_identifier(&link.key.name), error.detail.as_deref());
                let detail = detail.unwrap_or_default();
                self.storage.findings.add(Problem::MissingParent, &name, Some(orphan), detail)?;
            }
        }
        Ok(())
    }

    /// A function in a partition key belongs to the table's owner, and must not get the rights of the user
    /// who checks. So it runs as in an index. If it needs a session, the row is an omission.
    fn check_bounds(&mut self, rows: &[Row]) -> Result<()> {
        if self.bounds.is_empty() {
            return Ok(());
        }
        let mut runtime = Detached::new(&self.catalog, &self.table).with_schemas(&self.schemas);
        let positions = 0..self.table.columns.len();
        let read =
            Vec::from_iter(positions.filter(|position| bounds_read(&self.bounds, *position)));
        for row in rows {
            if !read.iter().all(|position| self.is_sound(row, *position)) {
                continue;
            }
            let mut failure = None;
            for BoundCheck { table, key, partitions, member, .. } in &self.bounds {
                let key: Result<Row> = key.iter().map(|part| runtime.value(part, row)).collect();
                let key = match key {
                    Err(error) if is_about_row(&error) => {
                        failure.get_or_insert(error);
                        continue;
                    }
                    key => key?,
                };
                if partition_for(table, partitions, &key)? != Some(*member) {
                    let findings = &mut self.storage.findings;
                    let name = findings.qualified(&self.table.name);
                    let detail = format!("Table \"{}\" would not put the row here.", table.name);
                    findings.add(Problem::WrongPartition, &name, Some(row), &detail)?;
                    break;
                }
            }
            if let Some(first_error) = failure {
                self.unplaced.get_or_insert(UnplacedRows { count: 0, first_error }).count += 1;
            }
        }
        Ok(())
    }
}

fn bounds_read(bounds: &[BoundCheck], position: usize) -> bool {
    bounds.iter().flat_map(|bound| &bound.key).any(|part| part.reads(&|var| var.0 == position))
}

/// The foreign keys that all rows must obey.
fn links_of(catalog: &Catalog, table: &Table, scope: CheckScope) -> impl Iterator<Item = Link> {
    let keys = table.foreign_keys.iter();
    keys.filter(move |key| scope == CheckScope::All && key.is_valid && !key.is_unenforced)
        .filter_map(|key| Link::find(catalog, table.oid, key.oid))
}

/// The parents of those keys, with their partitions.
fn referenced_tables(catalog: &Catalog, table: Oid, scope: CheckScope) -> Vec<Arc<Table>> {
    let links = catalog.table(table).into_iter().flat_map(|table| links_of(catalog, table, scope));
    let oids = links.flat_map(|link| catalog.attached_tree(link.parent.oid));
    oids.filter_map(|oid| catalog.table(oid).cloned()).collect()
}
