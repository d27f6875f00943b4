//! Routines in PL/pgSQL.

use std::sync::Arc;

use quorate_sql_bind::Scope;
use quorate_sql_exec::{Firing, RowBuffer};
use quorate_sql_plan::RoutineCall;
use quorate_sql_schema::{Routine, Row};
use quorate_sql_types::{Result, SqlError, Value};

use crate::Runtime;

fn refused<T>() -> Result<T> {
    Err(SqlError::unsupported("PL/pgSQL"))
}

pub(crate) async fn call(
    _: &Arc<RoutineCall>,
    _: Vec<Value>,
    _: &mut dyn Runtime,
) -> Result<Value> {
    refused()
}

pub(crate) async fn rows(
    _: &Arc<RoutineCall>,
    _: Vec<Value>,
    _: &mut dyn Runtime,
) -> Result<RowBuffer> {
    refused()
}

pub(crate) async fn fire(
    _: &Arc<Routine>,
    _: Firing<'_>,
    _: &mut dyn Runtime,
) -> Result<Option<Row>> {
    refused()
}

pub(crate) async fn run_block(_: &str, _: &mut dyn Runtime) -> Result<()> {
    refused()
}

pub(crate) fn validate(_: &Arc<Routine>, _: &Scope<'_>) -> Result<()> {
    refused()
}
