//! Computes and converts values, which may have to wait for a routine or a query.

use quorate_sql_plan::expr::{Evaluator, Request, Stop, Wanted};
use quorate_sql_types::{Result, SqlError, Typmod, Value, text};

use super::rows::outdated_catalog;
use super::{ACTION_STEPS, EXPRESSION_STEPS_MAX, Machine, Typed};
use crate::plpgsql::bindings::{Bound, Conversion};
use crate::plpgsql::error;
use crate::plpgsql::program::{Expression, Purpose, QuoteKind, SlotType};

impl Machine<'_> {
    pub(super) async fn evaluate(&mut self, expression: &Expression) -> Result<Typed> {
        if let Some(bound) = self.bound(expression)? {
            return self.compute(&bound, &[]).await;
        }
        let value = Box::pin(self.query_row(expression, 0)).await?.remove(0);
        match expression.purpose {
            Purpose::As(ty) => Ok(Typed::new(self.convert(value, ty.into()).await?, ty)),
            _ => Ok(value),
        }
    }

    pub(super) async fn holds(&mut self, condition: &Expression) -> Result<bool> {
        Ok(matches!(self.evaluate(condition).await?.value, Value::Bool(true)))
    }

    /// The text form of a value of any type.
    pub(super) async fn text(&mut self, expression: &Expression) -> Result<Option<String>> {
        let Typed { value, ty, .. } = self.evaluate(expression).await?;
        (!value.is_null()).then(|| text::to_string(&value, ty, self.runtime.host())).transpose()
    }

    pub(super) async fn integer(&mut self, expression: &Expression, if_null: &str) -> Result<i64> {
        let number = self.evaluate(expression).await?.value.as_int();
        number.ok_or_else(|| error!(NULL_VALUE_NOT_ALLOWED, "{if_null}"))
    }

    /// The evaluator stops at each call of a routine, and starts again with the result in its journal.
    pub(super) async fn compute(&mut self, bound: &Bound, parameters: &[Value]) -> Result<Typed> {
        let typed = |value| Typed { value, ty: bound.value.ty, typmod: bound.value.typmod };
        self.steps += bound.steps;
        if let Some(value) = bound.on_numbers(self.frame.values(), &mut self.subscripts) {
            return Ok(typed(value));
        }
        let mut journal = Vec::new();
        loop {
            let outcome = {
                let host = self.runtime.host();
                let mut evaluator = Evaluator::new(self.frame.values(), parameters, host);
                evaluator.journal = journal;
                let outcome = bound.evaluate(&mut evaluator, &mut self.subscripts);
                self.steps += evaluator.steps().min(EXPRESSION_STEPS_MAX);
                journal = evaluator.journal;
                outcome
            };
            let request = match outcome {
                Ok(value) => return Ok(typed(value)),
                Err(Stop::Error(error)) => return Err(error),
                Err(Stop::Request(request)) => *request,
            };
            let Request { wanted: Wanted::Routine(call), arguments } = request else {
                return Err(SqlError::internal("a simple expression needs a query"));
            };
            self.steps += ACTION_STEPS;
            // A recursion can build large values before any of its calls returns.
            let held: usize = journal.iter().map(Value::memory_size).sum();
            self.memory.resize(self.frame.bytes() + held, self.runtime.host().share())?;
            let result = self.runtime.call(&call, arguments).await?;
            if bound.is_plain_call {
                return Ok(typed(result));
            }
            bound.consulted_rows.check(self.runtime.catalog())?;
            journal.push(result);
        }
    }

    pub(super) async fn convert(&mut self, given: Typed, wanted: SlotType) -> Result<Value> {
        let SlotType { ty, typmod, .. } = wanted;
        let fits = given.ty == ty && (typmod == Typmod::NONE || typmod == given.typmod);
        if fits || given.value.is_null() && !ty.is_domain() {
            return Ok(given.value);
        }
        let bound = self.conversion(Conversion { from: given.ty, to: ty, typmod })?;
        Ok(self.compute(&bound, &[given.value]).await?.value)
    }

    /// Runs an expression as a query. Returns its value, and then that many subscripts.
    pub(super) async fn query_row(
        &mut self,
        expression: &Expression,
        subscripts: usize,
    ) -> Result<Vec<Typed>> {
        self.steps += ACTION_STEPS;
        let (quote, ready) = (&expression.sql.quote, self.prepare_static(&expression.sql)?);
        let in_query = |error: SqlError| error.within(format_args!("query: {}", quote.text));
        let mut results = self.start(&ready, 2).await?;
        let shape = self.shape_of_columns(results.columns().unwrap_or_default());
        let count = shape.fields.len().saturating_sub(subscripts);
        if count != 1 {
            return Err(if quote.kind == QuoteKind::Assignment {
                quote.blame(error!(SYNTAX_ERROR, "assignment source returned {count} columns"))
            } else {
                in_query(error!(SYNTAX_ERROR, "query returned {count} columns"))
            });
        }
        let row = self.next_row(&mut results, Some(quote), 2).await?;
        if row.is_some() && self.next_row(&mut results, Some(quote), 1).await?.is_some() {
            return Err(in_query(error!(
                CARDINALITY_VIOLATION,
                "query returned more than one row"
            )));
        }
        let mut row = row.unwrap_or_else(|| shape.nulls());
        if let Some(planned) = outdated_catalog(&results, self.runtime) {
            row = self.adopt_row(row, &planned)?;
        }
        let values = row.into_iter().zip(&shape.fields);
        Ok(values.map(|(value, field)| Typed::new(value, *field)).collect())
    }
}
