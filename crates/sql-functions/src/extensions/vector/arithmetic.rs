//! Casts of vectors, their arithmetic, and their sums and averages.

use quorate_sql_types::vector::{Precision, expect_dimensions, invalid};
use quorate_sql_types::{FormatSettings, Result, SqlError, SqlState, Type, Typmod, Value};
use quorate_sql_types::{text, work};

use super::{components, operands, precision};

/// Converts between the two types, or between one of them and an array of numbers.
pub(crate) fn cast(value: &Value, target: Type) -> Result<Value> {
    let Some(precision) = Precision::of(target) else {
        return Ok(Value::array(
            components(value)?.iter().map(|number| (*number).into()).collect(),
        ));
    };
    let Value::Array(array) = value else {
        return precision.vector(components(value)?.into_owned());
    };
    if array.dimensions().len() > 1 {
        return Err(invalid("array must be 1-D"));
    }
    precision.vector(work::stepping(array.elements()).map(component).collect::<Result<_>>()?)
}

fn component(element: &Value) -> Result<f32> {
    match element {
        Value::Int(number) => Ok(*number as f32),
        Value::Float4(number) => Ok(*number),
        Value::Float8(number) => Ok(*number as f32),
        Value::Numeric(number) => {
            let (digits, settings) = (number.to_string(), FormatSettings::default());
            component(&text::input(&digits, Type::FLOAT4, Typmod::NONE, &settings)?)
        }
        _ => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
    }
}

fn out_of_range(problem: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {problem}"))
}

/// Applies an operation to each pair of components.
pub(super) fn combine(
    left: &Value,
    right: &Value,
    operation: fn(f32, f32) -> f32,
) -> Result<Value> {
    let (precision, [left, right]) = (precision(left), operands(left, right)?);
    let results = left.iter().zip(&*right).map(|(a, b)| precision.round(operation(*a, *b)));
    let results = Vec::from_iter(results);
    if results.iter().any(|result| result.is_infinite()) {
        return Err(out_of_range("overflow"));
    }
    precision.vector(results)
}

pub(super) fn add(left: &Value, right: &Value) -> Result<Value> {
    combine(left, right, |a, b| a + b)
}

pub(super) fn multiply(left: &Value, right: &Value) -> Result<Value> {
    let product = combine(left, right, |a, b| a * b)?;
    let [left, right] = operands(left, right)?;
    let has_zero_factor = left.iter().zip(&*right).map(|(a, b)| *a == 0.0 || *b == 0.0);
    if components(&product)?.iter().map(|result| *result == 0.0).ne(has_zero_factor) {
        return Err(out_of_range("underflow"));
    }
    Ok(product)
}

/// The state of `sum` or `avg`.
#[derive(Clone, Debug)]
pub(crate) enum Total {
    /// It rounds and overflows as `+` does. NULL before the first row.
    Sum(Value),
    /// The sum of each component, in double precision.
    Average(Vec<f64>),
}

impl Total {
    pub(crate) fn add(&mut self, vector: &Value) -> Result<()> {
        work::spend(vector.steps());
        match self {
            Self::Sum(sum @ Value::Null) => *sum = vector.clone(),
            Self::Sum(sum) => *sum = add(sum, vector)?,
            Self::Average(sums) => {
                let components = components(vector)?;
                if sums.is_empty() {
                    // Adding this zero changes no sign.
                    sums.resize(components.len(), -0.0);
                }
                expect_dimensions(sums.len(), components.len())?;
                sums.iter_mut().zip(&*components).for_each(|(sum, next)| *sum += f64::from(*next));
            }
        }
        Ok(())
    }

    /// The result for this many rows, which are at least one.
    pub(crate) fn finish(&self, count: i64, precision: Precision) -> Result<Value> {
        match self {
            Self::Sum(sum) => Ok(sum.clone()),
            Self::Average(sums) => {
                precision.vector(sums.iter().map(|sum| (sum / count as f64) as f32).collect())
            }
        }
    }

    pub(crate) fn memory_size(&self) -> usize {
        match self {
            Self::Sum(sum) => sum.memory_size(),
            Self::Average(sums) => size_of::<Self>() + size_of_val(&sums[..]),
        }
    }
}
