//! The fractions of a table's rows that pass tests of one column.
//!
//! Where the sample is missing or old, the guesses lean towards indexes: a needless lookup costs
//! a small factor, and a needless scan can cost anything.

use std::ops::{Bound, RangeBounds};

use quorate_sql_schema::Distribution;
use quorate_sql_types::collation::uncollate;
use quorate_sql_types::{Collation, Type, Value};

use super::{TableEstimate, UNKNOWN_DISTINCT};
use crate::expr::Var;

/// The guess for one value of a column without an index.
pub(super) const EQUAL: f64 = 0.1;
/// The guess for NULL. It is high, because most rows have no `deleted_at`.
pub(super) const NULL: f64 = 0.5;
/// A value that the sample lacks counts as so many sampled rows. With none, its index would beat any
/// other. With many, LIMIT would expect to meet it early, and poll an empty queue by reading all of it.
const ABSENT_VALUE_ROWS: f64 = 3.0;
/// Above this correlation, new rows probably have higher values than all sampled ones.
const ASCENDING: f64 = 0.9;

/// A column or an indexed expression.
#[derive(Clone, Copy)]
pub(super) struct Column<'e> {
    pub(super) table: &'e TableEstimate,
    pub(super) var: Var,
    pub(super) distribution: Option<&'e Distribution>,
}

/// Values between two ends, which have the sort keys of `collation`.
pub(super) struct Interval {
    pub(super) lower: Bound<Value>,
    pub(super) upper: Bound<Value>,
    pub(super) collation: Collation,
}

impl Column<'_> {
    fn definition(&self) -> Option<&quorate_sql_schema::Column> {
        self.table.table.columns.get(self.table.vars.position(self.var)?)
    }

    /// The indexes that have it in their key.
    fn indexes(&self) -> impl Iterator<Item = &quorate_sql_schema::Index> {
        let indexes = self.table.table.indexes.iter().enumerate();
        indexes
            .filter(|(place, _)| self.table.key_vars(*place).any(|key| key == self.var))
            .map(|(_, index)| index)
    }

    pub(super) fn is_indexed(&self) -> bool {
        self.indexes().next().is_some()
    }

    pub(super) fn distinct(&self) -> f64 {
        let rows = self.table.rows;
        let keys = self.indexes().filter(|index| index.is_unique() && index.predicate.is_none());
        match (keys.map(|index| index.columns.len()).min(), self.distribution) {
            (Some(1), _) => rows,
            (_, Some(distribution)) => self.table.present_distinct(distribution.distinct),
            _ if self.definition().is_some_and(|column| column.ty == Type::BOOL) => 2.0,
            (Some(key_length), None) => rows.powf(1.0 / key_length as f64),
            (None, None) if self.is_indexed() => rows.powf(2.0 / 3.0),
            (None, None) => rows.min(UNKNOWN_DISTINCT),
        }
    }

    fn absent(&self) -> f64 {
        let sampled = self.table.sample.as_ref().map_or(1.0, |sample| sample.sampled_rows);
        (ABSENT_VALUE_ROWS / sampled).min(0.5 / self.distinct())
    }

    pub(super) fn nulls(&self) -> f64 {
        match self.distribution {
            _ if self.definition().is_some_and(quorate_sql_schema::Column::has_no_nulls) => 0.0,
            Some(distribution) => {
                let floor = self.absent();
                distribution.null_fraction.clamp(floor, 1.0 - floor)
            }
            None => NULL,
        }
    }

    /// `None` stands for a value that is not known yet.
    pub(super) fn equal(&self, value: Option<&Value>) -> f64 {
        let distinct = self.distinct();
        let Some(distribution) = self.distribution else {
            return (1.0 / distinct).max(if self.is_indexed() { 0.0 } else { EQUAL });
        };
        let floor = self.absent();
        let Some(value) = value.map(uncollate) else {
            return ((1.0 - distribution.null_fraction) / distinct).max(floor);
        };
        match distribution.common.iter().find(|common| common.value == value) {
            Some(common) => common.fraction,
            None => {
                let others = (distinct - distribution.common.len() as f64).max(1.0);
                (uncommon(distribution) / others).max(floor)
            }
        }
    }

    /// `None` without a sample.
    pub(super) fn within(&self, interval: &Interval) -> Option<f64> {
        let distribution = self.distribution?;
        let Interval { lower, upper, collation } = interval;
        let contains =
            |value: &Value| (lower.as_ref(), upper.as_ref()).contains(&collation.collate(value));
        let has_order = distribution.collation.for_order() == collation.for_order();
        if distribution.histogram.len() < 2 || !has_order {
            return self.passing(&mut |value| Some(contains(value)));
        }
        let below = |end: &Bound<Value>| match end {
            Bound::Included(value) | Bound::Excluded(value) => Some(rank(distribution, value)),
            Bound::Unbounded => None,
        };
        let start = below(lower).unwrap_or(0.0);
        let end = below(upper).unwrap_or(1.0);
        let common = distribution.common.iter().filter(|common| contains(&common.value));
        let sampled = common.map(|common| common.fraction).sum::<f64>()
            + uncommon(distribution) * (end - start).max(1.0 / self.distinct());
        // Times and serial numbers of new rows lie beyond the histogram's end.
        let has_new_rows = end == 1.0 && distribution.correlation > ASCENDING;
        Some(if has_new_rows {
            sampled + (1.0 - sampled) * self.table.unsampled()
        } else {
            sampled
        })
    }

    /// Tries a test on the sampled values. `None` without a sample, or if the test has no result.
    pub(super) fn passing(&self, test: &mut dyn FnMut(&Value) -> Option<bool>) -> Option<f64> {
        let distribution = self.distribution?;
        let Distribution { common, histogram, .. } = distribution;
        if histogram.is_empty() && uncommon(distribution) > 0.5 {
            return None;
        }
        let mut fraction = 0.0;
        for common in common {
            fraction += f64::from(test(&common.value)?) * common.fraction;
        }
        let mut bounds = 0.0;
        for bound in histogram {
            bounds += f64::from(test(bound)?);
        }
        // Values between two bounds can pass even if no bound does.
        fraction += uncommon(distribution) * bounds.max(0.2) / histogram.len().max(1) as f64;
        Some(fraction.max(self.absent()))
    }
}

/// The fraction of rows that the histogram describes.
fn uncommon(distribution: &Distribution) -> f64 {
    let common: f64 = distribution.common.iter().map(|common| common.fraction).sum();
    (1.0 - distribution.null_fraction - common).max(0.0)
}

/// The fraction of the histogram below a value.
fn rank(Distribution { histogram, collation, .. }: &Distribution, value: &Value) -> f64 {
    let next = histogram.partition_point(|bound| collation.collate(bound) < *value);
    if next == 0 || next == histogram.len() {
        return f64::from(next > 0);
    }
    let within = interpolate([&histogram[next - 1], &uncollate(value), &histogram[next]]);
    let within = within.filter(|part| part.is_finite()).map_or(0.5, |part| part.clamp(0.0, 1.0));
    ((next - 1) as f64 + within) / (histogram.len() - 1) as f64
}

/// Where the second value lies between the other two, from 0 to 1.
fn interpolate(values: [&Value; 3]) -> Option<f64> {
    let [low, middle, high] = match values.map(Value::as_str) {
        [Some(low), Some(middle), Some(high)] => string_positions([low, middle, high]).map(Some),
        _ => values.map(position),
    };
    Some((middle? - low?) / (high? - low?))
}

fn position(value: &Value) -> Option<f64> {
    Some(match value {
        Value::Int(number) | Value::Money(number) => *number as f64,
        Value::Float4(number) => f64::from(*number),
        Value::Float8(number) => *number,
        Value::Numeric(number) => number.to_f64(),
        Value::Date(date) => f64::from(date.0),
        Value::Time(time) => time.0 as f64,
        Value::Timestamp(moment) | Value::TimestampTz(moment) => moment.0 as f64,
        Value::Uuid(bytes) => u128::from_be_bytes(*bytes) as f64,
        _ => return None,
    })
}

/// Reads the bytes behind the shared prefix as the digits of a fraction.
fn string_positions(strings: [&str; 3]) -> [f64; 3] {
    const DIGITS: usize = 8;
    let shared = strings[0]
        .bytes()
        .zip(strings[2].bytes())
        .take_while(|(byte, other)| byte == other)
        .count();
    let digits = strings.map(|text| Vec::from_iter(text.bytes().skip(shared).take(DIGITS)));
    let zero = digits.iter().flatten().copied().min().unwrap_or(0);
    let base = f64::from(digits.iter().flatten().copied().max().unwrap_or(0) - zero) + 1.0;
    digits.map(|digits| {
        digits.iter().rfold(0.0, |rest, digit| (rest + f64::from(digit - zero)) / base)
    })
}
