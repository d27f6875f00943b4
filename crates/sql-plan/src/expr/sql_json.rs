//! Evaluates the operations of SQL/JSON, which can recover from the errors of their guards. The
//! error of a routine never gets here, so nothing recovers from it.

use quorate_sql_functions::{JsonQuery, Occasion, Outcome, SqlJson, blames_value};
use quorate_sql_types::{Result, Value};

use super::{Evaluator, Expr, Guards, Stop};

impl Evaluator<'_> {
    #[inline(never)]
    pub(super) fn json(
        &mut self,
        json: &SqlJson,
        guards: &Guards,
        args: &[Expr],
    ) -> Result<Value, Stop> {
        if let SqlJson::Query(query) = json {
            return self.json_query(query, guards, args);
        }
        let arguments = self.values(args)?;
        let value = json.apply(&arguments, self.context);
        let SqlJson::Fits(_) = json else { return Ok(value?) };
        if matches!(value, Ok(Value::Null)) {
            return Ok(Value::Null);
        }
        match self.checked(guards, value)? {
            Err(error) if !blames_value(&error) => Err(error.into()),
            checked => Ok(checked.is_ok().into()),
        }
    }

    /// Separates a request, which must reach the caller, from the outcome of the guards.
    fn checked(&mut self, guards: &Guards, value: Result<Value>) -> Result<Result<Value>, Stop> {
        match value.map_err(Stop::Error).and_then(|value| self.guarded(guards, value)) {
            Err(Stop::Error(error)) => Ok(Err(error)),
            other => other.map(Ok),
        }
    }

    /// Computes the value of ON EMPTY or ON ERROR only if that applies.
    fn json_query(
        &mut self,
        query: &JsonQuery,
        guards: &Guards,
        args: &[Expr],
    ) -> Result<Value, Stop> {
        let [inputs @ .., on_empty, on_error] = args else {
            unreachable!("a query has both values")
        };
        let inputs = self.values(inputs)?;
        // The columns of a path that has no part in a row are NULL, as after an outer join.
        if query.column.is_some() && inputs[0].is_null() {
            return Ok(Value::Null);
        }
        let occasion = match query.run(&inputs, self.context)? {
            Outcome::Missing(occasion) => occasion,
            Outcome::Found(value) => match self.checked(guards, Ok(value))? {
                Ok(value) => return Ok(value),
                Err(error) => query.recover(error)?,
            },
        };
        let value = self.value(if occasion == Occasion::Empty { on_empty } else { on_error })?;
        let value = query.fall_back(occasion, value, self.context);
        let checked = self.checked(guards, value)?;
        Ok(checked.map_err(|error| query.misfit(occasion, error))?)
    }
}
