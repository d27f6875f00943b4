//! Routines in LANGUAGE sql.
//!
//! Each statement is planned when its turn comes, so it sees the DDL of earlier ones. The binder
//! gives the last statement one column, which has the type of the result.

use std::sync::Arc;

use quorate_sql_bind::{
    Arguments, Parameters, Scope, check_final_statement, check_query, parse_body, plan_call,
};
use quorate_sql_exec::RowBuffer;
use quorate_sql_parser::utility::Utility;
use quorate_sql_parser::{Sourced, Statement};
use quorate_sql_plan::{Plan, RoutineCall};
use quorate_sql_schema::{Routine, RoutineBody, Row};
use quorate_sql_types::{Result, SqlError, SqlState, StringSyntax, Type, Value};

use crate::{PreparedStatement, Results, Runtime, cache};

const ALL_ROWS: u64 = u64::MAX;

/// A body for the types of one call.
struct Program {
    call: Arc<RoutineCall>,
    syntax: StringSyntax,
    statements: Vec<PreparedStatement>,
}

pub(crate) async fn call(
    call: &Arc<RoutineCall>,
    arguments: Vec<Value>,
    runtime: &mut dyn Runtime,
) -> Result<Value> {
    let program = Program::of(call, runtime)?;
    let Some(mut results) = program.start(arguments, 1, runtime).await? else {
        return Ok(Value::Null);
    };
    let row = runtime.next_row(&mut results, 1).await.map_err(|error| program.at_end(error))?;
    row.map_or(Ok(Value::Null), |row| result_in(row, call))
}

pub(crate) async fn rows(
    call: &Arc<RoutineCall>,
    arguments: Vec<Value>,
    runtime: &mut dyn Runtime,
) -> Result<RowBuffer> {
    let (program, mut rows) = (Program::of(call, runtime)?, RowBuffer::default());
    if let Some(mut results) = program.start(arguments, ALL_ROWS, runtime).await? {
        let at_end = |error| program.at_end(error);
        while let Some(row) = runtime.next_row(&mut results, ALL_ROWS).await.map_err(at_end)? {
            rows.push(vec![result_in(row, call)?], runtime.host())?;
        }
    }
    Ok(rows)
}

pub(crate) fn validate(routine: &Arc<Routine>, scope: &Scope<'_>) -> Result<()> {
    let check = || {
        let statements = parse_body(routine, scope.string_syntax())?;
        // Only a call decides what the names of a polymorphic body mean.
        if routine.inputs().any(|input| input.ty.is_polymorphic()) {
            return Ok(());
        }
        let call = Arc::new(RoutineCall::declared(routine));
        let ending = check_final_statement(&statements, &call);
        // A wrong name is reported before a missing result. No statement counts as the last then.
        let count = statements.len() + usize::from(ending.is_err());
        let mut arguments = Arguments::new(&call, count);
        for statement in &statements {
            match &statement.tree {
                Statement::Query(query) => check_query(query, scope, &arguments)?,
                Statement::Utility(Utility::Call(called)) => {
                    check_no_outputs(&plan_call(
                        called,
                        scope,
                        Parameters::Variables(&arguments),
                    )?)?;
                }
                _ => {}
            }
            arguments.statement += 1;
        }
        ending
    };
    check().map_err(|error| located(error, routine, ""))
}

impl Program {
    fn of(call: &Arc<RoutineCall>, runtime: &mut dyn Runtime) -> Result<Arc<Self>> {
        let routine = &call.routine;
        let syntax = runtime.scope().string_syntax();
        let suits = |known: &Self| {
            known.syntax == syntax && (Arc::ptr_eq(&known.call, call) || known.call == *call)
        };
        if let Some(program) = runtime.programs().find(routine.oid, suits) {
            return Ok(program);
        }
        let body = runnable_body(call, syntax)
            .map_err(|error| located(error, routine, " during startup"))?;
        let text_bytes = body.iter().map(|statement| statement.text.len()).sum();
        let statements =
            body.into_iter().map(|Sourced { tree, text }| runtime.prepare(&text, tree)).collect();
        let program = Arc::new(Self { call: Arc::clone(call), syntax, statements });
        cache::keep(runtime, routine.oid, Arc::clone(&program), text_bytes);
        Ok(program)
    }

    /// Completes each statement, but only starts the last if that gives a result.
    async fn start(
        &self,
        values: Vec<Value>,
        rows_wanted: u64,
        runtime: &mut dyn Runtime,
    ) -> Result<Option<Results>> {
        let mut arguments = Arguments::new(&self.call, self.statements.len())
            .with_values(values, runtime.catalog());
        for (place, statement) in self.statements.iter().enumerate() {
            arguments.statement = place;
            let here = |error| self.at(place, error);
            if place + 1 == self.statements.len() && self.call.result != Type::VOID {
                return runtime
                    .run(statement, &arguments, rows_wanted)
                    .await
                    .map(Some)
                    .map_err(here);
            }
            let mut results = runtime.run(statement, &arguments, ALL_ROWS).await.map_err(here)?;
            results.plan.as_deref().map_or(Ok(()), check_no_outputs).map_err(here)?;
            while runtime.next_row(&mut results, ALL_ROWS).await.map_err(here)?.is_some() {}
        }
        Ok(None)
    }

    fn at(&self, place: usize, error: SqlError) -> SqlError {
        located(error, &self.call.routine, &format!(" statement {}", place + 1))
    }

    fn at_end(&self, error: SqlError) -> SqlError {
        self.at(self.statements.len() - 1, error)
    }
}

/// Names the routine in the context. A position refers to its body.
fn located(mut error: SqlError, routine: &Routine, moment: &str) -> SqlError {
    if error.position.is_some() && error.context.is_none() {
        match &routine.body {
            RoutineBody::Sql(text) => error.internal_query = Some(text.clone()),
            _ => (error.position, error.internal_query) = (None, None),
        }
    }
    error.within(format_args!("SQL function \"{}\"{moment}", routine.name))
}

fn runnable_body(call: &RoutineCall, syntax: StringSyntax) -> Result<Vec<Sourced<Statement>>> {
    let body = parse_body(&call.routine, syntax)?;
    for Sourced { tree, text } in &body {
        let message = match tree {
            Statement::Utility(Utility::Control(_)) => {
                let command = text.split_whitespace().next().unwrap_or_default().to_uppercase();
                format!("{command} is not allowed in an SQL function")
            }
            Statement::Utility(Utility::Copy(_)) => {
                "an SQL function has no client that COPY could read or write".into()
            }
            _ => continue,
        };
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    check_final_statement(&body, call).map(|()| body)
}

fn check_no_outputs(plan: &Plan) -> Result<()> {
    if plan.procedure.as_ref().is_none_or(|procedure| procedure.call.fields.is_empty()) {
        return Ok(());
    }
    let message = "an SQL function cannot call a procedure that has outputs";
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// The binder cannot know the fields of every record, so they are checked here.
fn result_in(mut row: Row, call: &RoutineCall) -> Result<Value> {
    let value = row.pop().unwrap_or(Value::Null);
    let (Value::Record(record), Type::RECORD, [_, ..]) = (&value, call.result, &call.fields[..])
    else {
        return Ok(value);
    };
    let (given, wanted) = (record.types.len(), call.fields.len());
    let mut pairs = record.types.iter().zip(&call.fields).zip(1..);
    let differs = |ty: Type, wanted: Type| ty != wanted && !(wanted == Type::RECORD && ty.is_row());
    let detail = match pairs.find(|((ty, field), _)| differs(**ty, field.ty)) {
        _ if given != wanted => {
            let noun = if given == 1 { "attribute" } else { "attributes" };
            format!("The function's row has {given} {noun} instead of {wanted}.")
        }
        Some(((ty, field), number)) => format!(
            "The function gives type {ty} in column {number}, which is declared as {}.",
            field.ty
        ),
        None => return Ok(value),
    };
    let message = "the function's rows do not have the columns that the query declares";
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail))
}
