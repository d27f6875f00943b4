//! DO and CALL.

use quorate_sql_types::{Result, SqlError, SqlState};

use crate::Tokens;
use crate::ast::{Call, ExprKind};

/// The code of DO. Its language can come before or after it.
pub(super) fn block(tokens: &mut Tokens<'_>) -> Result<String> {
    let (mut code, mut language) = (None, None);
    while !tokens.at_end() {
        let earlier = if tokens.eat("language") {
            language.replace(tokens.eat_string().map_or_else(|| tokens.identifier(), Ok)?)
        } else {
            code.replace(tokens.string()?)
        };
        if earlier.is_some() {
            return Err(tokens.error("conflicting or redundant options"));
        }
    }
    let code =
        code.ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "no inline code specified"))?;
    match language.as_deref() {
        None | Some("plpgsql") => Ok(code),
        Some(other) => Err(SqlError::unsupported(format_args!("DO in the language \"{other}\""))),
    }
}

pub(super) fn call(tokens: &mut Tokens<'_>) -> Result<Box<Call>> {
    let name = tokens.qualified_name()?;
    match tokens.call(name)? {
        ExprKind::Call(call)
            if call.over.is_none() && call.filter.is_none() && !call.within_group =>
        {
            Ok(call)
        }
        _ => Err(tokens.syntax_error()),
    }
}
