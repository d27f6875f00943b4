//! Arithmetic of intervals.

use quorate_sql_types::datetime::{DAY, overflow};
use quorate_sql_types::{Interval, Result, SqlError, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};

const DAY_MICROS: i128 = DAY as i128;

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("-(interval)", |c| Ok(negate(c.interval(0)?)?.into())).cheap(),
    scalar("+(interval, interval)", |c| Ok(add(c.interval(0)?, c.interval(1)?, 1)?.into())).cheap(),
    scalar("-(interval, interval)", |c| Ok(add(c.interval(0)?, c.interval(1)?, -1)?.into()))
        .cheap(),
    scalar("*(interval, ..)", |c| multiply(c.interval(0)?, c.float(1)?).map(Value::from)).cheap(),
    scalar("*(float8, interval)", |c| multiply(c.interval(1)?, c.float(0)?).map(Value::from))
        .cheap(),
    scalar("/(interval, ..)", |c| Ok(divide(c.interval(0)?, c.float(1)?)?.into())).cheap(),
    scalar("isfinite(interval, ..)", |c| Ok(c.interval(0)?.is_finite().into())),
    scalar("justify_hours(interval, ..)", |c| justify(c, carry_hours)),
    scalar("justify_days(interval, ..)", |c| justify(c, carry_days)),
    scalar("justify_interval(interval, ..)", |c| {
        justify(c, |[months, days, micros]| {
            carry_days(carry_hours([0, months * 30 + days, micros]))
        })
    }),
];

fn carry_hours([months, days, micros]: [i128; 3]) -> [i128; 3] {
    let total = days * DAY_MICROS + micros;
    [months, total / DAY_MICROS, total % DAY_MICROS]
}

fn carry_days([months, days, micros]: [i128; 3]) -> [i128; 3] {
    let total = months * 30 + days;
    [total / 30, total % 30, micros]
}

fn justify(call: &Call<'_>, carry: fn([i128; 3]) -> [i128; 3]) -> Result<Value> {
    let span = call.interval(0)?;
    Ok(if span.is_finite() { Interval::new(carry(span.parts()))? } else { span }.into())
}

/// The infinity as a float, or zero. Floats then tell what arithmetic makes of infinities.
fn infinite_part(span: Interval) -> f64 {
    if span.is_finite() { 0.0 } else { f64::INFINITY * f64::from(span.days) }
}

pub(super) fn infinity(sign: f64) -> Result<Interval> {
    match sign {
        ..0.0 => Ok(Interval::NEG_INFINITY),
        0.0.. => Ok(Interval::INFINITY),
        _ => Err(overflow("interval")),
    }
}

pub(super) fn negate(span: Interval) -> Result<Interval> {
    add(Interval::default(), span, -1)
}

/// `a + sign × b`
pub(crate) fn add(a: Interval, b: Interval, sign: i8) -> Result<Interval> {
    if !a.is_finite() || !b.is_finite() {
        return infinity(infinite_part(a) + f64::from(sign) * infinite_part(b));
    }
    Interval::new(std::array::from_fn(|part| a.parts()[part] + i128::from(sign) * b.parts()[part]))
}

pub(crate) fn multiply(span: Interval, factor: f64) -> Result<Interval> {
    if factor.is_infinite() {
        return infinity(span.span() as f64 * factor);
    }
    scale(span, &|amount| amount * factor)
}

pub(crate) fn divide(span: Interval, divisor: f64) -> Result<Interval> {
    if divisor == 0.0 {
        Err(SqlError::division_by_zero())
    } else {
        scale(span, &|amount| amount / divisor)
    }
}

/// Fractions of months flow into days, and fractions of days into time. The order of the
/// operations on floats shows in the last digit.
fn scale(span: Interval, apply: &dyn Fn(f64) -> f64) -> Result<Interval> {
    if !span.is_finite() {
        return infinity(apply(infinite_part(span)));
    }
    let [months, days, micros] = span.parts().map(|part| apply(part as f64));
    if !(months + days + micros).is_finite() {
        return Err(overflow("interval"));
    }
    let tidy = |amount: f64| (amount * 1e6).round_ties_even() / 1e6;
    let more_days = tidy(months.fract() * 30.0);
    let seconds = tidy((days.fract() + more_days - more_days.trunc()) * 86_400.0);
    let days = days.trunc() + more_days.trunc() + (seconds / 86_400.0).trunc();
    let micros = (micros + seconds % 86_400.0 * 1e6).round_ties_even();
    Interval::new([months, days, micros].map(|part| part as i128))
}
