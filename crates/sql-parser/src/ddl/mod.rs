//! Changes of the schema.

use quorate_sql_types::Result;

use crate::Tokens;

/// A statement of this grammar.
#[derive(Clone, Debug)]
pub enum Ddl {}

/// Returns `None` if the statement belongs to another grammar.
pub(crate) fn parse(_tokens: &mut Tokens<'_>) -> Result<Option<Ddl>> {
    Ok(None)
}
