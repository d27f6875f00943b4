//! Ways to number days and years. Days count from 2000-01-01, and the year 0 is 1 BC.

use quorate_sql_types::datetime::{Civil, weekday};

/// A day in ISO 8601's calendar of weeks. A week belongs to the year of its Thursday.
pub(crate) struct IsoWeek {
    pub year: i64,
    pub week: i64,
    /// From 1 for Monday.
    pub day: i64,
}

impl IsoWeek {
    pub(crate) fn of(days: i64) -> Self {
        let day = weekday(days - 1) + 1;
        let thursday = days - day + 4;
        Self { year: Civil::from_days(thursday).year, week: (day_of_year(thursday) + 6) / 7, day }
    }

    pub(crate) fn days(&self) -> i64 {
        let in_first_week = Civil { year: self.year, month: 1, day: 4 }.days();
        in_first_week - Self::of(in_first_week).day + (self.week - 1) * 7 + self.day
    }
}

pub(crate) fn day_of_year(days: i64) -> i64 {
    days - Civil { month: 1, day: 0, ..Civil::from_days(days) }.days()
}

/// The number of a year, century or millennium: -1 comes directly before 1.
pub(crate) fn period(year: i64, length: i64) -> i64 {
    (year - 1).div_euclid(length) + i64::from(year > 0)
}
