//! Arithmetic of dates, times and timestamps, and changes of zone.

use quorate_sql_types::datetime::{Civil, DAY, SECOND, overflow};
use quorate_sql_types::{Date, Interval, Result, SqlError, SqlState, Time, TimeTz, TimeZone};
use quorate_sql_types::{Timestamp, Type, Value};

use super::interval;
use crate::call::Call;
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("+(datetime, _); +(int4|interval, datetime)", sum).cheap(),
    scalar("timestamp(date, time); timestamptz(date, timetz)", sum),
    scalar("date_add(_, _)", sum),
    scalar("date_add(_, _, text)", sum).reads_zone().role(Role::NamesZone),
    scalar("-(date, int4)", |c| plus(c.value(0)?, &Value::Int(-c.int(1)?), &TimeZone::UTC)).cheap(),
    scalar("-(datetime, interval)", minus_interval).cheap(),
    scalar("date_subtract(_, _)", minus_interval),
    scalar("date_subtract(_, _, text)", minus_interval).reads_zone().role(Role::NamesZone),
    scalar("-(date, date)", |c| match (c.date(0)?, c.date(1)?) {
        (a, b) if a.is_finite() && b.is_finite() => Ok((i64::from(a.0) - i64::from(b.0)).into()),
        _ => Err(impossible("cannot subtract infinite dates")),
    })
    .cheap(),
    scalar("-(time, time)", |c| {
        Ok(Interval { months: 0, days: 0, micros: c.time(0)?.0 - c.time(1)?.0 }.into())
    })
    .cheap(),
    scalar("-(timestamp, timestamp); -(timestamptz, timestamptz)", |c| {
        Ok(difference(c.timestamp(0)?, c.timestamp(1)?)?.into())
    })
    .cheap(),
    scalar("age(timestamp, ..)", age),
    scalar("age(timestamptz, ..)", age).reads_zone(),
    scalar("isfinite(date)", |c| Ok(c.date(0)?.is_finite().into())),
    scalar("isfinite(timestamp|timestamptz)", |c| Ok(c.timestamp(0)?.is_finite().into())),
    scalar("timezone(interval, _)", at_time_zone),
    scalar("timezone(_); timezone(text, timetz)", at_time_zone).reads_zone(),
    scalar("timezone(text, timestamp|timestamptz)", at_time_zone)
        .reads_zone()
        .role(Role::NamesZone),
    scalar("overlaps", overlaps),
    scalar("date_bin", bin),
    scalar("timestamptz(date, time)", |c| {
        let local = c.date(0)?.midnight()?.shift(c.time(1)?.0)?;
        Ok(Value::TimestampTz(c.context.settings().time_zone.to_utc(local)?))
    }),
];

fn sum(call: &mut Call<'_>) -> Result<Value> {
    plus(call.value(0)?, call.value(1)?, &zone(call, 2)?)
}

fn minus_interval(call: &mut Call<'_>) -> Result<Value> {
    let zone = zone(call, 2)?;
    plus(call.value(0)?, &interval::negate(call.interval(1)?)?.into(), &zone)
}

pub(super) fn impossible(message: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
}

/// The zone that an optional argument names, or else the session's. It is UTC if no argument has
/// the type `timestamptz`, so that one calculation serves both types of timestamps.
pub(crate) fn zone(call: &Call<'_>, place: usize) -> Result<TimeZone> {
    let session = &call.context.settings().time_zone;
    match call.optional_text(place) {
        Some(name) => session.lookup(name).map(TimeZone::into_region),
        None if call.function.types.contains(&Type::TIMESTAMPTZ) => Ok(session.clone()),
        None => Ok(TimeZone::UTC),
    }
}

fn plus(a: &Value, b: &Value, zone: &TimeZone) -> Result<Value> {
    let around_the_clock = |time: Time, span: &Interval| match span.is_finite() {
        true => Ok(Time((time.0 + span.micros % DAY).rem_euclid(DAY))),
        false => Err(impossible("cannot add infinite interval to time")),
    };
    let swapped = matches!(a, Value::Interval(_)) || matches!(b, Value::Date(_));
    Ok(match if swapped { (b, a) } else { (a, b) } {
        (Value::Date(date), Value::Int(_)) if !date.is_finite() => (*date).into(),
        (Value::Date(date), Value::Int(days)) => Date::new(i64::from(date.0) + days)?.into(),
        (Value::Date(date), Value::Time(time)) => Value::Timestamp(date.midnight()?.shift(time.0)?),
        (Value::Date(date), Value::TimeTz(TimeTz { time, offset })) => {
            Value::TimestampTz(date.midnight()?.shift(time.0 - i64::from(*offset) * SECOND)?)
        }
        (Value::Date(date), Value::Interval(span)) => {
            Value::Timestamp(add(date.midnight()?, *span, zone)?)
        }
        (Value::Timestamp(time), Value::Interval(span)) => {
            Value::Timestamp(add(*time, *span, zone)?)
        }
        (Value::TimestampTz(time), Value::Interval(span)) => {
            Value::TimestampTz(add(*time, *span, zone)?)
        }
        (Value::Time(time), Value::Interval(span)) => around_the_clock(*time, span)?.into(),
        (Value::TimeTz(time), Value::Interval(span)) => {
            TimeTz { time: around_the_clock(time.time, span)?, ..*time }.into()
        }
        _ => Value::Null,
    })
}

/// Adds the months and then the days on the local calendar, and last the elapsed time.
pub(crate) fn add(mut time: Timestamp, span: Interval, zone: &TimeZone) -> Result<Timestamp> {
    if !span.is_finite() {
        let end = if span.days < 0 { Timestamp::NEG_INFINITY } else { Timestamp::INFINITY };
        return if time.is_finite() || time == end { Ok(end) } else { Err(overflow("timestamp")) };
    }
    if span.months != 0 && time.is_finite() {
        let local = zone.to_local(time);
        let mut civil = Civil::from_days(local.days());
        civil.month += i64::from(span.months);
        civil.day = civil.day.min(civil.days_in_month());
        time = zone.instant_of(civil.days(), local.time().0)?;
    }
    if span.days != 0 && time.is_finite() {
        let local = zone.to_local(time);
        time = zone.instant_of(local.days() + i64::from(span.days), local.time().0)?;
    }
    time.shift(span.micros)
}

fn difference(a: Timestamp, b: Timestamp) -> Result<Interval> {
    if !a.is_finite() || !b.is_finite() {
        return interval::infinity(f64::from(a.cmp(&b) as i8) * f64::INFINITY);
    }
    let micros = a.0.checked_sub(b.0).ok_or_else(|| overflow("interval"))?;
    Ok(Interval { months: 0, days: (micros / DAY) as i32, micros: micros % DAY })
}

/// Subtracts field by field. Missing days are borrowed from the month of the earlier time.
fn age(call: &mut Call<'_>) -> Result<Value> {
    let (zone, settings) = (zone(call, 2)?, call.context.settings());
    let (a, b) = match call.arguments.len() {
        1 => (
            zone.instant_of(settings.time_zone.to_local(settings.transaction_time()?).days(), 0)?,
            call.timestamp(0)?,
        ),
        _ => (call.timestamp(0)?, call.timestamp(1)?),
    };
    if !a.is_finite() || !b.is_finite() {
        return Ok(difference(a, b)?.into());
    }
    let (early, late) = (zone.to_local(a.min(b)), zone.to_local(a.max(b)));
    let (from, to) = (Civil::from_days(early.days()), Civil::from_days(late.days()));
    let micros = late.time().0 - early.time().0;
    let days = to.day - from.day - i64::from(micros < 0);
    let months = (to.year - from.year) * 12 + to.month - from.month - i64::from(days < 0);
    let parts =
        [months, if days < 0 { days + from.days_in_month() } else { days }, micros.rem_euclid(DAY)];
    Ok(Interval::new(parts.map(|part| i128::from(if a < b { -part } else { part })))?.into())
}

fn at_time_zone(call: &mut Call<'_>) -> Result<Value> {
    let settings = call.context.settings();
    let zone = match call.arguments {
        [_, Value::Timestamp(time) | Value::TimestampTz(time)] if !time.is_finite() => {
            TimeZone::UTC
        }
        [Value::Interval(Interval { months: 0, days: 0, micros }), _] => {
            TimeZone::fixed((micros / SECOND) as i32)
        }
        [Value::Interval(_), _] => {
            return Err(SqlError::invalid_parameter(
                "interval time zone must not include months or days",
            ));
        }
        [Value::Text(name), _] => settings.time_zone.lookup(name)?,
        _ => settings.time_zone.clone(),
    };
    Ok(match call.arguments.last() {
        Some(Value::Timestamp(local)) => Value::TimestampTz(zone.to_utc(*local)?),
        Some(Value::TimestampTz(utc)) => Value::Timestamp(zone.to_local(*utc).shift(0)?),
        _ => {
            let (old, offset) = (
                call.timetz(call.arguments.len().saturating_sub(1))?,
                zone.offset_at(settings.now),
            );
            let micros = old.time.0 + (i64::from(offset) - i64::from(old.offset)) * SECOND;
            TimeTz::new(Time(micros.rem_euclid(DAY)), offset)?.into()
        }
    })
}

/// Two periods overlap if they start together, or if the later starts before the earlier ends.
fn overlaps(call: &mut Call<'_>) -> Result<Value> {
    let period = |place| -> Result<_> {
        let mut ends = [call.value(place)?.clone(), call.value(place + 1)?.clone()];
        if matches!(ends[1], Value::Interval(_)) {
            ends[1] = plus(&ends[0], &ends[1], &zone(call, 4)?)?;
        }
        // A NULL sorts last, so it becomes the end.
        ends.sort();
        Ok(ends)
    };
    let (a, b) = (period(0)?, period(2)?);
    let ([start, end], [later_start, later_end]) = if a[0] <= b[0] { (a, b) } else { (b, a) };
    Ok(match end {
        Value::Null => Value::Null,
        _ if start < later_start && later_start < end => true.into(),
        _ if later_end.is_null() => Value::Null,
        _ => (start == later_start).into(),
    })
}

fn bin(call: &mut Call<'_>) -> Result<Value> {
    let (stride, time, origin) = (call.interval(0)?, call.timestamp(1)?, call.timestamp(2)?);
    match (i64::try_from(stride.span()), time.0.checked_sub(origin.0)) {
        _ if !time.is_finite() => call.value(1).cloned(),
        _ if !origin.is_finite() => Err(overflow("origin")),
        _ if stride.months != 0 && stride.is_finite() => {
            Err(SqlError::unsupported_by_postgres("binning into months or years"))
        }
        (Ok(..=0), _) => Err(impossible("stride must be greater than zero")),
        (Ok(stride), Some(distance)) => {
            Ok(time.shift(-distance.rem_euclid(stride))?.into_value(call.function.result))
        }
        _ => Err(overflow("interval")),
    }
}
