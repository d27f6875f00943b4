//! Defining and reading views.

use quorate_sql_parser::{Sourced, ast, parse_query};
use quorate_sql_plan::tree::Kind;
use quorate_sql_plan::{ResultColumn, Timing};
use quorate_sql_schema::{ColumnRef, StoredSql, View};
use quorate_sql_types::{FormatSettings, Result, SqlState, Type, Typmod, text};

use crate::inline::Inlining;
use crate::statement::result_columns;
use crate::stored::record;
use crate::{Binder, Parameters, Rows, Scope, error};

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
            let message = "the WITH of a view cannot change data";
            return Err(error!(FEATURE_NOT_SUPPORTED, 0, "{message}"));
        }
        result_columns(&mut binder.typer(), &mut rows)
    })?;
    Ok((recording.store(&query.text), columns))
}

/// For each column of a view, the column of a relation that it shows unchanged. Fails like
/// [`plan`](crate::plan()).
pub fn view_column_origins(view: &View, scope: &Scope<'_>) -> Result<Vec<Option<ColumnRef>>> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.rights.ignore_policies();
    binder.inliner.allow(Inlining::Nothing);
    match binder.within_view(view, Binder::query) {
        Ok(rows) => Ok(rows.columns.iter().map(|column| column.origin).collect()),
        // A view that leads back to itself shows nothing, nor does a view that only an earlier release
        // could run. They must not fail a query on all views.
        Err(error)
            if [SqlState::INVALID_OBJECT_DEFINITION, SqlState::FEATURE_NOT_SUPPORTED]
                .contains(&error.code) =>
        {
            Ok(vec![None; view.columns.len()])
        }
        Err(error) => Err(error),
    }
}

pub(crate) fn option<'v>(view: &'v View, name: &str) -> Option<&'v str> {
    view.options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
}

pub(crate) fn is_on(view: &View, name: &str) -> bool {
    option(view, name).is_some_and(|value| {
        text::input(value, Type::BOOL, Typmod::NONE, &FormatSettings::default()) == Ok(true.into())
    })
}

/// Whether the user needs the rights on the view's relations, instead of its owner.
pub fn is_security_invoker(view: &View) -> bool {
    is_on(view, "security_invoker")
}

impl<'a> Binder<'a> {
    pub(crate) fn view(&mut self, view: &'a View) -> Result<Rows<'a>> {
        let mut rows = self.within_view(view, |binder, query| binder.table_query(query, None))?;
        if is_on(view, "security_barrier") {
            rows.push(Kind::Barrier);
        }
        Ok(rows)
    }

    pub(crate) fn within_view<T>(
        &mut self,
        view: &'a View,
        bind: impl FnOnce(&mut Self, &ast::Query) -> Result<T>,
    ) -> Result<T> {
        let chain = self.text.chain.through_view(view)?;
        let earlier_uses = self.session_uses;
        let bound = self.within(&view.query, |binder| {
            binder.text.chain = chain;
            bind(binder, &parse_query(&view.query.text)?)
        })?;
        if self.session_uses > earlier_uses && !is_security_invoker(view) {
            self.rights.note_view_asks_session(view.oid);
        }
        Ok(bound)
    }
}
