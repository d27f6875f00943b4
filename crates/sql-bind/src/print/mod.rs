//! Prints stored SQL.

use quorate_sql_schema::{StoredSql, Table, View};
use quorate_sql_types::Result;

use crate::{Purpose, Scope};

/// How many parentheses a text has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Around each operation.
    Plain,
    /// Fewer.
    Pretty,
}

/// The source of an expression.
pub fn print_expression(
    sql: &StoredSql,
    _: &Table,
    _: Purpose<'_>,
    _: Style,
    _: &Scope<'_>,
) -> Result<String> {
    Ok(sql.text.clone())
}

/// The source of an index's key.
pub fn print_index_key(sql: &StoredSql, _: &Table, _: Style, _: &Scope<'_>) -> Result<String> {
    Ok(format!("({})", sql.text))
}

/// The source of a view.
pub fn print_view(view: &View, _: Style, _: &Scope<'_>) -> Result<String> {
    Ok(format!(" {};", view.query.text))
}
