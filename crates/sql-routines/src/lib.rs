#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod cache;
mod detached;
mod plpgsql;
mod runtime;
mod search;
mod sql;

use std::sync::Arc;

use quorate_sql_bind::Scope;
use quorate_sql_exec::{Firing, RowBuffer};
use quorate_sql_plan::RoutineCall;
use quorate_sql_schema::{Routine, RoutineBody, Row};
use quorate_sql_types::{Notice, Result, Value};

pub use cache::Programs;
pub use detached::Detached;
pub use plpgsql::{ExtraCheck, locate_in_statement};
pub use runtime::{Ending, PreparedStatement, Results, Runtime, Subtransaction};
pub use search::{count_lexemes, rewrite_search};

/// Runs a procedure, or a function that returns one value. The caller has handled STRICT.
///
/// # Errors
/// Those of the body. 40001 if the caller would read the fields of the result at former positions.
pub async fn call(
    call: &Arc<RoutineCall>,
    arguments: Vec<Value>,
    runtime: &mut dyn Runtime,
) -> Result<Value> {
    let arguments = with_present_columns(call, arguments, runtime)?;
    let value = match call.routine.body {
        RoutineBody::PlPgSql(_) => plpgsql::call(call, arguments, runtime).await?,
        _ => sql::call(call, arguments, runtime).await?,
    };
    call.result_rows.check(runtime.catalog()).map(|()| value)
}

/// Like [`call`], for a set. Each row has one value, which may be a record.
pub async fn rows(
    call: &Arc<RoutineCall>,
    arguments: Vec<Value>,
    runtime: &mut dyn Runtime,
) -> Result<RowBuffer> {
    let arguments = with_present_columns(call, arguments, runtime)?;
    let rows = match call.routine.body {
        RoutineBody::PlPgSql(_) => plpgsql::rows(call, arguments, runtime).await?,
        _ => sql::rows(call, arguments, runtime).await?,
    };
    call.result_rows.check(runtime.catalog()).map(|()| rows)
}

/// An earlier call can have moved the session beyond the catalog of the caller's plan.
#[inline]
fn with_present_columns(
    call: &RoutineCall,
    arguments: Vec<Value>,
    runtime: &dyn Runtime,
) -> Result<Vec<Value>> {
    if call.argument_rows.is_empty() {
        return Ok(arguments);
    }
    let scope = runtime.scope();
    call.argument_rows.convert(arguments, scope.catalog, scope.format)
}

/// Runs a trigger's function, which is always in PL/pgSQL. Returns its row, or `None` for NULL.
pub async fn fire(
    routine: &Arc<Routine>,
    firing: Firing<'_>,
    runtime: &mut dyn Runtime,
) -> Result<Option<Row>> {
    plpgsql::fire(routine, firing, runtime).await
}

/// Runs the text of DO.
pub async fn run_block(text: &str, runtime: &mut dyn Runtime) -> Result<()> {
    plpgsql::run_block(text, runtime).await
}

/// Checks a body that is a string, for CREATE. The catalog has the routine, which may call itself.
/// Returns the warnings.
pub fn validate(
    routine: &Arc<Routine>,
    scope: &Scope<'_>,
    shadowing: ExtraCheck,
) -> Result<Vec<Notice>> {
    match routine.body {
        RoutineBody::PlPgSql(_) => plpgsql::validate(routine, scope, shadowing),
        RoutineBody::Sql(_) => sql::validate(routine, scope).map(|()| Vec::new()),
        RoutineBody::Return(_) | RoutineBody::Atomic(_) | RoutineBody::Aggregate(_) => {
            Ok(Vec::new())
        }
    }
}
