//! The options of sequences.

use quorate_sql_types::{Result, SqlError, SqlState};

use super::ast::*;
use super::{new_name, redundant, refuse, set_once};
use crate::Tokens;
use crate::tokens::parse_integer;

const FIRST_WORDS: &[&str] = &[
    "as",
    "cache",
    "cycle",
    "increment",
    "maxvalue",
    "minvalue",
    "no",
    "owned",
    "restart",
    "sequence",
    "start",
];

pub(super) fn create(tokens: &mut Tokens<'_>, persistence: Persistence) -> Result<Ddl> {
    Ok(Ddl::CreateSequence(new_name(tokens, persistence)?, plain_options(tokens)?.into()))
}

pub(super) fn plain_options(tokens: &mut Tokens<'_>) -> Result<SequenceOptions> {
    match options(tokens)? {
        SequenceOptions { name: Some(_), .. } => {
            Err(tokens.error("invalid sequence option SEQUENCE NAME"))
        }
        options => Ok(options),
    }
}

pub(super) fn identity_options(tokens: &mut Tokens<'_>) -> Result<SequenceOptions> {
    match options(tokens)? {
        SequenceOptions { ty: Some(ty), .. } => Err(redundant(ty.name.position)),
        SequenceOptions { owned_by: Some(_), .. } => {
            Err(tokens.unsupported("an identity with OWNED BY"))
        }
        options => Ok(options),
    }
}

fn options(tokens: &mut Tokens<'_>) -> Result<SequenceOptions> {
    let mut options = SequenceOptions::default();
    while option(tokens, &mut options)? {}
    refuse(tokens, "a sequence with ", "logged,unlogged").map(|()| options)
}

/// Returns whether one was next.
pub(super) fn option(tokens: &mut Tokens<'_>, options: &mut SequenceOptions) -> Result<bool> {
    let at = tokens.position();
    let Some(word) = tokens.eat_any(FIRST_WORDS) else { return Ok(false) };
    match word {
        "as" => set_once(&mut options.ty, tokens.type_name()?, at),
        "cache" => set_once(&mut options.cache, bigint(tokens)?, at),
        "cycle" => set_once(&mut options.cycles, true, at),
        "increment" => {
            tokens.eat("by");
            set_once(&mut options.increment, bigint(tokens)?, at)
        }
        "maxvalue" => set_once(&mut options.max, Some(bigint(tokens)?), at),
        "minvalue" => set_once(&mut options.min, Some(bigint(tokens)?), at),
        "no" => match tokens.expect_any(&["cycle", "maxvalue", "minvalue"])? {
            "cycle" => set_once(&mut options.cycles, false, at),
            "maxvalue" => set_once(&mut options.max, None, at),
            _ => set_once(&mut options.min, None, at),
        },
        "owned" => set_once(&mut options.owned_by, owner(tokens)?, at),
        "restart" => {
            let has_value = tokens.eat("with") || tokens.peek_number();
            set_once(&mut options.restart, has_value.then(|| bigint(tokens)).transpose()?, at)
        }
        "sequence" => {
            tokens.expect("name")?;
            set_once(&mut options.name, tokens.qualified_name()?, at)
        }
        _ => {
            tokens.eat("with");
            set_once(&mut options.start, bigint(tokens)?, at)
        }
    }?;
    Ok(true)
}

fn bigint(tokens: &mut Tokens<'_>) -> Result<i64> {
    let text = tokens.number()?;
    parse_integer(&text).ok_or_else(|| match text.contains(['.', 'e']) {
        true => SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type bigint: \"{text}\""),
        ),
        false => SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type bigint"),
        ),
    })
}

fn owner(tokens: &mut Tokens<'_>) -> Result<Option<ColumnName>> {
    tokens.expect("by")?;
    if tokens.symbol(1) == "." {
        return tokens.column_with_table().map(Some);
    }
    if tokens.label()? == "none" {
        return Ok(None);
    }
    Err(tokens
        .error("invalid OWNED BY option")
        .with_hint("Write a column with its table, or NONE."))
}
