//! Calls of users' routines, which the session runs.

use std::sync::Arc;

use quorate_sql_plan::RoutineCall;
use quorate_sql_plan::expr::{Evaluator, Expr, Op, Stop, Wanted};
use quorate_sql_types::{Result, SqlError, Value};

use crate::run::Run;
use crate::subquery::Remembered;
use crate::{Context, RowBuffer};

/// A call of a routine costs at least this many simple operations.
const CALL_STEPS: usize = 50;

/// Evaluates an expression outside any plan. Each variable is a position in `row`.
///
/// # Errors
/// Those of the expression, 42501, and 0A000 if it must wait for anything but a routine.
pub async fn evaluate(expr: &Expr, row: &[Value], context: &mut Context<'_>) -> Result<Value> {
    evaluate_with(expr, row, Rights::Unchecked, context).await
}

/// The state of the right EXECUTE on an expression's routines.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Rights {
    Checked,
    Unchecked,
}

pub(crate) async fn evaluate_with(
    expr: &Expr,
    row: &[Value],
    rights: Rights,
    context: &mut Context<'_>,
) -> Result<Value> {
    let mut journal = Vec::new();
    loop {
        let result = {
            let mut evaluator = Evaluator::new(row, &[], context.host);
            evaluator.journal = journal;
            let result = evaluator.value(expr);
            journal = evaluator.journal;
            result
        };
        let request = match result {
            Ok(value) => return Ok(value),
            Err(Stop::Error(error)) => return Err(error),
            Err(Stop::Request(request)) => *request,
        };
        let Wanted::Routine(call) = request.wanted else {
            return Err(SqlError::unsupported("a function with side effects in this place"));
        };
        if rights == Rights::Unchecked {
            context.host.check_execute(&[call.routine.oid])?;
        }
        journal.push(context.host.call_routine(&call, request.arguments, context.storage).await?);
    }
}

impl Run<'_> {
    pub(crate) async fn routine(
        &mut self,
        call: Arc<RoutineCall>,
        arguments: Vec<Value>,
    ) -> Result<Value> {
        let place = self.plan.fixed_calls.iter().position(|fixed| Arc::ptr_eq(fixed, &call));
        let Some(place) = place else {
            self.state.steps += CALL_STEPS;
            return self.host.call_routine(&call, arguments, self.storage).await;
        };
        let last = self.state.stores.fixed_calls.get(&place);
        if let Some(result) = last.and_then(|last| last.result_for(&arguments)) {
            return Ok(result);
        }
        let result = self.host.call_routine(&call, arguments.clone(), self.storage).await?;
        self.state
            .stores
            .make()
            .fixed_calls
            .insert(place, Remembered::new(arguments, &result, self.host)?);
        Ok(result)
    }

    /// Runs a set-returning routine to its end. Any other expression gives a set of one.
    pub(crate) async fn routine_rows(&mut self, expr: &Expr) -> Result<RowBuffer> {
        let mut rows = RowBuffer::default();
        match &expr.op {
            Op::Routine(call) if expr.returns_set() => {
                let arguments = self.values(&expr.args).await?;
                self.state.steps += CALL_STEPS;
                if !call.is_skipped_for(&arguments) {
                    rows = self.host.routine_rows(call, arguments, self.storage).await?;
                }
            }
            _ => rows.add(vec![self.value(expr).await?], self)?,
        }
        Ok(rows)
    }
}
