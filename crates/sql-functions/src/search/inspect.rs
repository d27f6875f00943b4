//! The functions that show what the parser and the dictionaries do.

use quorate_sql_search::{Dictionary, Token, TokenType, Tokens, Verdict, built_in};
use quorate_sql_types::{
    Oid, Result, SqlError, SqlState, Type, Value, split_identifiers, truncate_name,
};

use super::{analyzer, take_configuration};
use crate::Rows;
use crate::call::Call;

/// `ts_debug` holds all its rows, and no cancel can interrupt freeing them.
const DEBUG_TOKENS_MAX: usize = 50_000;
const DEBUG_COLUMNS: [Type; 6] = [
    Type::TEXT,
    Type::TEXT,
    Type::TEXT,
    Type::REGDICTIONARY_ARRAY,
    Type::REGDICTIONARY,
    Type::TEXT_ARRAY,
];

pub(super) fn lexize(call: &mut Call<'_>) -> Result<Value> {
    let dictionary = Dictionary::with_oid(call.int(0)? as Oid, call.context.user_types())?;
    dictionary.lexize(call.text(1)?, call.collation()).map(lexemes)
}

fn lexemes(verdict: Verdict) -> Value {
    match verdict {
        Verdict::Unknown => Value::Null,
        Verdict::StopWord => Value::array(Vec::new()),
        Verdict::Lexeme(text) | Verdict::Replaced(text) => Value::array(vec![text.into()]),
    }
}

pub(super) fn token_types(call: &mut Call<'_>) -> Result<Rows> {
    check_parser(call)?;
    Ok(Box::new(TokenType::ALL.iter().map(|ty| {
        let values =
            vec![i64::from(ty.number()).into(), ty.alias().into(), ty.description().into()];
        Ok(Value::record([Type::INT4, Type::TEXT, Type::TEXT], values))
    })))
}

pub(super) fn parse(call: &mut Call<'_>) -> Result<Rows> {
    check_parser(call)?;
    let rows = Tokens::new(call.text(1)?, call.collation()).map(|Token { ty, text }| {
        Ok(Value::record(
            [Type::INT4, Type::TEXT],
            vec![i64::from(ty.number()).into(), text.into()],
        ))
    });
    Ok(Box::new(Vec::from_iter(rows).into_iter()))
}

/// As in PostgreSQL, it shows the first dictionary that answers, even if that is only a filter.
pub(super) fn debug(call: &mut Call<'_>) -> Result<Rows> {
    let analyzer = analyzer(take_configuration(call)?, call)?;
    let rows = Tokens::new(call.text(0)?, call.collation()).map(|Token { ty, text }| {
        let mut answer = [Value::Null, Value::Null];
        for step in analyzer.steps(ty) {
            let verdict = step.dictionary.lexize(text, call.collation())?;
            if answer[0].is_null() || answer[1].is_null() && verdict != Verdict::Unknown {
                answer = [Value::Oid(step.oid), lexemes(verdict)];
            }
        }
        let all = Value::array(analyzer.steps(ty).map(|step| Value::Oid(step.oid)).collect());
        let token = [ty.alias().into(), ty.description().into(), text.into(), all];
        Ok(Value::record(DEBUG_COLUMNS, token.into_iter().chain(answer).collect()))
    });
    let rows = Vec::from_iter(rows.take(DEBUG_TOKENS_MAX + 1));
    if rows.len() > DEBUG_TOKENS_MAX {
        let message = format!("ts_debug shows at most {DEBUG_TOKENS_MAX} tokens");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(Box::new(rows.into_iter()))
}

fn check_parser(call: &Call<'_>) -> Result<()> {
    let name = match call.value(0)? {
        Value::Oid(built_in::PARSER) => return Ok(()),
        Value::Oid(oid) => oid.to_string(),
        _ => split_identifiers(truncate_name(call.text(0)?), '.').unwrap_or_default().join("."),
    };
    if matches!(&*name, "default" | "pg_catalog.default") {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("text search parser \"{name}\" does not exist"),
    ))
}
