//! Adds and drops columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_bind::resolve_type;
use quorate_sql_constraints::Formula;
use quorate_sql_exec::Host;
use quorate_sql_parser::ddl::{AddColumn, ColumnDefinition, DropPart};
use quorate_sql_parser::{QualifiedName, TypeName};
use quorate_sql_plan::{ColumnCollation, ResultColumn};
use quorate_sql_schema::{
    Column, ColumnId, ColumnRef, KeySource, Scan, Storage, SystemColumn, Table, ValidFrom,
};
use quorate_sql_types::{Category, CollationId, Oid, Result, SqlError, Type};

use super::{Contents, Editor, position_of};
use crate::collation::{declared_collation, use_collation};
use crate::parts::Lookup;
use crate::tuning::tune_column;
use crate::types::stored_values::{check_unstored, columns_of, reshape_stored_values};
use crate::types::use_type;

/// As in PostgreSQL, dropped columns count too.
const COLUMNS_MAX: ColumnId = 1600;

/// Gives a column its type. Without COLLATE, it takes the collation of its domain.
pub(crate) fn typed_column(
    lookup: Lookup<'_>,
    host: &dyn Host,
    column: Column,
    ty: &TypeName,
    collation: Option<&QualifiedName>,
) -> Result<Column> {
    let (ty, typmod) = lookup.bind(host, |scope| resolve_type(ty, scope))?;
    let collation = match collation {
        Some(_) => declared_collation(lookup, host, ty, collation)?,
        None => lookup.catalog().domain_collation(ty),
    };
    Ok(Column { ty, typmod, collation, ..column })
}

impl Editor<'_, '_> {
    /// Appends a column, still without its default.
    pub(super) async fn define_column(&mut self, definition: &ColumnDefinition) -> Result<()> {
        let untyped = Column::new(0, &definition.name, Type::UNKNOWN);
        let mut column = self.with_type(untyped, &definition.ty, definition.collation.as_ref())?;
        for clause in &definition.tuning {
            tune_column(&mut column, clause)?;
        }
        self.push_column(column).await
    }

    pub(super) fn with_type(
        &self,
        column: Column,
        ty: &TypeName,
        collation: Option<&QualifiedName>,
    ) -> Result<Column> {
        let column =
            typed_column(self.statement.lookup(), self.statement.host, column, ty, collation)?;
        check_column_type(&column).map(|()| column)
    }

    /// Gives the column the next ID.
    pub(super) async fn push_column(&mut self, mut column: Column) -> Result<()> {
        check_column_name(&column.name)?;
        use_type(&mut self.statement.writer, column.ty, self.table.oid).await?;
        use_collation(&mut self.statement.writer, column.collation).await?;
        if self.contents != Contents::Empty {
            self.skip_stray_values().await?;
        }
        column.id = self.table.last_column + 1;
        self.table.last_column = column.id;
        append_column(&mut self.table.columns, column)
    }

    /// Treats the columns that a forced recovery has undone as dropped. A new column would otherwise
    /// take the ID of one, and show its values.
    async fn skip_stray_values(&mut self) -> Result<()> {
        let transaction = &mut *self.statement.transaction();
        let is_suspect = self.table.known_recoveries != transaction.recoveries();
        if is_suspect && !transaction.is_rehearsal() {
            let stored = transaction.last_stored_column(&self.table).await?;
            self.table.last_column = self.table.last_column.max(stored);
            self.table.known_recoveries = transaction.recoveries();
            // An older snapshot can have such values in rows that have changed since.
            self.table.valid_from = ValidFrom::Commit;
        }
        Ok(())
    }

    pub(crate) async fn add_column(&mut self, add: &AddColumn) -> Result<()> {
        let name = &add.column.name;
        let position = self.table.columns.len();
        if self.table.position(name).is_some() {
            let error = error!(
                DUPLICATE_COLUMN,
                "column \"{name}\" of relation \"{}\" already exists", self.table.name
            );
            return if add.if_not_exists { self.statement.notices.skip(error) } else { Err(error) };
        }
        let former = columns_of(self.statement.catalog(), [self.table.oid]);
        self.define_column(&add.column).await?;
        self.set_source(position, add.column.source.as_ref()).await?;
        self.complete_column(position, former).await?;
        // All stored rows show this value, so NOT NULL needs no look at them.
        if !self.table.columns[position].missing.is_null() {
            self.add_not_nulls(&add.constraints).await?;
        }
        self.add_constraints(&add.constraints).await
    }

    /// Brings all stored values in line with a new column that has its source.
    pub(super) async fn complete_column(
        &mut self,
        position: usize,
        former: BTreeMap<Oid, Vec<ColumnId>>,
    ) -> Result<()> {
        let column = &self.table.columns[position];
        let has_source = column.stored_sql().is_some() || column.identity.is_some();
        if has_source {
            check_unstored(self.statement.catalog(), self.table.oid)?;
        }
        if has_source || column.ty.is_domain() {
            self.fill_column(position).await?;
        }
        self.save();
        reshape_stored_values(self.statement, former).await?;
        // Our own indexes can build rows of this table, and then have new keys.
        self.table = self.statement.lookup().table(self.table.oid)?;
        Ok(())
    }

    /// Gives the stored rows their values in a new column.
    async fn fill_column(&mut self, position: usize) -> Result<()> {
        let table = self.save();
        if table.columns[position].generation.is_some() {
            return self.rewrite(&table, &[], &[table.columns[position].id]).await;
        }
        let default = Formula::of_default(self.statement.catalog(), &table, position);
        // A value that its domain refuses is an error only if the table has a row.
        let is_refused = |error: &SqlError| error.code.as_str().starts_with("23");
        let default = match default {
            Err(error) if is_refused(&error) => return self.require_empty(&table, error).await,
            default => default?,
        };
        if !default.is_uniform() {
            return self.rewrite(&table, &[default], &[]).await;
        }
        if self.statement.writer.is_rehearsal() {
            return Ok(());
        }
        self.statement.transaction().freeze(table.oid);
        // One value can stand for all stored rows.
        match self.statement.enforcer().evaluate(&default, &[]).await {
            Err(error) if is_refused(&error) => return self.require_empty(&table, error).await,
            value => self.table.columns[position].missing = value?,
        }
        Ok(())
    }

    async fn require_empty(&mut self, table: &Arc<Table>, error: SqlError) -> Result<()> {
        let mut cursor =
            self.statement.transaction().scan(Scan { limit: Some(1), ..Scan::all(table, &[]) })?;
        self.statement.transaction().next(&mut cursor).await?.map_or(Ok(()), |_| Err(error))
    }

    pub(crate) async fn drop_column(&mut self, part: &DropPart) -> Result<()> {
        let position = match position_of(&self.table, &part.name) {
            Err(error) if part.if_exists => return self.statement.notices.skip(error),
            result => result?,
        };
        let column = ColumnRef { table: self.table.oid, column: self.table.columns[position].id };
        self.drop_part(column.into(), part.behavior).await
    }
}

pub(crate) fn check_column_name(name: &str) -> Result<()> {
    match SystemColumn::NAMES.contains(&name) {
        true => {
            Err(error!(DUPLICATE_COLUMN, "the name \"{name}\" is reserved for a system column"))
        }
        false => Ok(()),
    }
}

pub(crate) fn check_column_type(Column { name, ty, .. }: &Column) -> Result<()> {
    match ty.category() {
        Category::Pseudo | Category::Unknown => {
            Err(error!(INVALID_TABLE_DEFINITION, "column \"{name}\" has pseudo-type {ty}"))
        }
        _ => Ok(()),
    }
}

/// What a column declares that holds the values of an expression. `subject` is for the error.
pub(super) fn derived_collation(
    derived: ColumnCollation,
    subject: &str,
) -> Result<Option<CollationId>> {
    match derived {
        ColumnCollation::OfType => Ok(None),
        ColumnCollation::Own(id) => Ok(Some(id)),
        ColumnCollation::Indeterminate => Err(error!(
            INDETERMINATE_COLLATION,
            "could not determine which collation to use for {subject}"
        )
        .with_hint("Name a collation with COLLATE.")),
    }
}

/// The columns of a view or table that holds the results of a query.
pub(crate) fn columns_of_query(results: &[ResultColumn], names: &[String]) -> Result<Vec<Column>> {
    let mut columns = Vec::new();
    for (result, id) in results.iter().zip(1..) {
        let name = names.get(columns.len()).unwrap_or(&result.name);
        let collation = derived_collation(result.collation, &format!("column \"{name}\""))?;
        append_column(
            &mut columns,
            Column { typmod: result.typmod, collation, ..Column::new(id, name, result.ty) },
        )?;
    }
    Ok(columns)
}

pub(crate) fn append_column(columns: &mut Vec<Column>, column: Column) -> Result<()> {
    let Column { id, name, .. } = &column;
    if *id > COLUMNS_MAX {
        return Err(error!(TOO_MANY_COLUMNS, "tables can have at most {COLUMNS_MAX} columns"));
    }
    if columns.iter().any(|other| other.name == *name) {
        return Err(error!(DUPLICATE_COLUMN, "column \"{name}\" specified more than once"));
    }
    check_column_type(&column)?;
    columns.push(column);
    Ok(())
}

/// Stored rows keep its values.
pub(crate) fn remove_column(table: &mut Table, id: ColumnId) {
    let Some(position) = table.columns.iter().position(|column| column.id == id) else { return };
    assert!(
        table.indexes.iter().all(|index| !index.names(table, position)),
        "its indexes go first"
    );
    table.columns.remove(position);
    for part in table.partition_key.iter_mut().flat_map(|key| &mut key.columns) {
        if let KeySource::Column(other) = &mut part.source {
            *other -= usize::from(*other > position);
        }
    }
    for index in &mut table.indexes {
        let keys = index.columns.iter_mut().filter_map(|column| match &mut column.source {
            KeySource::Column(position) => Some(position),
            KeySource::Expression(_) => None,
        });
        keys.chain(&mut index.included)
            .filter(|other| **other > position)
            .for_each(|other| *other -= 1);
    }
}
