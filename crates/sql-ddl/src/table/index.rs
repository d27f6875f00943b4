//! Indexes, and the keys that they implement.

use quorate_sql_parser::ddl::{CreateIndex, IndexDefinition, ObjectKind, Uniqueness};
use quorate_sql_schema::{Index, IndexColumn, IndexKind, TableLock, ValidFrom};
use quorate_sql_store::Claim;
use quorate_sql_types::{Result, SqlState};

use super::constraint::Key;
use super::rows::of_build;
use super::{Contents, Editor};
use crate::Context;
use crate::names::column_list;
use crate::parameters::storage_options;

const INDEX_COLUMNS_MAX: usize = 32;

impl Context<'_> {
    pub(crate) async fn create_index(&mut self, create: &CreateIndex) -> Result<()> {
        let oid = self.open_table(&create.table, TableLock::Share).await?.oid;
        // That lock admits another CREATE INDEX, which changes the same descriptor.
        self.transaction.claim(&[Claim::Definition(oid)]).await?;
        let mut editor =
            Editor { table: self.table(oid)?, context: self, contents: Contents::Stored };
        match editor.new_index(create.name.as_deref(), &create.definition, "idx").await {
            Err(error) if create.if_not_exists && error.code == SqlState::DUPLICATE_TABLE => {
                self.skip(error)
            }
            index => editor.add_secondary(index?).await,
        }
    }
}

impl Editor<'_, '_> {
    pub(super) fn check_key(&self, key: &IndexDefinition) -> Result<()> {
        let is_primary = key.uniqueness == Uniqueness::Primary;
        if is_primary && self.table.primary_key().is_some() {
            let table = &self.table.name;
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "multiple primary keys for table \"{table}\" are not allowed"
            ));
        }
        for (place, column) in key.columns.iter().enumerate() {
            let (name, kind) = (&column.name, if is_primary { "primary key" } else { "unique" });
            if self.table.position(name).is_none() {
                return Err(error!(
                    UNDEFINED_COLUMN,
                    "column \"{name}\" named in key does not exist"
                ));
            }
            if key.columns[..place].contains(column) {
                return Err(error!(
                    DUPLICATE_COLUMN,
                    "column \"{name}\" appears twice in {kind} constraint"
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn add_key(&mut self, key: &Key<'_>) -> Result<()> {
        let mut index = self.new_index(key.name, key.definition, "key").await?;
        self.check_unused(&index.name)?;
        index.constraint = Some(self.context.transaction.new_oid().await?);
        if !index.is_primary() {
            return self.add_secondary(index).await;
        }
        let old = self.save();
        for position in Vec::from_iter(index.positions()) {
            self.add_not_null(None, position).await?;
        }
        self.table.indexes.insert(0, index);
        self.save();
        if self.contents == Contents::Stored { self.rewrite(&old, None).await } else { Ok(()) }
    }

    pub(super) async fn drop_primary_key(&mut self) -> Result<()> {
        let old = self.save();
        self.table.indexes.retain(|index| !index.is_primary());
        self.rewrite(&old, None).await
    }

    async fn add_secondary(&mut self, mut index: Index) -> Result<()> {
        index.storage = self.context.transaction.new_storage().await?;
        if self.contents == Contents::Stored {
            index.valid_from = ValidFrom::Commit;
        }
        self.table.indexes.push(index.clone());
        let table = self.save();
        if self.contents == Contents::Stored {
            self.context.transaction.build_index(&table, &index).await.map_err(of_build)?;
        }
        Ok(())
    }

    /// Checks a definition, and reserves its name. The result still has the table's storage.
    async fn new_index(
        &mut self,
        name: Option<&str>,
        definition: &IndexDefinition,
        label: &str,
    ) -> Result<Index> {
        let Self { context, table, .. } = self;
        let keys = definition.columns.iter().map(|column| &column.name);
        let names = Vec::from_iter(keys.chain(&definition.included).map(String::as_str));
        if names.len() > INDEX_COLUMNS_MAX {
            return Err(error!(
                TOO_MANY_COLUMNS,
                "cannot use more than {INDEX_COLUMNS_MAX} columns in an index"
            ));
        }
        let find = |name: &String| {
            table
                .position(name)
                .ok_or_else(|| error!(UNDEFINED_COLUMN, "column \"{name}\" does not exist"))
        };
        let mut columns = Vec::new();
        for column in &definition.columns {
            let position = find(&column.name)?;
            let ty = table.columns[position].ty;
            if !ty.is_ordered() {
                return Err(error!(
                    UNDEFINED_OBJECT,
                    "data type {ty} has no default operator class for access method \"btree\""
                ));
            }
            columns.push(IndexColumn::new(position, column.order));
        }
        let included = definition.included.iter().map(find).collect::<Result<_>>()?;
        let options = storage_options(ObjectKind::Index, &definition.parameters)?;
        let kind = match definition.uniqueness {
            Uniqueness::None => IndexKind::Plain,
            Uniqueness::NullsDistinct => IndexKind::Unique,
            Uniqueness::NullsNotDistinct => IndexKind::UniqueWithNulls,
            Uniqueness::Primary => IndexKind::Primary,
        };
        let name = match name {
            Some(name) => context.reserve(table.schema, name).await.map(|()| name.to_owned())?,
            None if kind == IndexKind::Primary => {
                context.generate_relation_name(table, "", "pkey").await?
            }
            None => context.generate_relation_name(table, &column_list(&names), label).await?,
        };
        Ok(Index {
            oid: context.transaction.new_oid().await?,
            name,
            kind,
            constraint: None,
            columns,
            included,
            options,
            storage: table.storage,
            valid_from: ValidFrom::Always,
            is_readable: true,
            ..Index::default()
        })
    }
}
