//! Enforces the constraints of the domains in a value.
//!
//! The binder compiles them into each plan, so they come from the catalog under which the statement
//! has locked its tables.

use std::sync::Arc;

use quorate_sql_functions::{CastContext, FunctionContext, Volatility};
use quorate_sql_types::{Array, Record, Result, SqlError, Type, Typmod, Value, changed_type, work};

use super::{Evaluator, Expr};

/// The steps that a value must pass, in order. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Guards {
    steps: Arc<[Guard]>,
    volatility: Volatility,
}

/// One step.
#[derive(Clone, Debug, PartialEq)]
pub enum Guard {
    /// Enforces a length or a precision.
    Fit(Typmod, CastContext),
    /// Fails with this error for NULL.
    NotNull(SqlError),
    /// Fails with the error if the condition is false. Its only variable is the value.
    Check(Expr, SqlError),
    /// Applies to each element of an array.
    Elements(Guards),
    /// The type and the steps for each field. A parameter may have been read under an earlier
    /// definition of its row type, so the types must agree.
    Fields(Vec<(Type, Guards)>),
}

impl PartialEq for Guards {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.steps, &other.steps) || self.steps == other.steps
    }
}

impl From<Vec<Guard>> for Guards {
    fn from(steps: Vec<Guard>) -> Self {
        let mut volatility = Volatility::Immutable;
        let mut raise = |other| volatility = volatility.max(other);
        for step in &steps {
            match step {
                Guard::Fit(..) | Guard::NotNull(_) => {}
                Guard::Check(condition, _) => {
                    condition.walk(&mut |part| raise(part.op.volatility()));
                }
                Guard::Elements(inner) => raise(inner.volatility),
                Guard::Fields(fields) => fields.iter().for_each(|(_, own)| raise(own.volatility)),
            }
        }
        Self { steps: steps.into(), volatility }
    }
}

impl Guards {
    /// Empty if every value passes unchanged.
    pub fn steps(&self) -> &[Guard] {
        &self.steps
    }

    /// That of its most volatile check.
    pub fn volatility(&self) -> Volatility {
        self.volatility
    }

    /// Returns the value, cut or rounded to its limits.
    ///
    /// # Errors
    /// 23502 or 23514 for a violated constraint, and those of its condition.
    pub fn apply(&self, value: Value, context: &mut dyn FunctionContext) -> Result<Value> {
        work::spend(1);
        self.steps.iter().try_fold(value, |value, step| step.apply(value, context))
    }
}

impl Guard {
    fn apply(&self, value: Value, context: &mut dyn FunctionContext) -> Result<Value> {
        match (self, &value) {
            (Self::Fit(typmod, cast), _) => typmod.apply(value, *cast),
            (Self::NotNull(violation), Value::Null) => Err(violation.clone()),
            (Self::Check(condition, violation), _) => {
                let mut evaluator = Evaluator::new(std::slice::from_ref(&value), &[], context);
                match evaluator.immediate(condition)? {
                    Value::Bool(false) => Err(violation.clone()),
                    _ => Ok(value),
                }
            }
            (Self::Elements(guards), Value::Array(array)) if !array.elements().is_empty() => {
                let elements =
                    array.elements().iter().map(|own| guards.apply(own.clone(), context));
                let elements = elements.collect::<Result<_>>()?;
                Ok(Array::new(array.dimensions().to_vec(), elements)?.into())
            }
            (Self::Fields(fields), Value::Record(record)) => {
                if !fields.iter().map(|(ty, _)| ty).eq(record.types.iter()) {
                    return Err(changed_type(record.ty));
                }
                let mut record = Record::clone(record);
                for ((_, guards), field) in fields.iter().zip(&mut record.values) {
                    *field = guards.apply(std::mem::take(field), context)?;
                }
                Ok(record.into())
            }
            _ => Ok(value),
        }
    }
}
