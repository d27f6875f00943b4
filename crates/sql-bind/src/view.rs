//! Defining and reading views.

use quorate_sql_parser::{Sourced, ast, parse_query};
use quorate_sql_plan::{ResultColumn, Timing};
use quorate_sql_schema::{StoredSql, View};
use quorate_sql_types::Result;

use crate::stored::record;
use crate::{Binder, Rows, Scope, error};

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
    Ok((recording.store(&query.text), columns))
}

impl<'a> Binder<'a> {
    pub(crate) fn view(&mut self, view: &'a View) -> Result<Rows<'a>> {
        self.within_view(view, Self::table_query)
    }

    pub(crate) fn within_view<T>(
        &mut self,
        view: &'a View,
        bind: impl FnOnce(&mut Self, &ast::Query) -> Result<T>,
    ) -> Result<T> {
        let mut open_views = self.text.open_views.clone();
        if open_views.contains(&view.oid) {
            let problem = "infinite recursion detected in rules for relation";
            return Err(error!(INVALID_OBJECT_DEFINITION, 0, "{problem} \"{}\"", view.name));
        }
        open_views.push(view.oid);
        self.within(&view.query, |binder| {
            binder.text.view_owner = Some(view.owner);
            binder.text.open_views = open_views;
            bind(binder, &parse_query(&view.query.text)?)
        })
    }
}
