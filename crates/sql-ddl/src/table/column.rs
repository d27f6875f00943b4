//! Adds and drops columns.

use quorate_sql_bind::resolve_type;
use quorate_sql_constraints::Formula;
use quorate_sql_parser::TypeName;
use quorate_sql_parser::ddl::{AddColumn, ColumnDefinition, DropPart, ValueSource};
use quorate_sql_plan::ResultColumn;
use quorate_sql_schema::{Column, ColumnId, ColumnRef, KeySource, Table};
use quorate_sql_types::{Category, Result, Type};

use super::{Editor, position_of};

/// As in PostgreSQL, dropped columns count too.
const COLUMNS_MAX: ColumnId = 1600;
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"];

impl Editor<'_, '_> {
    /// Appends a column, still without its default.
    pub(super) async fn define_column(&mut self, definition: &ColumnDefinition) -> Result<()> {
        let untyped = Column::new(0, &definition.name, Type::UNKNOWN);
        self.push_column(self.with_type(
            untyped,
            &definition.ty,
            definition.collation.as_deref(),
        )?)
        .await
    }

    pub(super) fn with_type(
        &self,
        column: Column,
        ty: &TypeName,
        collation: Option<&str>,
    ) -> Result<Column> {
        let (ty, typmod) = self.context.bind(|scope| resolve_type(ty, scope))?;
        let column = Column { ty, typmod, collation: collation_for(ty, collation)?, ..column };
        check_type(&column).map(|()| column)
    }

    /// Gives the column the next ID.
    pub(super) async fn push_column(&mut self, mut column: Column) -> Result<()> {
        check_column_name(&column.name)?;
        self.context.use_type(column.ty).await?;
        column.id = self.table.last_column + 1;
        self.table.last_column = column.id;
        append(&mut self.table.columns, column)
    }

    pub(crate) async fn add_column(&mut self, add: &AddColumn) -> Result<()> {
        let (name, position) = (&add.column.name, self.table.columns.len());
        if self.table.position(name).is_some() {
            let error = error!(
                DUPLICATE_COLUMN,
                "column \"{name}\" of relation \"{}\" already exists", self.table.name
            );
            return if add.if_not_exists { self.context.skip(error) } else { Err(error) };
        }
        self.define_column(&add.column).await?;
        if let Some(source) = &add.column.source {
            self.set_source(position, Some(source)).await?;
            let table = self.save();
            let default = Formula::of_default(self.context.catalog(), &table, position)?;
            // One value can stand for all stored rows, unless each needs its own.
            if matches!(source, ValueSource::Generated { .. }) {
                self.rewrite(&table, &[]).await?;
            } else if default.is_uniform() {
                self.table.columns[position].missing =
                    self.context.enforcer().evaluate(&default, &[]).await?;
            } else {
                self.rewrite(&table, &[default]).await?;
            }
        }
        // All stored rows show this value, so NOT NULL needs no look at them.
        if !self.table.columns[position].missing.is_null() {
            self.add_not_nulls(&add.constraints).await?;
        }
        self.add_constraints(&add.constraints).await
    }

    pub(crate) async fn drop_column(&mut self, part: &DropPart) -> Result<()> {
        let position = match position_of(&self.table, &part.name) {
            Err(error) if part.if_exists => return self.context.skip(error),
            result => result?,
        };
        let column = ColumnRef { table: self.table.oid, column: self.table.columns[position].id };
        self.drop_part(column.into(), part.behavior).await
    }
}

pub(crate) fn check_column_name(name: &str) -> Result<()> {
    match SYSTEM_COLUMNS.contains(&name) {
        true => Err(error!(
            DUPLICATE_COLUMN,
            "column name \"{name}\" conflicts with a system column name"
        )),
        false => Ok(()),
    }
}

fn check_type(Column { name, ty, .. }: &Column) -> Result<()> {
    match ty.category() {
        Category::Pseudo | Category::Unknown => {
            Err(error!(INVALID_TABLE_DEFINITION, "column \"{name}\" has pseudo-type {ty}"))
        }
        _ => Ok(()),
    }
}

/// `None` stands for the default.
pub(super) fn collation_for(ty: Type, name: Option<&str>) -> Result<Option<String>> {
    if name.is_some() && !ty.is_collatable() {
        return Err(error!(DATATYPE_MISMATCH, "collations are not supported by type {ty}"));
    }
    Ok(name.filter(|name| *name != "default").map(String::from))
}

/// The columns of a view or table that holds the results of a query.
pub(crate) fn columns_of_query(results: &[ResultColumn], names: &[String]) -> Result<Vec<Column>> {
    let mut columns = Vec::new();
    for (result, id) in results.iter().zip(1..) {
        let name = names.get(columns.len()).unwrap_or(&result.name);
        append(&mut columns, Column { typmod: result.typmod, ..Column::new(id, name, result.ty) })?;
    }
    Ok(columns)
}

fn append(columns: &mut Vec<Column>, column: Column) -> Result<()> {
    let Column { id, name, .. } = &column;
    if *id > COLUMNS_MAX {
        return Err(error!(TOO_MANY_COLUMNS, "tables can have at most {COLUMNS_MAX} columns"));
    }
    if columns.iter().any(|other| other.name == *name) {
        return Err(error!(DUPLICATE_COLUMN, "column \"{name}\" specified more than once"));
    }
    check_type(&column)?;
    columns.push(column);
    Ok(())
}

/// Stored rows keep its values.
pub(crate) fn remove_column(table: &mut Table, id: ColumnId) {
    let Some(position) = table.columns.iter().position(|column| column.id == id) else { return };
    assert!(table.indexes.iter().all(|index| !index.uses(table, position)), "its indexes go first");
    table.columns.remove(position);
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
