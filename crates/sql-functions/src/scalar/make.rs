//! Builds dates, times and intervals from numbers.

use quorate_sql_types::datetime::{Civil, HOUR, MINUTE, SECOND, overflow};
use quorate_sql_types::{
    Date, Interval, Result, SqlError, Time, TimeZone, Timestamp, Type, Typmod, Value, text,
};

use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("make_date", |c| Ok(Date::new(days(c)?)?.into())),
    scalar("make_time", |c| Ok(time(c, 0)?.into())),
    scalar("make_timestamp", |c| Ok(Value::Timestamp(local(c)?))),
    scalar("make_timestamptz", |c| {
        local(c).and_then(|local| zone(c)?.to_utc(local)).map(Value::TimestampTz)
    }),
    scalar("make_interval", interval),
    scalar("to_timestamp(float8)", |c| from_epoch(c.float(0)?).map(Value::TimestampTz)),
];

fn days(call: &Call<'_>) -> Result<i64> {
    let year = call.int(0)?;
    let civil = Civil { year: year + i64::from(year < 0), month: call.int(1)?, day: call.int(2)? };
    if year != 0 && civil.is_valid() { Ok(civil.days()) } else { Err(overflow("date field value")) }
}

fn time(call: &Call<'_>, place: usize) -> Result<Time> {
    match (call.int(place)?, call.int(place + 1)?, (call.float(place + 2)? * 1e6).round_ties_even())
    {
        (hours @ 0..=24, minutes @ 0..60, micros @ 0.0..=60e6) => {
            Time::new(hours * HOUR + minutes * MINUTE + micros as i64)
        }
        _ => Err(overflow("time field value")),
    }
}

fn local(call: &Call<'_>) -> Result<Timestamp> {
    Timestamp::from_parts(days(call)?, time(call, 3)?.0)
}

/// A bare offset counts to the east here, as in a literal, and unlike in AT TIME ZONE.
fn zone(call: &Call<'_>) -> Result<TimeZone> {
    let session = &call.context.settings().time_zone;
    let Some(name) = call.optional_text(6) else { return Ok(session.clone()) };
    if !name.starts_with(|c| matches!(c, '+' | '-' | '0'..='9')) {
        return session.lookup(name);
    }
    match text::input(&format!("00:00 {name}"), Type::TIMETZ, Typmod::NONE, call.context) {
        Ok(Value::TimeTz(time)) => Ok(TimeZone::fixed(time.offset)),
        _ => Err(SqlError::invalid_parameter(format!("invalid numeric time zone \"{name}\""))),
    }
}

fn interval(call: &mut Call<'_>) -> Result<Value> {
    let [years, months, weeks, days, hours, minutes] =
        std::array::from_fn(|place| i128::from(call.optional_int(place).unwrap_or(0)));
    let seconds = if call.arguments.len() > 6 { call.float(6)? } else { 0.0 };
    if !seconds.is_finite() {
        return Err(overflow("interval"));
    }
    let [months, days, _] = Interval::new([years * 12 + months, weeks * 7 + days, 0])?.parts();
    super::float::sum(seconds * 1e6, Type::FLOAT8, &[seconds])?;
    let micros = ((hours * 60 + minutes) * i128::from(MINUTE))
        .saturating_add((seconds * 1e6).round_ties_even() as i128);
    Ok(Interval::new([months, days, micros])?.into())
}

fn from_epoch(seconds: f64) -> Result<Timestamp> {
    match seconds + (Timestamp::UNIX_EPOCH.0 / SECOND) as f64 {
        f64::INFINITY => Ok(Timestamp::INFINITY),
        f64::NEG_INFINITY => Ok(Timestamp::NEG_INFINITY),
        seconds if seconds.is_nan() => Err(super::time::impossible("timestamp cannot be NaN")),
        seconds => Timestamp::new((seconds * 1e6).round_ties_even() as i128),
    }
}
