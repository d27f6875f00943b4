//! Commands to the session.

use quorate_sql_types::Result;

use crate::Tokens;

/// A statement of this grammar.
#[derive(Clone, Debug)]
pub enum Utility {}

/// Returns `None` if the statement belongs to another grammar.
pub(crate) fn parse(_tokens: &mut Tokens<'_>) -> Result<Option<Utility>> {
    Ok(None)
}
