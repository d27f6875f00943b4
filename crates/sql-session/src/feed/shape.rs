//! Filters rows and turns them into JSON, with the names and enum labels of their commit.

use std::sync::Arc;

use quorate_sql_bind::{Purpose, Scope, WholeRow, compile_expression, describe_expression};
use quorate_sql_catalog::Viewer;
use quorate_sql_feed::{Side, TypeChange};
use quorate_sql_functions::{CatalogFunction, Function, FunctionContext, resolve_function};
use quorate_sql_parser::{Sourced, ast};
use quorate_sql_plan::expr::{Evaluator, Expr};
use quorate_sql_schema::{Catalog, Column, Row, SearchPath, Table};
use quorate_sql_types::{
    FormatContext, FormatSettings, Oid, Result, SqlError, SqlState, Type, Typmod, UserTypes, Value,
    quote_identifier, text,
};

use super::arguments::{UnfitValues, in_filter};
use super::tables::Tables;
use super::wide_rows::{Omitted, Room};
use crate::environment::Environment;

/// The only key of the object that stands for a value without room.
const OMITTED: &str = "quorate.omitted_bytes";

/// The session as it was at the feed's start, with the catalog of one commit.
#[derive(Clone)]
pub(super) struct Style {
    pub(super) catalog: Arc<Catalog>,
    pub(super) path: SearchPath,
    pub(super) user: Oid,
    format: FormatSettings,
    filter: Option<Sourced<ast::Expr>>,
    unfit_values: UnfitValues,
    to_jsonb: Function,
}

/// What all rows of one descriptor share.
pub(super) struct Shape {
    pub(super) name: Value,
    columns: Arc<[String]>,
    types: Arc<[Type]>,
    filter: Option<Expr>,
}

impl Shape {
    pub(super) fn new(table: &Table, style: &Style) -> Result<Self> {
        let scope = style.scope();
        let compile = |source| {
            let described =
                describe_expression(source, table, Purpose::FeedFilter, WholeRow::Frozen, &scope)?;
            compile_expression(&described.sql, table, Purpose::FeedFilter, &scope)
        };
        Ok(Self {
            name: qualified_name(table, &style.catalog),
            columns: table.columns.iter().map(|column| column.name.clone()).collect(),
            types: table.columns.iter().map(|column| column.ty).collect(),
            filter: style.filter.as_ref().map(compile).transpose().map_err(in_filter)?,
        })
    }

    /// NULL unless there is a row that passes the filter.
    pub(super) fn json(
        &self,
        side: Side,
        row: Option<Row>,
        room: &mut Room<'_>,
        style: &mut Style,
    ) -> Result<Value> {
        let Some(mut row) = row else { return Ok(Value::Null) };
        if let Some(filter) = &self.filter {
            let is_tested = |position| filter.reads(&|var| var.0 == position);
            let completed = room.with_tested(side, &row, is_tested)?;
            let mut evaluator = Evaluator::new(completed.as_ref().unwrap_or(&row), &[], style);
            if evaluator.immediate(filter).map_err(in_filter)?.as_bool() != Some(true) {
                return Ok(Value::Null);
            }
        }
        let mut types = Arc::clone(&self.types);
        for Omitted { position, stored_bytes } in room.fill(side, &mut row, &self.types, style)? {
            if style.unfit_values == UnfitValues::Fail {
                let message = format!("a value of {stored_bytes} bytes is too wide for a feed");
                let error = SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .with_detail("The JSON of a change must fit into 1/27 of the node's --memory.");
                return Err(self.about_unfit_value(error, position));
            }
            let size = vec![Value::Int(stored_bytes as i64)];
            row[position] =
                style.json(Value::named_record([OMITTED.to_owned()], [Type::INT8], size))?;
            Arc::make_mut(&mut types)[position] = Type::JSONB;
        }
        // `json` accepts more than `jsonb`, such as \u0000.
        for (position, value) in row.iter_mut().enumerate() {
            let ty = types[position];
            if (ty.leaf() == Type::JSON || ty.leaf().is_composite())
                && let Err(error) = style.json(Value::record([ty], vec![value.clone()]))
            {
                if style.unfit_values == UnfitValues::Fail {
                    return Err(self.about_unfit_value(error, position));
                }
                let mut source = Vec::new();
                text::output(value, ty, style, &mut source)?;
                *value = Value::text(String::from_utf8_lossy(&source));
                Arc::make_mut(&mut types)[position] = Type::TEXT;
            }
        }
        style.json(Value::named_record(Arc::clone(&self.columns), types, row))
    }

    fn about_unfit_value(&self, error: SqlError, position: usize) -> SqlError {
        let (column, table) = (&self.columns[position], self.name.as_str().unwrap_or_default());
        error.with_context(format!("column \"{column}\" of table {table}")).with_hint(
            "Resume with placeholders => true, or --placeholders, and read such values with SELECT.",
        )
    }
}

pub(super) fn qualified_name(table: &Table, catalog: &Catalog) -> Value {
    let schema = catalog.schema(table.schema).map(|schema| &schema.name);
    let parts = schema.into_iter().chain([&table.name]).map(|part| quote_identifier(part));
    Value::text(Vec::from_iter(parts).join("."))
}

impl Style {
    pub(super) fn new(
        environment: &Environment,
        catalog: Arc<Catalog>,
        filter: Option<Sourced<ast::Expr>>,
        unfit_values: UnfitValues,
    ) -> Result<Self> {
        Ok(Self {
            catalog,
            path: environment.path.clone(),
            user: environment.user(),
            format: environment.format.clone(),
            filter,
            unfit_values,
            to_jsonb: resolve_function("to_jsonb", &[Type::RECORD])?.function,
        })
    }

    /// The name and the columns of a table in that catalog, as JSON. Any changes of types come along.
    pub(super) fn describe(
        &self,
        table: &Table,
        catalog: &Arc<Catalog>,
        type_changes: &[TypeChange],
    ) -> Result<Value> {
        let mut style = Self { catalog: Arc::clone(catalog), ..self.clone() };
        let describe = |Column { id, name, ty, typmod, missing, .. }: &Column| {
            let type_name = style.type_name(ty.oid(), *typmod)?;
            Ok(Value::named_record(
                ["id", "name", "type", "fill"].map(String::from),
                [Type::INT2, Type::TEXT, Type::TEXT, *ty],
                vec![Value::Int((*id).into()), Value::text(name), type_name, missing.clone()],
            ))
        };
        let columns = table.columns.iter().map(describe).collect::<Result<_>>()?;
        let mut names = vec!["name".to_owned(), "columns".to_owned()];
        let mut types = vec![Type::TEXT, Type::RECORD_ARRAY];
        let mut values = vec![qualified_name(table, catalog), Value::array(columns)];
        if !type_changes.is_empty() {
            let changes = type_changes.iter().map(|change| style.describe_change(change));
            names.push("type_changes".to_owned());
            types.push(Type::RECORD_ARRAY);
            values.push(Value::array(changes.collect::<Result<_>>()?));
        }
        style.json(Value::named_record(names, types, values))
    }

    fn describe_change(&self, TypeChange { type_oid, old, new }: &TypeChange) -> Result<Value> {
        let [old, new] = [old, new].map(|name| name.as_ref().map_or(Value::Null, Value::text));
        Ok(Value::named_record(
            ["type", "old", "new"].map(String::from),
            [Type::TEXT; 3],
            vec![self.type_name(*type_oid, Typmod::NONE)?, old, new],
        ))
    }

    fn type_name(&self, oid: Oid, typmod: Typmod) -> Result<Value> {
        let arguments = [Value::Oid(oid), Value::Int(typmod.0.into())];
        self.view().function(CatalogFunction::FormatType, &arguments)
    }

    /// Fails if the filter could choose other rows of a table under the next catalog. No change of those
    /// rows would tell the reader.
    pub(super) fn check_filter(&self, tables: &Tables, next: &Catalog) -> Result<()> {
        if self.filter.is_none() {
            return Ok(());
        }
        tables.select(next).into_iter().try_for_each(|table| self.check_filter_on(table, next))
    }

    fn check_filter_on(&self, table: Oid, next: &Catalog) -> Result<()> {
        let (Some(filter), Some(old), Some(new)) =
            (&self.filter, self.catalog.table(table), next.table(table))
        else {
            return Ok(());
        };
        // A table that the filter does not fit has sent no row.
        let described =
            describe_expression(filter, old, Purpose::FeedFilter, WholeRow::Frozen, &self.scope());
        let used = described.map(|description| description.columns).unwrap_or_default();
        let has_changed = |column: &&Column| {
            !new.columns
                .iter()
                .any(|candidate| candidate.id == column.id && candidate.name == column.name)
                || !TypeChange::within([column.ty], &self.catalog, next).is_empty()
        };
        let Some(column) =
            old.columns.iter().filter(|column| used.contains(&column.id)).find(has_changed)
        else {
            return Ok(());
        };
        let message =
            format!("column \"{}\" of table \"{}\" has changed its meaning", column.name, old.name);
        Err(in_filter(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            .with_detail(
                "The column was dropped or renamed, or a label or field of its type has changed.",
            )
            .with_hint("Discard your copy, and start a new feed with the initial rows."))
    }

    fn scope(&self) -> Scope<'_> {
        Scope { catalog: &self.catalog, path: &self.path, format: self }
    }

    fn json(&mut self, record: Value) -> Result<Value> {
        let to_jsonb = self.to_jsonb;
        to_jsonb.call(&[record], self)
    }

    fn view(&self) -> Viewer<'_> {
        Viewer { catalog: &self.catalog, path: &self.path, user: self.user, format: self }
    }
}

impl FormatContext for Style {
    fn settings(&self) -> &FormatSettings {
        &self.format
    }

    fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        self.view().object_name(ty, oid)
    }

    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        self.view().object_oid(ty, name)
    }

    fn user_types(&self) -> Option<&dyn UserTypes> {
        Some(&*self.catalog)
    }
}

/// A filter is immutable, so it needs no session.
impl FunctionContext for Style {
    fn catalog_function(
        &mut self,
        function: CatalogFunction,
        arguments: &[Value],
    ) -> Result<Value> {
        self.view().function(function, arguments)
    }
}
