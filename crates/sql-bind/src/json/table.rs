//! `JSON_TABLE`. One operator finds the items of the rows, and each column is a query on its item.

use std::collections::BTreeSet;

use quorate_sql_functions::{JsonTable, NestedPath, SqlJson};
use quorate_sql_parser::ast::{self, Identifier, JsonColumn, JsonRows};
use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Expr, Op, Var};
use quorate_sql_plan::tree::{Definition, Expand, Kind, Node};
use quorate_sql_types::json::clauses::{Behavior, QueryKind};
use quorate_sql_types::{Result, Type};

use super::query::{Site, Subject};
use super::{is_document, operation};
use crate::json::json_returning;
use crate::json::query::{json_path, json_subject, query_at};
use crate::names::{Clause, Entry};
use crate::select::check_column_count;
use crate::{Binder, Column, error};

/// A path with its columns.
pub(crate) struct BoundRows {
    pub(crate) path: Expr,
    pub(crate) name: String,
    pub(crate) columns: Vec<BoundColumn>,
    pub(crate) nested: Vec<BoundRows>,
}

pub(crate) struct BoundColumn {
    pub(crate) name: String,
    /// A query, or else the field with the number of the row.
    pub(crate) value: Expr,
}

/// What all paths of a table share while they are bound.
struct Layout {
    /// The variable with the items of the current row.
    row: Var,
    /// Its values are variables, so each is computed once.
    subject: Subject,
    paths: Vec<NestedPath>,
    path_values: Vec<Expr>,
    unnamed_paths: usize,
}

impl Layout {
    fn field(&self, place: usize, ty: Type) -> Expr {
        Expr::new(Op::Field(place), vec![Expr::var(self.row, Type::RECORD)], ty)
    }
}

impl BoundRows {
    fn into_columns(self, all: &mut Vec<BoundColumn>) {
        all.extend(self.columns);
        self.nested.into_iter().for_each(|nested| nested.into_columns(all));
    }
}

pub(crate) fn json_table<'a>(
    binder: &mut Binder<'a>,
    written: &ast::JsonTable,
) -> Result<(Node, Entry<'a>)> {
    check_names(&written.rows, &mut BTreeSet::new())?;
    binder.level().clause = Clause::FromFunction;
    let mut subject =
        binder.without_sets("JSON_TABLE", |binder| json_subject(binder, &written.subject))?;
    binder
        .printer
        .show(|out| out.note_lateral([&subject.document].into_iter().chain(&subject.values)));
    let passed =
        Vec::from_iter(subject.values.iter_mut().map(|value| binder.extractor().extract(value)));
    let document = std::mem::take(&mut subject.document);
    let mut layout = Layout {
        row: binder.plan.new_var(),
        subject,
        paths: Vec::new(),
        path_values: Vec::new(),
        unnamed_paths: 0,
    };
    let rows = json_rows(binder, &written.rows, None, &mut layout)?;
    binder.level().clause = Clause::From;

    let Layout { row, subject: Subject { variables, values, .. }, paths, path_values, .. } = layout;
    let table = JsonTable {
        paths,
        variables,
        collation: binder.lookup.default_collation().for_case(),
        raises_errors: written.raises_errors,
    };
    binder.printer.show(|out| out.json_table(&table, &document, &values, &rows));
    let args = [document].into_iter().chain(path_values).chain(values).collect();
    let items = Definition { var: row, expr: operation(SqlJson::Table(table), args, Type::RECORD) };
    let mut node = Node::default()
        .then(Kind::Compute(passed))
        .then(expansion_of(&mut binder.plan, vec![items]));

    // The planner drops a computed value that nothing reads, but ERROR must still raise its error.
    let mut bound = Vec::new();
    let mut columns = Vec::new();
    let mut checked = Vec::new();
    let mut plain = Vec::new();
    rows.into_columns(&mut bound);
    check_column_count(bound.len())?;
    for BoundColumn { name, mut value } in bound {
        let definitions = if raises_errors(&value) { &mut checked } else { &mut plain };
        definitions.push(binder.extractor().extract(&mut value));
        columns.push(Column::new(name, value));
    }
    if !checked.is_empty() {
        node = node.then(expansion_of(&mut binder.plan, checked));
    }
    let entry = Entry { name: Some("json_table".into()), columns, ..Entry::default() };
    Ok((node.then(Kind::Compute(plain)), entry))
}

fn expansion_of(plan: &mut Plan, sets: Vec<Definition>) -> Kind {
    Kind::Expand(Expand { sets, ordinality: plan.new_var(), stored: Vec::new() })
}

fn json_rows(
    binder: &mut Binder<'_>,
    written: &JsonRows,
    parent: Option<usize>,
    layout: &mut Layout,
) -> Result<BoundRows> {
    let place = layout.paths.len();
    let path = json_path(binder, &written.path)?;
    check_column_count(place)?;
    layout.paths.push(NestedPath { parent });
    layout.path_values.push(path.clone());
    let name = written.name.as_ref().map(|name| name.name.clone()).unwrap_or_else(|| {
        layout.unnamed_paths += 1;
        format!("json_table_path_{}", layout.unnamed_paths - 1)
    });
    let columns = written.columns.iter().map(|column| json_column(binder, column, place, layout));
    let columns = columns.collect::<Result<_>>()?;
    let nested = written.nested.iter().map(|nested| json_rows(binder, nested, Some(place), layout));
    Ok(BoundRows { path, name, columns, nested: nested.collect::<Result<_>>()? })
}

fn json_column(
    binder: &mut Binder<'_>,
    JsonColumn { name, query }: &JsonColumn,
    path: usize,
    layout: &Layout,
) -> Result<BoundColumn> {
    let Some(query) = query else {
        let value = layout.field(JsonTable::number_field(path), Type::INT4);
        return Ok(BoundColumn { name: name.name.clone(), value });
    };
    binder.budget.spend(layout.subject.values.len())?;
    let returning = json_returning(
        &mut binder.lookup,
        &mut binder.plan,
        query.output.as_ref().expect("a column has a type"),
    )?;
    let has_parts =
        is_document(returning.ty) || returning.ty.base().is_array() || returning.ty.is_row();
    let kind =
        if query.kind == QueryKind::Value && has_parts { QueryKind::PLAIN } else { query.kind };
    let document = layout.field(JsonTable::item_field(path), Type::JSONB);
    let subject = Subject { document, ..layout.subject.clone() };
    let value =
        query_at(binder, &Site { kind, returning, column: Some(&name.name) }, subject, query)?;
    Ok(BoundColumn { name: name.name.clone(), value })
}

fn raises_errors(column: &Expr) -> bool {
    let Op::Json(json, _) = &column.op else { return false };
    let SqlJson::Query(query) = &**json else { return false };
    [query.on_empty.behavior, query.on_error.behavior].contains(&Behavior::Error)
}

/// Columns and paths share their names.
fn check_names<'t>(rows: &'t JsonRows, taken: &mut BTreeSet<&'t str>) -> Result<()> {
    for Identifier { name, position } in
        rows.name.iter().chain(rows.columns.iter().map(|column| &column.name))
    {
        if !taken.insert(name) {
            return Err(error!(
                DUPLICATE_ALIAS,
                *position, "duplicate JSON_TABLE column or path name: {name}"
            ));
        }
    }
    rows.nested.iter().try_for_each(|nested| check_names(nested, taken))
}
