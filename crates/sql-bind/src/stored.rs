//! Views, defaults and checks, which the catalog stores as text.
//!
//! The text must keep its meaning in every session. So it is stored with the relations that its
//! names stood for, and with its dates and times in a form that no setting affects.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_parser::{Sourced, ast, parse_expression, parse_query, replace_strings};
use quorate_sql_plan::expr::{Expr, Vars};
use quorate_sql_plan::{ResultColumn, Timing};
use quorate_sql_schema::{Binding, Column, ColumnId, ColumnRef, Relation, RelationUse, StoredSql};
use quorate_sql_schema::{Table, TableLock, View};
use quorate_sql_types::{Oid, Result, Type, Value};

use crate::names::{Clause, Entry};
use crate::{Binder, Parameters, Rows, Scope, Text, at, error};

/// What the binder has learnt about a text that will be stored.
#[derive(Default)]
pub(crate) struct Recording {
    bindings: Vec<Binding>,
    pub(crate) columns: BTreeSet<ColumnRef>,
    /// Replacements for the literals that depend on the session, by their position.
    pub(crate) literals: BTreeMap<u32, String>,
}

impl Recording {
    fn columns_of(&self, table: Oid) -> Vec<ColumnId> {
        self.columns.iter().filter(|used| used.table == table).map(|used| used.column).collect()
    }

    fn store<T>(&self, source: &Sourced<T>) -> Result<StoredSql> {
        let complete = |binding: &Binding| Binding {
            columns: self.columns_of(binding.oid),
            ..binding.clone()
        };
        let bindings = self.bindings.iter().map(complete).collect();
        Ok(StoredSql {
            text: replace_strings(&source.text, source.position, &self.literals)?,
            bindings,
        })
    }
}

fn record<'a, T>(
    scope: &Scope<'a>,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<T>,
) -> Result<(Recording, T)> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.text.recording = Some(Recording::default());
    let bound = bind(&mut binder)?;
    Ok((binder.text.recording.unwrap_or_default(), bound))
}

/// Checks the default of a column, and returns its stored form. Fails like [`plan`](crate::plan()).
pub fn describe_default(
    default: &Sourced<ast::Expr>,
    column: &Column,
    scope: &Scope<'_>,
) -> Result<StoredSql> {
    record(scope, |binder| binder.default_value(&default.tree, column))?.0.store(default)
}

/// Checks a CHECK, and returns its stored form and the columns that it reads. The table need not
/// be in the catalog. Fails like [`plan`](crate::plan()).
pub fn describe_check(
    check: &Sourced<ast::Expr>,
    table: &Table,
    scope: &Scope<'_>,
) -> Result<(StoredSql, Vec<ColumnId>)> {
    let (recording, _) = record(scope, |binder| {
        let vars = binder.row_vars(table);
        binder.check(&check.tree, table, vars)
    })?;
    Ok((recording.store(check)?, recording.columns_of(table.oid)))
}

/// Checks a view, and returns its stored form and its columns. Fails like [`plan`](crate::plan()).
pub fn describe_view(
    query: &Sourced<ast::Query>,
    scope: &Scope<'_>,
) -> Result<(StoredSql, Vec<ResultColumn>)> {
    let (recording, columns) = record(scope, |binder| {
        let mut rows = binder.query(&query.tree)?;
        if matches!(query.tree.body, ast::Body::Change(_))
            || binder.plan.common_tables.iter().any(|table| table.timing != Timing::OnDemand)
        {
            let message = "views must not contain data-modifying statements in WITH";
            return Err(error!(FEATURE_NOT_SUPPORTED, 0, "{message}"));
        }
        binder.result_columns(&mut rows)
    })?;
    Ok((recording.store(query)?, columns))
}

/// A relation, with the columns that the current text can see.
pub(crate) struct Found<'a> {
    pub(crate) relation: &'a Relation,
    pub(crate) columns: &'a [Column],
}

impl<'a> Binder<'a> {
    pub(crate) fn find_relation(&mut self, name: &ast::QualifiedName) -> Result<Found<'a>> {
        let found = if name.schema.is_none() {
            self.relation_named(std::slice::from_ref(&name.name))
        } else {
            let parts = name.database.iter().chain(&name.schema).chain([&name.name]);
            self.relation_named(&Vec::from_iter(parts.cloned()))
        };
        found.map_err(at(name.position))
    }

    pub(crate) fn relation_named(&mut self, name: &[String]) -> Result<Found<'a>> {
        let catalog = self.scope.catalog;
        if let Some(Binding { oid, last_column, .. }) =
            self.text.stored.and_then(|sql| sql.binding(name))
        {
            let relation = catalog.relation(*oid);
            let relation = relation.ok_or_else(|| {
                error!(UNDEFINED_TABLE, 0, "relation with OID {oid} does not exist")
            })?;
            let visible = relation.columns().partition_point(|column| column.id <= *last_column);
            return Ok(Found { relation, columns: &relation.columns()[..visible] });
        }
        let relation = catalog.resolve(self.scope.path, name)?;
        let columns = relation.columns();
        if let Some(Recording { bindings, .. }) = &mut self.text.recording
            && bindings.iter().all(|binding| binding.name != name)
        {
            let (oid, last_column) = (relation.oid(), columns.last().map_or(0, |last| last.id));
            bindings.push(Binding { name: name.to_vec(), oid, last_column, columns: Vec::new() });
        }
        Ok(Found { relation, columns })
    }

    pub(crate) fn use_relation(&mut self, oid: Oid, mode: TableLock) {
        self.plan.relations.push(RelationUse { oid, mode, view_owner: self.text.view_owner });
    }

    /// Binds a stored text, which sees nothing of the statement around it.
    fn within<T>(
        &mut self,
        sql: &'a StoredSql,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        // Parsing takes time too, even if the text is mostly one long literal.
        self.spend(sql.text.len() / size_of::<Expr>())?;
        let outer =
            std::mem::replace(&mut self.text, Text { stored: Some(sql), ..Text::default() });
        let bound = bind(self);
        self.text = outer;
        bound.map_err(|mut error| {
            error.position = None;
            error
        })
    }

    pub(crate) fn view(&mut self, view: &'a View) -> Result<Rows<'a>> {
        let mut open_views = self.text.open_views.clone();
        if open_views.contains(&view.oid) {
            let problem = "infinite recursion detected in rules for relation";
            return Err(error!(INVALID_OBJECT_DEFINITION, 0, "{problem} \"{}\"", view.name));
        }
        open_views.push(view.oid);
        self.within(&view.query, |binder| {
            binder.text.view_owner = Some(view.owner);
            binder.text.open_views = open_views;
            binder.table_query(&parse_query(&view.query.text)?)
        })
    }

    /// The value of a column for which a statement gives none.
    pub(crate) fn default_of(&mut self, column: &'a Column) -> Result<Expr> {
        if let Some(identity) = column.identity {
            let sequence = Expr::constant(Value::Oid(identity.sequence), Type::REGCLASS);
            let next = self.function("nextval", vec![sequence])?;
            return self.cast(next, column.ty);
        }
        let Some(sql) = &column.default else { return Ok(Expr::null(column.ty)) };
        self.within(sql, |binder| binder.default_value(&parse_expression(&sql.text)?, column))
    }

    fn default_value(&mut self, default: &ast::Expr, column: &Column) -> Result<Expr> {
        self.open_level(Clause::Default);
        let value = self.expr(default)?;
        self.assign(value, column, column.ty)
    }

    pub(crate) fn stored_check(
        &mut self,
        sql: &'a StoredSql,
        table: &'a Table,
        row: Vars,
    ) -> Result<Expr> {
        self.within(sql, |binder| binder.check(&parse_expression(&sql.text)?, table, row))
    }

    fn check(&mut self, check: &ast::Expr, table: &'a Table, row: Vars) -> Result<Expr> {
        self.open_level(Clause::Check);
        self.level().entries.push(Entry::of_table(table, row));
        self.condition(check, "CHECK")
    }
}
