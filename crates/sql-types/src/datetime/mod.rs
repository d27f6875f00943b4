//! Dates, times and intervals. They count from 2000-01-01 in the proleptic Gregorian calendar, as
//! in PostgreSQL. Results beyond a type's range fail with 22008.

mod lex;
pub(crate) mod parse;
pub(crate) mod parse_interval;
pub(crate) mod print;
mod unit;
mod zone;
pub mod zone_rules;

use serde::{Deserialize, Serialize};

use crate::{Result, SqlError, SqlState, Type, Value};
pub use unit::Unit;
pub use zone::TimeZone;

/// In microseconds.
pub const SECOND: i64 = 1_000_000;
/// In microseconds.
pub const MINUTE: i64 = 60 * SECOND;
/// In microseconds.
pub const HOUR: i64 = 60 * MINUTE;
/// In microseconds.
pub const DAY: i64 = 24 * HOUR;
/// The Julian day of 2000-01-01. Julian day 0 is the earliest date.
pub const JULIAN_2000: i64 = 2_451_545;
pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
/// The names of the days, by [`weekday`].
pub const WEEKDAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

const OFFSET_SECONDS_MAX: u32 = 16 * 3600 - 1;
/// The calendar repeats after 400 years, weekdays included.
const CYCLE_DAYS: i64 = 146_097;

/// 22008: "`what` out of range".
pub fn overflow(what: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{what} out of range"))
}

/// The weekday of a day since 2000, from 0 for Sunday.
pub fn weekday(days: i64) -> i64 {
    (days + 6).rem_euclid(7)
}

/// A day of the calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Civil {
    /// 0 is 1 BC.
    pub year: i64,
    /// From 1.
    pub month: i64,
    /// From 1.
    pub day: i64,
}

// The conversions let years start in March, which puts the leap day last.
impl Civil {
    /// The day that is so many days after 2000-01-01.
    pub fn from_days(days: i64) -> Self {
        let (cycle, day) = ((days - 60).div_euclid(CYCLE_DAYS), (days - 60).rem_euclid(CYCLE_DAYS));
        let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
        let day = day - (365 * year + year / 4 - year / 100);
        let month = (5 * day + 2) / 153;
        Self {
            year: 2000 + 400 * cycle + year + i64::from(month >= 10),
            month: (month + 2) % 12 + 1,
            day: day - (153 * month + 2) / 5 + 1,
        }
    }

    /// The days since 2000-01-01. Excess months and days carry over.
    pub fn days(self) -> i64 {
        let months = (self.year - 2000) * 12 + self.month - 3;
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12));
        let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
        365 * year + leap_days + (153 * month + 2) / 5 + self.day + 59
    }

    pub fn days_in_month(self) -> i64 {
        Self { month: self.month + 1, ..self }.days() - self.days()
    }

    /// Whether the calendar has this day.
    pub fn is_valid(self) -> bool {
        (1..=12).contains(&self.month) && (1..=self.days_in_month()).contains(&self.day)
    }

    /// The year as it is written before AD or BC.
    pub fn year_of_era(self) -> i64 {
        if self.year > 0 { self.year } else { 1 - self.year }
    }
}

/// Days since 2000-01-01, from 4714 BC to 5874897 AD.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Date(pub i32);

impl Date {
    pub const INFINITY: Self = Self(i32::MAX);
    pub const NEG_INFINITY: Self = Self(i32::MIN);

    /// A finite date.
    pub fn new(days: i64) -> Result<Self> {
        let valid = (-JULIAN_2000..2_145_031_949).contains(&days);
        if valid { Ok(Self(days as i32)) } else { Err(overflow("date")) }
    }

    pub fn is_finite(self) -> bool {
        self != Self::INFINITY && self != Self::NEG_INFINITY
    }

    /// The start of the day.
    pub fn midnight(self) -> Result<Timestamp> {
        match self {
            Self::INFINITY => Ok(Timestamp::INFINITY),
            Self::NEG_INFINITY => Ok(Timestamp::NEG_INFINITY),
            _ => Timestamp::from_parts(self.0.into(), 0).map_err(|_| {
                SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp")
            }),
        }
    }
}

/// Microseconds since midnight, up to and including 24:00.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(pub i64);

impl Time {
    /// A time within its range.
    pub fn new(micros: i64) -> Result<Self> {
        if (0..=DAY).contains(&micros) { Ok(Self(micros)) } else { Err(overflow("time")) }
    }
}

/// A time of day with an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeTz {
    /// The local time.
    pub time: Time,
    /// Seconds east of Greenwich.
    pub offset: i32,
}

impl TimeTz {
    /// Fails with 22009 from 16 hours of offset on, since input would not accept the value again.
    pub fn new(time: Time, offset: i32) -> Result<Self> {
        if offset.unsigned_abs() <= OFFSET_SECONDS_MAX {
            return Ok(Self { time, offset });
        }
        Err(SqlError::new(
            SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
            "the offset of a time must be below 16 hours",
        ))
    }

    pub(crate) fn sort_key(self) -> [i64; 2] {
        let west = -i64::from(self.offset);
        [self.time.0 + west * SECOND, west]
    }
}

/// Microseconds since 2000-01-01, from 4714 BC to 294276 AD.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub i64);

impl Timestamp {
    pub const INFINITY: Self = Self(i64::MAX);
    pub const NEG_INFINITY: Self = Self(i64::MIN);
    /// 1970-01-01.
    pub const UNIX_EPOCH: Self = Self(-10_957 * DAY);

    /// A finite timestamp.
    pub fn new(micros: i128) -> Result<Self> {
        let valid =
            (i128::from(-JULIAN_2000 * DAY)..i128::from(106_751_983 * DAY)).contains(&micros);
        if valid { Ok(Self(micros as i64)) } else { Err(overflow("timestamp")) }
    }

    /// So many days and microseconds after 2000-01-01.
    pub fn from_parts(days: i64, micros: i64) -> Result<Self> {
        Self::new(i128::from(days) * i128::from(DAY) + i128::from(micros))
    }

    /// Converts the reading of a clock.
    pub fn from_unix_micros(micros: i64) -> Self {
        Self(micros.saturating_add(Self::UNIX_EPOCH.0))
    }

    pub fn is_finite(self) -> bool {
        self != Self::INFINITY && self != Self::NEG_INFINITY
    }

    /// Whole days since 2000-01-01.
    pub fn days(self) -> i64 {
        self.0.div_euclid(DAY)
    }

    /// The date, which may be infinite.
    pub fn date(self) -> Date {
        match self {
            Self::INFINITY => Date::INFINITY,
            Self::NEG_INFINITY => Date::NEG_INFINITY,
            _ => Date(self.days() as i32),
        }
    }

    pub fn time(self) -> Time {
        Time(self.0.rem_euclid(DAY))
    }

    /// A later or earlier time. Infinities stay.
    pub fn shift(self, micros: i64) -> Result<Self> {
        if self.is_finite() { Self::new(i128::from(self.0) + i128::from(micros)) } else { Ok(self) }
    }

    /// A value of either type of timestamps.
    pub fn into_value(self, ty: Type) -> Value {
        if ty == Type::TIMESTAMPTZ { Value::TimestampTz(self) } else { Value::Timestamp(self) }
    }
}

/// Three independent amounts. `Eq` compares each of them; SQL compares [`Interval::span`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Interval {
    /// Months vary in their number of days.
    pub months: i32,
    /// Days vary in their number of hours.
    pub days: i32,
    /// Elapsed time.
    pub micros: i64,
}

impl Interval {
    pub const INFINITY: Self = Self { months: i32::MAX, days: i32::MAX, micros: i64::MAX };
    pub const NEG_INFINITY: Self = Self { months: i32::MIN, days: i32::MIN, micros: i64::MIN };

    /// A finite interval from months, days and microseconds.
    pub fn new([months, days, micros]: [i128; 3]) -> Result<Self> {
        match (months.try_into(), days.try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) if (Self { months, days, micros }).is_finite() => {
                Ok(Self { months, days, micros })
            }
            _ => Err(overflow("interval")),
        }
    }

    /// Months, days and microseconds, with room for arithmetic.
    pub fn parts(self) -> [i128; 3] {
        [self.months.into(), self.days.into(), self.micros.into()]
    }

    pub fn is_finite(self) -> bool {
        self != Self::INFINITY && self != Self::NEG_INFINITY
    }

    /// The length in microseconds, with months of 30 days and days of 24 hours.
    pub fn span(self) -> i128 {
        let [months, days, micros] = self.parts();
        (months * 30 + days) * i128::from(DAY) + micros
    }

    pub(crate) fn from_span(mut span: i128) -> Option<Self> {
        let mut take = |unit: i64| {
            let count = (span / i128::from(unit)).clamp(i32::MIN.into(), i32::MAX.into());
            span -= count * i128::from(unit);
            count as i32
        };
        Some(Self { months: take(30 * DAY), days: take(DAY), micros: span.try_into().ok()? })
    }
}
