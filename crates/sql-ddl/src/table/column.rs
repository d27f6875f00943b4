//! Columns, with their defaults and sequences.

use std::sync::Arc;

use quorate_sql_bind::{describe_default, plan_default, resolve_type};
use quorate_sql_parser::ast::ExprKind;
use quorate_sql_parser::ddl::{
    AddColumn, ColumnDefinition, DropPart, SequenceOptions, ValueSource,
};
use quorate_sql_plan::ResultColumn;
use quorate_sql_schema::{
    Binding, Column, ColumnId, ColumnRef, Generated, Identity, KeySource, Relation, Sequence,
    StoredSql, Table,
};
use quorate_sql_types::{Category, Result, SqlError, quote_literal, split_identifiers};

use super::{Editor, position_of};
use crate::dependencies::Target;

/// As in PostgreSQL, dropped columns count too.
const COLUMNS_MAX: ColumnId = 1600;
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"];

impl Editor<'_, '_> {
    /// Appends a column, still without its default.
    pub(super) fn define_column(&mut self, definition: &ColumnDefinition) -> Result<()> {
        let (ty, typmod) = self.context.bind(|scope| resolve_type(&definition.ty, scope))?;
        if definition.is_collated && !ty.is_collatable() {
            return Err(error!(DATATYPE_MISMATCH, "collations are not supported by type {ty}"));
        }
        self.push_column(Column {
            typmod,
            ..Column::new(self.table.last_column + 1, &definition.name, ty)
        })
    }

    pub(super) fn push_column(&mut self, column: Column) -> Result<()> {
        let name = &*column.name;
        if SYSTEM_COLUMNS.contains(&name) {
            return Err(error!(
                DUPLICATE_COLUMN,
                "column name \"{name}\" conflicts with a system column name"
            ));
        }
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
        self.define_column(&add.column)?;
        if let Some(source) = &add.column.source {
            self.set_source(position, Some(source)).await?;
            let table = self.save();
            let default =
                Arc::new(self.context.bind(|scope| plan_default(&table.columns[position], scope))?);
            // One value can stand for all stored rows, unless each needs its own.
            if default.is_volatile() {
                self.rewrite(&table, Some(&default)).await?;
            } else {
                self.table.columns[position].missing = self.evaluate(&default).await?;
            }
        }
        self.add_constraints(&add.constraints).await
    }

    pub(crate) async fn drop_column(&mut self, part: &DropPart) -> Result<()> {
        let position = match position_of(&self.table, &part.name) {
            Err(error) if part.if_exists => return self.context.skip(error),
            result => result?,
        };
        let column = ColumnRef { table: self.table.oid, column: self.table.columns[position].id };
        if self.table.primary_key().is_some_and(|key| key.has_column(position)) {
            self.drop_primary_key().await?;
        }
        self.context.drop_targets(&[Target::Column(column)], part.behavior).await?;
        self.table = self.context.table(column.table)?;
        Ok(())
    }

    pub(crate) async fn change_source(
        &mut self,
        name: &str,
        source: Option<&ValueSource>,
    ) -> Result<()> {
        let position = position_of(&self.table, name)?;
        let column = &self.table.columns[position];
        let subject = format!("column \"{name}\" of relation \"{}\"", self.table.name);
        let adds_identity = matches!(source, Some(ValueSource::Identity(_)));
        let obstacle = match column {
            Column { identity: Some(_), .. } if adds_identity => "is already an identity column",
            Column { identity: Some(_), .. } => {
                return Err(error!(SYNTAX_ERROR, "{subject} is an identity column"));
            }
            Column { not_null: None, .. } if adds_identity => {
                "must be declared NOT NULL before identity can be added"
            }
            Column { default: Some(_), .. } if adds_identity => "already has a default value",
            _ => return self.set_source(position, source).await,
        };
        Err(error!(OBJECT_NOT_IN_PREREQUISITE_STATE, "{subject} {obstacle}"))
    }

    pub(super) async fn set_source(
        &mut self,
        position: usize,
        source: Option<&ValueSource>,
    ) -> Result<()> {
        self.table.columns[position].default = match source {
            None => None,
            Some(ValueSource::Default(default)) if default.tree.kind == ExprKind::Null => None,
            Some(ValueSource::Default(default)) => {
                let column = &self.table.columns[position];
                let bound = self
                    .context
                    .bind_stored(|scope| Ok((describe_default(default, column, scope)?, ())));
                Some(bound.await?.0)
            }
            Some(ValueSource::Serial) => {
                let sequence = self.add_sequence(position, &SequenceOptions::default()).await?;
                let visible = self.context.visible_name(&sequence);
                let name = split_identifiers(&visible, '.').expect("the parts have their quotes");
                Some(StoredSql {
                    text: format!("nextval({}::regclass)", quote_literal(&visible)),
                    bindings: vec![Binding { name, oid: sequence.oid(), ..Binding::default() }],
                    ..StoredSql::default()
                })
            }
            Some(ValueSource::Identity(identity)) => {
                let sequence = self.add_sequence(position, &identity.options).await?.oid();
                let generated =
                    if identity.is_always { Generated::Always } else { Generated::ByDefault };
                self.table.columns[position].identity = Some(Identity { generated, sequence });
                None
            }
        };
        Ok(())
    }

    async fn add_sequence(
        &mut self,
        position: usize,
        options: &SequenceOptions,
    ) -> Result<Relation> {
        let Self { context, table, .. } = self;
        let column = &table.columns[position];
        if !column.ty.is_integer() {
            return Err(SqlError::invalid_parameter(
                "identity column type must be smallint, integer, or bigint",
            ));
        }
        let name = match &options.name {
            None => context.generate_relation_name(table, &column.name, "seq").await?,
            Some(name) if context.stated_schema(name)?.is_some_and(|it| it.oid != table.schema) => {
                return Err(SqlError::unsupported("an identity's sequence in another schema"));
            }
            Some(name) => {
                context.reserve(table.schema, &name.name).await.map(|()| name.name.clone())?
            }
        };
        let blank = context.blank_sequence(table.schema, name).await?;
        let owned_by = Some(ColumnRef { table: table.oid, column: column.id });
        let sequence = Sequence { owner: table.owner, ty: column.ty, owned_by, ..blank };
        context.define_sequence(sequence, None, options).await?;
        Ok(context.catalog().relation(blank.oid).expect("it was just stored").clone())
    }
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
    let Column { id, name, ty, .. } = &column;
    if *id > COLUMNS_MAX {
        return Err(error!(TOO_MANY_COLUMNS, "tables can have at most {COLUMNS_MAX} columns"));
    }
    if columns.iter().any(|other| other.name == *name) {
        return Err(error!(DUPLICATE_COLUMN, "column \"{name}\" specified more than once"));
    }
    if matches!(ty.category(), Category::Pseudo | Category::Unknown) {
        return Err(error!(INVALID_TABLE_DEFINITION, "column \"{name}\" has pseudo-type {ty}"));
    }
    columns.push(column);
    Ok(())
}

/// Also removes the indexes and checks that use the column. Stored rows keep its values.
pub(crate) fn remove_column(table: &mut Table, id: ColumnId) {
    let Some(position) = table.columns.iter().position(|column| column.id == id) else { return };
    assert!(
        !table.primary_key().is_some_and(|key| key.has_column(position)),
        "that needs a rewrite"
    );
    table.columns.remove(position);
    table.checks.retain(|check| !check.columns.contains(&id));
    table.indexes.retain(|index| !index.has_column(position));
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
