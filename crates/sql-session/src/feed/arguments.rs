//! Checks the arguments of `quorate.feed`, and finds its tables.

use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_sql_catalog::Viewer;
use quorate_sql_parser::{Expr, Sourced, parse_expression, with_standard_strings};
use quorate_sql_schema::{Catalog, Database, Relation};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, StringSyntax, Type, Value};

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

#[derive(Clone)]
pub(super) enum Tables {
    /// All lasting tables of this database, also future ones.
    All(Oid),
    Named(Vec<Oid>),
}

impl Tables {
    /// A name means the table that had it at the feed's start, or else the table that has it now.
    /// Otherwise a resumed feed would overlook that its table was dropped and created again.
    pub(super) fn resolve(
        names: Option<&str>,
        viewer: Viewer<'_>,
        at_start: &Catalog,
        current: &Catalog,
    ) -> Result<Self> {
        let Some(names) = names else { return Ok(Self::All(viewer.path.database)) };
        let mut is_quoted = false;
        let names = names.split(|character| {
            is_quoted ^= character == '"';
            character == ',' && !is_quoted
        });
        let tables = names.map(|name| {
            let find = |catalog| find_table(name.trim(), &Viewer { catalog, ..viewer });
            find(at_start).or_else(|_| find(current))
        });
        tables.collect::<Result<_>>().map(Self::Named)
    }

    pub(super) fn select(&self, catalog: &Catalog) -> Vec<Oid> {
        match self {
            Self::Named(tables) => tables.clone(),
            Self::All(database) => {
                let tables =
                    catalog.relations(*database).filter(|relation| has_feed(relation, catalog));
                tables.map(Relation::oid).collect()
            }
        }
    }
}

fn has_feed(relation: &Relation, catalog: &Catalog) -> bool {
    matches!(relation, Relation::Table(table) 
        if !catalog.is_temporary(table.schema) && !catalog.is_hidden(table.schema))
}

fn find_table(name: &str, viewer: &Viewer<'_>) -> Result<Oid> {
    let oid = name.parse().or_else(|_| viewer.object_oid(Type::REGCLASS, name))?;
    match viewer.objects().relation(oid) {
        Some(relation) if has_feed(relation, viewer.catalog) => Ok(oid),
        Some(relation) => {
            let message = format!("\"{}\" has no feed", relation.name());
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_detail("Only permanent tables and materialized views have feeds."))
        }
        None => {
            let message = format!("relation with OID {oid} does not exist");
            Err(SqlError::new(SqlState::UNDEFINED_TABLE, message))
        }
    }
}
