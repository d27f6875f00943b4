//! Updates the values of types such as `regclass` in a copy of a database.
//!
//! They can be in keys and in the expressions of indexes, so a table that has one is written again.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_schema::{
    Catalog, ColumnMap, LargeObjectSchema, LargeObjectTable, NamedOids, Object, Scan, Storage,
    Table, UnmatchedOids,
};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type};

use crate::{SqlTransaction, is_about_row};

/// What a restore or a template copies.
pub struct Originals<'a> {
    /// With their former numbers.
    pub objects: &'a [Object],
    /// The catalog that they come from.
    pub catalog: &'a Catalog,
    /// The database, if CREATE DATABASE copies it. Its values of the plain type `oid` are then checked.
    pub template: Option<Oid>,
}

impl SqlTransaction {
    /// Stores renumbered descriptors, whose storages have been filled with the former rows.
    /// The caller then rebuilds the outdated indexes. Returns the values that have lost their meaning.
    pub async fn put_copies(
        &mut self,
        objects: Vec<Object>,
        source: Originals<'_>,
        new_oid: &(dyn Fn(Oid) -> Oid + Sync),
    ) -> Result<UnmatchedOids> {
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
        Box::pin(self.follow_own_zones(&tables, source.catalog)).await?;
        let plain = Box::pin(self.unmatched_plain_oids(&tables, &source, new_oid)).await?;
        let numbers = NamedOids::new(source.objects, source.catalog, self.catalog(), new_oid);
        if !numbers.is_empty() {
            tables.iter().for_each(|table| self.renumber_bound(*table, &numbers));
        }
        let mut former = source.objects.iter().filter_map(Object::header);
        if !numbers.is_empty() || former.any(|object| new_oid(object.oid) != object.oid) {
            for table in tables {
                let Some(table) = self.catalog().table(table).cloned() else { continue };
                Box::pin(self.check_partition(&table, &numbers)).await?;
                Box::pin(self.renumber_table(table, &numbers)).await?;
            }
        }
        let mut unmatched = numbers.unmatched();
        unmatched.0.extend(plain);
        Ok(unmatched)
    }

    /// A plain `oid` can be any number, so it stays as it is. Returns a clause for each table in which
    /// such a value equals the OID of an object of the template.
    async fn unmatched_plain_oids(
        &mut self,
        tables: &[Oid],
        source: &Originals<'_>,
        new_oid: &(dyn Fn(Oid) -> Oid + Sync),
    ) -> Result<Vec<String>> {
        let Some(template) = source.template else { return Ok(Vec::new()) };
        // The OIDs of row types and array types follow from those of their definitions.
        let is_renumbered = |oid: Oid| {
            let definition = source.catalog.type_with_oid(template, oid).and_then(Type::definition);
            new_oid(oid) != oid || definition.is_some_and(|own| new_oid(own) != own)
        };
        let catalog = Arc::clone(self.catalog());
        // Large objects keep their OIDs, which can equal those of other objects.
        let large_objects = match LargeObjectSchema::of(&catalog, new_oid(template)) {
            Some(hidden) => {
                self.plain_oids(hidden.table(LargeObjectTable::Metadata), &is_renumbered).await?
            }
            None => BTreeSet::new(),
        };
        let mut clauses = Vec::new();
        for oid in tables {
            let Some(table) = catalog.table(*oid) else { continue };
            if catalog.is_hidden(table.schema) {
                continue;
            }
            let found = self.plain_oids(table, &is_renumbered).await?;
            if let Some(number) = found.difference(&large_objects).next() {
                clauses.push(format!(
                    "a value of type oid in table \"{}\" loses its meaning, because the object \
                     {number} has a new OID",
                    table.name
                ));
            }
        }
        Ok(clauses)
    }

    /// The wanted values of the plain type `oid` in the rows of a table.
    async fn plain_oids(
        &mut self,
        table: &Arc<Table>,
        is_wanted: &(dyn Fn(Oid) -> bool + Sync),
    ) -> Result<BTreeSet<Oid>> {
        let may_have_oids = |position: &usize| {
            let leaf = table.columns[*position].ty.leaf();
            leaf == Type::OID || leaf.is_composite()
        };
        let positions = Vec::from_iter((0..table.columns.len()).filter(may_have_oids));
        let mut found = BTreeSet::new();
        if positions.is_empty() || table.is_partitioned() {
            return Ok(found);
        }
        let mut cursor = self.scan(Scan::all(table, &positions))?;
        while let Some(rows) = self.next(&mut cursor).await? {
            for (value, column) in rows.iter().flat_map(|row| row.iter().zip(&table.columns)) {
                let oids = NamedOids::plain_oids_in(value, column.ty);
                found.extend(oids.into_iter().filter(|oid| is_wanted(*oid)));
            }
            yield_now().await;
        }
        Ok(found)
    }

    fn renumber_bound(&mut self, oid: Oid, numbers: &NamedOids) {
        let Some(mut table) = self.catalog().table(oid).map(|old| Table::clone(old)) else {
            return;
        };
        numbers.renumber_bound(&mut table, self.catalog());
        self.put(Object::Table(table.into()));
    }

    /// Fails if a row of this table, once it is renumbered, belongs to another partition or to none.
    async fn check_partition(&mut self, leaf: &Arc<Table>, numbers: &NamedOids) -> Result<()> {
        let catalog = Arc::clone(self.catalog());
        let children = std::iter::once(leaf).chain(catalog.ancestors(leaf));
        for (child, parent) in Vec::from_iter(children.zip(catalog.ancestors(leaf))) {
            if leaf.is_partitioned() || child.is_detaching() {
                break;
            }
            if NamedOids::may_misplace_rows(parent, &catalog)
                && !self.has_only_rows_of(leaf, child, numbers).await?
            {
                let message = format!(
                    "partition constraint of relation \"{}\" would be violated by some row",
                    leaf.name
                );
                let detail = format!(
                    "The partition key of \"{}\" depends on OIDs, and the copy has other OIDs.",
                    parent.name
                );
                let hint = "Change the key or the bounds, or restore a backup into a new cluster.";
                let error = SqlError::new(SqlState::CHECK_VIOLATION, message);
                return Err(error.with_detail(detail).with_hint(hint));
            }
        }
        Ok(())
    }

    /// Whether the parent of `child` sends all renumbered rows of `leaf` to that child.
    pub(crate) async fn has_only_rows_of(
        &mut self,
        leaf: &Arc<Table>,
        child: &Table,
        numbers: &NamedOids,
    ) -> Result<bool> {
        let catalog = Arc::clone(self.catalog());
        let parent = catalog.ancestors(child).next().expect("the child is a partition");
        let key = parent.partition_key.as_ref().expect("a parent is partitioned");
        let services = &self.access.shared.services;
        let (partition_for, partitions) = (services.partition_for, catalog.partitions(parent.oid));
        let program = (services.compiler)(&catalog, parent, &parent.partition_key_as_index())?;

        let columns = ColumnMap::new(leaf, parent);
        let is_used = |position: &usize| key.uses(parent, columns.in_root(*position));
        let positions = Vec::from_iter((0..leaf.columns.len()).filter(is_used));
        let mut cursor = self.scan(Scan::all(leaf, &positions))?;
        while let Some(rows) = self.next(&mut cursor).await? {
            for mut row in rows {
                for (value, column) in row.iter_mut().zip(&leaf.columns) {
                    numbers.renumber(value, column.ty, leaf);
                }
                let values = match program.key(&columns.root_row(row)) {
                    Ok(values) => values.expect("the key has no predicate"),
                    // Like an index, a key that fails for a row must not stop the copy.
                    Err(error) if is_about_row(&error) => continue,
                    Err(error) => return Err(error),
                };
                if partition_for(parent, partitions, &values)? != Some(child.oid) {
                    return Ok(false);
                }
            }
            yield_now().await;
        }
        Ok(true)
    }

    async fn renumber_table(&mut self, old: Arc<Table>, numbers: &NamedOids) -> Result<()> {
        if numbers.is_empty() || !self.has_former_number(&old, numbers).await? {
            return Ok(());
        }
        let mut new = Table::clone(&old);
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
                numbers.renumber(value, column.ty, &old);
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
            |position: &usize| NamedOids::concern(table.columns[*position].ty, self.catalog());
        let positions = Vec::from_iter((0..table.columns.len()).filter(may_change));
        if positions.is_empty() || table.is_partitioned() {
            return Ok(false);
        }
        let mut cursor = self.scan(Scan::all(table, &positions))?;
        while let Some(mut rows) = self.next(&mut cursor).await? {
            let mut values = rows.iter_mut().flat_map(|row| row.iter_mut().zip(&table.columns));
            if values.any(|(value, column)| numbers.renumber(value, column.ty, table)) {
                return Ok(true);
            }
            yield_now().await;
        }
        Ok(false)
    }
}
