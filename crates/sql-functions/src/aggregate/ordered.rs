//! The aggregates with WITHIN GROUP. Their rows arrive sorted.

use quorate_sql_types::{Result, SqlError, SqlState, Value};

use super::{Kind, inexact};
use crate::scalar::interval;

/// `fraction` is the direct argument of a percentile: a number, or an array of them.
pub(super) fn finish(kind: Kind, sorted: &[Value], fraction: &Value) -> Result<Value> {
    match fraction {
        _ if kind == Kind::Mode => Ok(sorted
            .chunk_by(Value::eq)
            .rev()
            .max_by_key(|run| run.len())
            .map(|run| run[0].clone())
            .into()),
        Value::Null => Ok(Value::Null),
        Value::Array(_) if sorted.is_empty() => Ok(Value::Null),
        Value::Array(all) => Ok(all.map(&|fraction| finish(kind, sorted, fraction))?.into()),
        _ => percentile(kind, sorted, inexact(fraction)?),
    }
}

fn percentile(kind: Kind, sorted: &[Value], fraction: f64) -> Result<Value> {
    if !(0.0..=1.0).contains(&fraction) {
        let message = format!("percentile value {fraction} is not between 0 and 1");
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
    }
    if kind == Kind::DiscretePercentile || sorted.is_empty() {
        let count = (fraction * sorted.len() as f64).ceil() as usize;
        return Ok(sorted.get(count.saturating_sub(1)).cloned().into());
    }
    let place = fraction * (sorted.len() - 1) as f64;
    Ok(match (&sorted[place as usize], &sorted[place.ceil() as usize], place.fract()) {
        (exact, _, 0.0) => exact.clone(),
        (Value::Interval(low), Value::Interval(high), share) => {
            interval::add(interval::multiply(interval::add(*high, *low, -1)?, share)?, *low, 1)?
                .into()
        }
        (low, high, share) => (inexact(low)? + share * (inexact(high)? - inexact(low)?)).into(),
    })
}
