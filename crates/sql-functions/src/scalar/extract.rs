//! `extract`, `date_part` and `date_trunc`.

use quorate_sql_types::datetime::{Civil, DAY, HOUR, JULIAN_2000, MINUTE, SECOND, Unit, weekday};
use quorate_sql_types::{Interval, Numeric, Result, SqlError, SqlState, Timestamp, Type, Value};

use crate::calendar::{IsoWeek, day_of_year, period};
use crate::call::Call;
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("extract, date_part", extract),
    scalar("date_trunc(text, interval)", truncate_interval),
    scalar("date_trunc(text, timestamp)", truncate_timestamp),
    scalar("date_trunc(text, timestamptz)", truncate_timestamp).reads_zone(),
    scalar("date_trunc(text, timestamptz, text)", truncate_timestamp)
        .reads_zone()
        .role(Role::NamesZone),
];

#[derive(Clone, Copy, PartialEq)]
enum Field {
    Unit(Unit),
    Epoch,
    Julian,
    Weekday,
    IsoWeekday,
    DayOfYear,
    IsoYear,
    Offset(Unit),
}

/// `extract` is exact. `date_part` computes in floats, which can differ in the last digit.
enum Amount {
    Whole(i64),
    Fraction(Numeric, f64),
    /// A field that oscillates has no value at infinity.
    Undefined,
}

fn unit_error(call: &Call<'_>, code: SqlState, problem: &str) -> SqlError {
    let (unit, ty) =
        (call.optional_text(0).unwrap_or("").to_ascii_lowercase(), call.function.types[1]);
    SqlError::new(code, format!("unit \"{unit}\" not {problem} for type {ty}"))
}

fn unsupported(call: &Call<'_>) -> SqlError {
    unit_error(call, SqlState::FEATURE_NOT_SUPPORTED, "supported")
}

fn unrecognized(call: &Call<'_>) -> SqlError {
    unit_error(call, SqlState::INVALID_PARAMETER_VALUE, "recognized")
}

fn field(call: &Call<'_>) -> Result<Field> {
    let word = call.text(0)?.to_ascii_lowercase();
    Ok(match word.get(..10).unwrap_or(&word) {
        "epoch" => Field::Epoch,
        "julian" | "j" | "jd" => Field::Julian,
        "dow" => Field::Weekday,
        "isodow" => Field::IsoWeekday,
        "doy" => Field::DayOfYear,
        "isoyear" => Field::IsoYear,
        "timezone" => Field::Offset(Unit::Second),
        "timezone_m" => Field::Offset(Unit::Minute),
        "timezone_h" => Field::Offset(Unit::Hour),
        word => Field::Unit(Unit::parse(word).ok_or_else(|| unrecognized(call))?),
    })
}

fn extract(call: &mut Call<'_>) -> Result<Value> {
    // `date_trunc` does not know this abbreviation.
    let is_minute = call.text(0)?.eq_ignore_ascii_case("mm");
    let field = if is_minute { Field::Unit(Unit::Minute) } else { field(call)? };
    let exact = call.function.result == Type::NUMERIC;
    let amount = match (call.value(1)?, field) {
        (Value::Date(date), _) if !exact => of_timestamp(field, date.midnight()?),
        (Value::Date(date), _) if date.is_finite() => of_day(field, date.0.into()),
        (Value::Date(date), _) => of_day(field, 0).and(of_timestamp(field, date.midnight()?)),
        (Value::Time(time), _) => of_clock(field, time.0),
        (Value::TimeTz(time), Field::Offset(unit)) => Some(of_offset(unit, time.offset)),
        (Value::TimeTz(time), Field::Epoch) => {
            let micros = time.time.0 - i64::from(time.offset) * SECOND;
            fraction(micros.into(), 6, time.time.0 as f64 / 1e6 - f64::from(time.offset))
        }
        (Value::TimeTz(time), _) => of_clock(field, time.time.0),
        (Value::TimestampTz(time), Field::Offset(unit)) if time.is_finite() => {
            Some(of_offset(unit, call.context.settings().time_zone.offset_at(*time)))
        }
        (Value::Timestamp(time), _) | (Value::TimestampTz(time), Field::Epoch) => {
            of_timestamp(field, *time)
        }
        (Value::TimestampTz(time), _) => {
            of_timestamp(field, call.context.settings().time_zone.to_local(*time))
        }
        _ => of_interval(field, call.interval(1)?),
    };
    Ok(match amount.ok_or_else(|| unsupported(call))? {
        Amount::Whole(number) if exact => Numeric::from(number).into(),
        Amount::Whole(number) => (number as f64).into(),
        Amount::Fraction(number, _) if exact => number.into(),
        Amount::Fraction(_, number) => number.into(),
        Amount::Undefined => Value::Null,
    })
}

fn fraction(units: i128, scale: i32, float: f64) -> Option<Amount> {
    Some(Amount::Fraction(Numeric::new(units, scale).ok()?, float))
}

fn infinite(sign: i64) -> Amount {
    let exact = if sign < 0 { Numeric::NEG_INFINITY } else { Numeric::INFINITY };
    Amount::Fraction(exact, sign as f64 * f64::INFINITY)
}

fn of_offset(unit: Unit, seconds: i32) -> Amount {
    let count = i64::from(seconds) * SECOND / unit.length();
    Amount::Whole(if unit == Unit::Minute { count % 60 } else { count })
}

fn of_clock(field: Field, micros: i64) -> Option<Amount> {
    let rest = micros % MINUTE;
    let (seconds, part) = ((rest / SECOND) as f64, (rest % SECOND) as f64);
    match field {
        Field::Unit(Unit::Microsecond) => Some(Amount::Whole(rest)),
        Field::Unit(Unit::Millisecond) => fraction(rest.into(), 3, seconds * 1e3 + part / 1e3),
        Field::Unit(Unit::Second) => fraction(rest.into(), 6, seconds + part / 1e6),
        Field::Unit(Unit::Minute) => Some(Amount::Whole(micros % HOUR / MINUTE)),
        Field::Unit(Unit::Hour) => Some(Amount::Whole(micros / HOUR)),
        Field::Epoch => fraction(micros.into(), 6, micros as f64 / 1e6),
        _ => None,
    }
}

fn of_day(field: Field, days: i64) -> Option<Amount> {
    let civil = Civil::from_days(days);
    Some(Amount::Whole(match field {
        Field::Unit(Unit::Day) => civil.day,
        Field::Unit(Unit::Week) => IsoWeek::of(days).week,
        Field::Unit(Unit::Month) => civil.month,
        Field::Unit(Unit::Quarter) => (civil.month + 2) / 3,
        Field::Unit(Unit::Decade) => civil.year.div_euclid(10),
        Field::Unit(unit) if unit >= Unit::Year => period(civil.year, unit.length() / 12),
        Field::IsoYear => period(IsoWeek::of(days).year, 1),
        Field::Weekday => weekday(days),
        Field::IsoWeekday => IsoWeek::of(days).day,
        Field::DayOfYear => day_of_year(days),
        Field::Julian => days + JULIAN_2000,
        Field::Epoch => (days - Timestamp::UNIX_EPOCH.days()) * (DAY / SECOND),
        Field::Unit(_) | Field::Offset(_) => return None,
    }))
}

fn of_timestamp(field: Field, time: Timestamp) -> Option<Amount> {
    let micros = time.time().0;
    match field {
        Field::Unit(unit) if !time.is_finite() && unit >= Unit::Year => Some(infinite(time.0)),
        Field::Epoch | Field::Julian | Field::IsoYear if !time.is_finite() => {
            Some(infinite(time.0))
        }
        _ if !time.is_finite() => Some(Amount::Undefined),
        Field::Epoch => {
            let micros = i128::from(time.0) - i128::from(Timestamp::UNIX_EPOCH.0);
            fraction(micros, 6, micros as f64 / 1e6)
        }
        Field::Julian => {
            let day = time.days() + JULIAN_2000;
            let exact = Numeric::from(micros).divide(&DAY.into()).ok()?.add(&day.into()).ok()?;
            Some(Amount::Fraction(exact, day as f64 + micros as f64 / 1e6 / 86_400.0))
        }
        _ => of_clock(field, micros).or_else(|| of_day(field, time.days())),
    }
}

fn of_interval(field: Field, span: Interval) -> Option<Amount> {
    let (months, days) = (i64::from(span.months), i64::from(span.days));
    let unit = match field {
        Field::Unit(unit) => unit,
        Field::Epoch if span.is_finite() => {
            // A year has 365.25 days here.
            let seconds = [months / 12 * 31_557_600, months % 12 * 30 * 86_400, days * 86_400];
            let exact =
                i128::from(seconds.iter().sum::<i64>()) * 1_000_000 + i128::from(span.micros);
            return fraction(
                exact,
                6,
                seconds.iter().fold(span.micros as f64 / 1e6, |sum, part| sum + *part as f64),
            );
        }
        Field::Epoch => return Some(infinite(days)),
        _ => return None,
    };
    if !span.is_finite() {
        let grows = matches!(unit, Unit::Hour | Unit::Day) || unit >= Unit::Year;
        return Some(if grows { infinite(days) } else { Amount::Undefined });
    }
    of_clock(field, span.micros).or(Some(Amount::Whole(match unit {
        Unit::Day => days,
        Unit::Week => days / 7,
        Unit::Month => months % 12,
        Unit::Quarter => months % 12 / 3 + if months < 0 { -1 } else { 1 },
        _ => months / unit.length(),
    })))
}

fn unit_to_truncate(call: &Call<'_>) -> Result<Unit> {
    match field(call)? {
        Field::Unit(unit) => Ok(unit),
        Field::Offset(_) => Err(unsupported(call)),
        _ => Err(unrecognized(call)),
    }
}

fn truncate_timestamp(call: &mut Call<'_>) -> Result<Value> {
    let (zone, unit, time) =
        (super::time::zone(call, 2)?, unit_to_truncate(call)?, call.timestamp(1)?);
    let local = zone.to_local(time);
    // Units below a day keep the offset, even in an hour that occurs twice.
    if unit < Unit::Day || !time.is_finite() {
        return Ok(time
            .shift(-local.0.rem_euclid(unit.length()))?
            .into_value(call.function.result));
    }
    let days = if unit <= Unit::Week {
        local.days() - if unit == Unit::Week { IsoWeek::of(local.days()).day - 1 } else { 0 }
    } else {
        // Decades start with the year 0, centuries and millennia with the year 1.
        let (civil, year) = (Civil::from_days(local.days()), i64::from(unit > Unit::Decade));
        let months = (civil.year - year) * 12 + civil.month - 1;
        Civil { year, month: 1 + months - months.rem_euclid(unit.length()), day: 1 }.days()
    };
    Ok(zone.instant_of(days, 0)?.into_value(call.function.result))
}

fn truncate_interval(call: &mut Call<'_>) -> Result<Value> {
    let (unit, span) = (unit_to_truncate(call)?, call.interval(1)?);
    Ok(Value::Interval(match unit {
        Unit::Week => return Err(unsupported(call)),
        _ if !span.is_finite() => span,
        Unit::Day => Interval { micros: 0, ..span },
        _ if unit < Unit::Day => {
            Interval { micros: span.micros - span.micros % unit.length(), ..span }
        }
        _ => Interval {
            months: span.months - span.months % unit.length() as i32,
            days: 0,
            micros: 0,
        },
    }))
}
