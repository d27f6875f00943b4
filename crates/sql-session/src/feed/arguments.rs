//! Checks the arguments of `quorate.feed`.

use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_sql_parser::{Expr, Sourced, parse_expression, with_standard_strings};
use quorate_sql_schema::{Catalog, Database};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, StringSyntax, Value};

const PROGRESS_MS: u64 = 10_000;
const FILTER_BYTES_MAX: usize = 64 << 10;

pub(super) struct Arguments<'a> {
    pub(super) names: Option<&'a str>,
    pub(super) after: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
    pub(super) filter: Option<Sourced<Expr>>,
    pub(super) is_initial: bool,
    pub(super) progress_ms: u64,
    pub(super) unfit_values: UnfitValues,
}

/// What a feed does about a value that it cannot send as `jsonb`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UnfitValues {
    Fail,
    Replace,
}

impl<'a> Arguments<'a> {
    /// NULL stands for the default.
    pub(super) fn parse(values: &'a [Value], syntax: StringSyntax) -> Result<Self> {
        let [names, after, until, filter, initial, progress, placeholders] =
            std::array::from_fn(|place| values.get(place).unwrap_or(&Value::Null));
        let (after, until) = (position(after)?, position(until)?);
        if until.is_some() && until < after {
            return Err(SqlError::invalid_parameter("\"until\" must not lie before \"after\""));
        }
        let progress_ms = match progress {
            Value::Interval(interval) if interval.span() <= 0 => {
                return Err(SqlError::invalid_parameter("\"progress\" must be positive"));
            }
            Value::Interval(interval) => u64::try_from(interval.span() / 1000).unwrap_or(u64::MAX),
            _ => PROGRESS_MS,
        };
        let filter = filter.as_str().map(|text| parse_filter(text, syntax));
        let filter = filter.transpose().map_err(in_filter)?;
        let is_initial = initial.as_bool() == Some(true);
        let unfit_values = match placeholders.as_bool() {
            Some(true) => UnfitValues::Replace,
            _ => UnfitValues::Fail,
        };
        let names = names.as_str();
        Ok(Self { names, after, until, filter, is_initial, progress_ms, unfit_values })
    }
}

fn position(value: &Value) -> Result<Option<Timestamp>> {
    let position = value.as_int().map(|number| number.try_into().map(Timestamp)).transpose();
    position.map_err(|_| SqlError::invalid_parameter("a position must not be negative"))
}

fn parse_filter(text: &str, syntax: StringSyntax) -> Result<Sourced<Expr>> {
    if text.len() > FILTER_BYTES_MAX {
        let message = format!("a filter can have at most {FILTER_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let text = with_standard_strings(text, syntax)?;
    Ok(Sourced { tree: parse_expression(&text)?, text: text.into() })
}

/// A client would look for the error's position in its statement.
pub(super) fn in_filter(mut error: SqlError) -> SqlError {
    error.position = None;
    error.with_context("the filter of the feed")
}

/// If another database had the name at the feed's start, the caller's copy has that database's rows.
pub(super) fn refuse_namesake(database: Oid, at_start: &Catalog, current: &Catalog) -> Result<()> {
    let namesake = current.database(database).and_then(|own| at_start.database_named(&own.name));
    let Some(Database { name, .. }) = namesake.map(Arc::as_ref).filter(|it| it.oid != database)
    else {
        return Ok(());
    };
    let message = format!("database \"{name}\" was replaced after this position");
    Err(SqlError::new(SqlState::SNAPSHOT_TOO_OLD, message)
        .with_hint("Discard your copy, and start again with initial => true."))
}
