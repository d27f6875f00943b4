//! Updates the values of types such as `regclass` in a copy of a database.
//!
//! They can be in keys and in the expressions of indexes, so a table that has one is written again.

use std::sync::Arc;

use quorate_sql_schema::{Catalog, NamedOids, Object, Scan, Storage, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Notice, Oid, Result};

use crate::SqlTransaction;

/// What a restore or a template copies.
pub struct Originals<'a> {
    /// With their former numbers.
    pub objects: &'a [Object],
    /// The catalog that they come from.
    pub catalog: &'a Catalog,
}

impl SqlTransaction {
    /// Stores renumbered descriptors, whose storages have been filled with the former rows.
    /// The caller then rebuilds the outdated indexes. Returns warnings about values that keep former OIDs.
    pub async fn put_copies(
        &mut self,
        objects: Vec<Object>,
        source: Originals<'_>,
        new_oid: &(dyn Fn(Oid) -> Oid + Sync),
    ) -> Result<Vec<Notice>> {
        let mut tables = Vec::new();
        for object in objects {
            if let Object::Table(table) = &object {
                tables.push(table.oid);
                let converted = Box::pin(self.access.convert_large_values(table, new_oid)).await;
                converted.map_err(|fault| self.explain(fault))?;
            }
            // Unlike `put`, this applies no default privileges.
            self.draft.change(object.id(), Some(object), &self.access.shared);
            yield_now().await;
        }
        for original in
            source.objects.iter().filter_map(|object| source.catalog.table(object.header()?.oid))
        {
            self.draft.note_copied_indexes(&self.access.shared, source.catalog, original, new_oid);
        }
        let numbers = NamedOids::new(source.objects, source.catalog, self.catalog(), new_oid);
        if !numbers.is_empty() {
            for table in tables {
                Box::pin(self.renumber_table(table, &numbers)).await?;
            }
        }
        Ok(numbers.warnings)
    }

    async fn renumber_table(&mut self, oid: Oid, numbers: &NamedOids) -> Result<()> {
        let Some(old) = self.catalog().table(oid).cloned() else { return Ok(()) };
        let mut new = Table::clone(&old);
        numbers.renumber_bound(&mut new, self.catalog());
        if !self.has_former_number(&old, numbers).await? {
            self.put(Object::Table(new.into()));
            return Ok(());
        }
        // The commit then erases them.
        self.draft.note_created(Object::Table(old.clone()).storages());
        new.storage = self.new_storage().await?;
        for index in &mut new.indexes {
            index.storage =
                if index.is_primary() { new.storage } else { self.new_storage().await? };
        }
        // A routine can fail for some rows. That must not stop the copy, so such indexes wait for a rebuild.
        let mut partial = new.clone();
        let later = Vec::from_iter(
            partial.indexes.extract_if(.., |index| self.catalog().index_calls_routine(index)),
        );
        let partial = Arc::new(partial);
        self.put(Object::Table(partial.clone()));

        let mut cursor = self.scan(Scan::all(&old, &Vec::from_iter(0..old.columns.len())))?;
        while let Some(mut rows) = self.next(&mut cursor).await? {
            for (value, column) in rows.iter_mut().flat_map(|row| row.iter_mut().zip(&old.columns))
            {
                numbers.renumber(value, column.ty);
            }
            self.insert(&partial, &rows).await?;
            yield_now().await;
        }
        self.check_keys().await?;
        self.put(Object::Table(new.into()));
        later.iter().for_each(|index| self.draft.note_outdated_index(index));
        Ok(())
    }

    async fn has_former_number(&mut self, table: &Arc<Table>, numbers: &NamedOids) -> Result<bool> {
        let may_change =
            |position: &usize| numbers.may_change(table.columns[*position].ty, self.catalog());
        let positions = Vec::from_iter((0..table.columns.len()).filter(may_change));
        if positions.is_empty() || table.is_partitioned() {
            return Ok(false);
        }
        let mut cursor = self.scan(Scan::all(table, &positions))?;
        while let Some(mut rows) = self.next(&mut cursor).await? {
            let mut values = rows.iter_mut().flat_map(|row| row.iter_mut().zip(&table.columns));
            if values.any(|(value, column)| numbers.renumber(value, column.ty)) {
                return Ok(true);
            }
            yield_now().await;
        }
        Ok(false)
    }
}
