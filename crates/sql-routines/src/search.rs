//! `ts_stat` and `ts_rewrite`, the built-in functions that run a query.

use std::collections::BTreeMap;

use quorate_sql_bind::{VariableConflict, Variables};
use quorate_sql_parser::{Statement, parse, with_standard_strings};
use quorate_sql_plan::Variable;
use quorate_sql_resources::Reservation;
use quorate_sql_search::{Rewriter, vectors};
use quorate_sql_types::search::{Weight, WeightSet};
use quorate_sql_types::{Result, SqlError, SqlState, Type, Value, work};

use crate::{Results, Runtime};

const BATCH_ROWS: u64 = 100;

/// The rows of `ts_stat`, as an array.
pub async fn count_lexemes(arguments: &[Value], runtime: &mut dyn Runtime) -> Result<Value> {
    let (mut counts, mut memory) = (BTreeMap::new(), Reservation::default());
    let (text, letters) = match arguments {
        [Value::Text(text)] => (text, ""),
        [Value::Text(text), Value::Text(letters)] => (text, &**letters),
        _ => return Ok(Value::Null),
    };
    let mut weights = WeightSet::default();
    work::stepping(letters.chars())
        .filter_map(Weight::from_letter)
        .for_each(|weight| weights.insert(weight));
    let mut results = start(text, runtime).await?;
    check_columns(&results, &[Type::TSVECTOR], "ts_stat query must return one tsvector column")?;
    while let Some(row) = runtime.next_row(&mut results, BATCH_ROWS).await? {
        if let [Value::TsVector(vector)] = &row[..] {
            memory.grow(vectors::count(vector, weights, &mut counts), runtime.host().share())?;
        }
    }
    let rows = work::stepping(counts).rev().map(|(word, count)| {
        let values = vec![word.into(), count.documents.into(), count.occurrences.into()];
        Value::record([Type::TEXT, Type::INT4, Type::INT4], values)
    });
    Ok(Value::array(rows.collect()))
}

/// `ts_rewrite` with the rules that a query returns.
pub async fn rewrite_search(arguments: &[Value], runtime: &mut dyn Runtime) -> Result<Value> {
    let [Value::TsQuery(query), Value::Text(text)] = arguments else { return Ok(Value::Null) };
    let mut rewriter = Rewriter::new(query);
    if query.root().is_some() {
        let mut results = start(text, runtime).await?;
        check_columns(
            &results,
            &[Type::TSQUERY; 2],
            "ts_rewrite query must return two tsquery columns",
        )?;
        while let Some(row) = runtime.next_row(&mut results, BATCH_ROWS).await? {
            if let [Value::TsQuery(target), Value::TsQuery(substitute)] = &row[..] {
                rewriter = rewriter.apply(target, substitute)?;
            }
        }
    }
    rewriter.query().map(Value::from)
}

async fn start(text: &str, runtime: &mut dyn Runtime) -> Result<Results> {
    // A position would point into the calling statement.
    let inside = |mut error: SqlError| {
        error.position = None;
        error.within(format_args!("SQL statement \"{text}\""))
    };
    let text = &with_standard_strings(text, runtime.scope().string_syntax()).map_err(inside)?;
    let statement = match <[_; 1]>::try_from(parse(text).map_err(inside)?) {
        Ok([only]) if matches!(only.statement, Statement::Query(_)) => {
            runtime.prepare(text, only.statement)
        }
        _ => {
            return Err(SqlError::new(
                SqlState::INVALID_CURSOR_DEFINITION,
                "the argument must be a single query",
            ));
        }
    };
    runtime.run(&statement, &NoVariables, BATCH_ROWS).await.map_err(inside)
}

fn check_columns(results: &Results, types: &[Type], message: &str) -> Result<()> {
    let found = results.columns().unwrap_or_default().iter().map(|column| column.ty.base());
    if found.eq(types.iter().copied()) { Ok(()) } else { Err(SqlError::invalid_parameter(message)) }
}

struct NoVariables;

impl Variables for NoVariables {
    fn named(&self, _: &[&str]) -> Result<Option<Variable>> {
        Ok(None)
    }

    fn numbered(&self, _: usize) -> Option<Variable> {
        None
    }

    fn conflict(&self) -> VariableConflict {
        VariableConflict::Error
    }

    fn still_has(&self, _: &Variable) -> bool {
        false
    }

    fn value(&self, _: &Variable) -> Result<Value> {
        Err(SqlError::internal("the query has no variables"))
    }
}
