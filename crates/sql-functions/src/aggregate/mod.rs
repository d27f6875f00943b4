//! Aggregates and their states.

mod hypothetical;
mod ordered;
mod regression;

use quorate_sql_types::key::Order;
use quorate_sql_types::vector::Precision;
use quorate_sql_types::{
    Array, FormatContext, Numeric, Result, Spread, SqlError, SqlState, Type, Value, check_size,
    text, work,
};

use crate::CollationUse;
use crate::comparison::checked_order;
use crate::extensions::VectorTotal;
use crate::json::build;
use crate::registry::{Definition, Role, aggregate};
use crate::scalar::bits::Bitwise;
use crate::scalar::{float, interval, money, transcendental};
use hypothetical::{Measure, Standing};
use regression::Statistic;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Count,
    Sum,
    Average,
    Min,
    Max,
    Any,
    BitAnd,
    BitOr,
    BitXor,
    RangeIntersection,
    Variance(Population),
    Deviation(Population),
    Strings,
    Elements,
    Subarrays,
    Json(build::Recipe),
    Regression(Statistic),
    Mode,
    ContinuousPercentile,
    DiscretePercentile,
    Hypothetical(Measure),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Population {
    Whole,
    Sample,
}

pub(crate) const DEFINITIONS: &[Definition] = &[
    aggregate("count", Kind::Count).role(Role::Count),
    aggregate("regr_count", Kind::Count),
    aggregate("sum(integer|float|numeric|interval)", Kind::Sum),
    aggregate("sum(money)", Kind::Sum),
    aggregate("avg", Kind::Average),
    aggregate("min", Kind::Min).role(Role::Min).compares_elements().uses(CollationUse::Order),
    aggregate("max", Kind::Max).role(Role::Max).compares_elements().uses(CollationUse::Order),
    aggregate("bool_and, every", Kind::Min),
    aggregate("bool_or", Kind::Max),
    aggregate("any_value", Kind::Any),
    aggregate("bit_and(integer)", Kind::BitAnd),
    aggregate("bit_or(integer)", Kind::BitOr),
    aggregate("bit_xor(integer)", Kind::BitXor),
    aggregate("bit_and(bit)", Kind::BitAnd),
    aggregate("bit_or(bit)", Kind::BitOr),
    aggregate("bit_xor(bit)", Kind::BitXor),
    aggregate("range_intersect_agg(anyrange)", Kind::RangeIntersection),
    aggregate("var_pop", Kind::Variance(Population::Whole)),
    aggregate("var_samp, variance", Kind::Variance(Population::Sample)),
    aggregate("stddev_pop", Kind::Deviation(Population::Whole)),
    aggregate("stddev_samp, stddev", Kind::Deviation(Population::Sample)),
    aggregate("string_agg", Kind::Strings),
    aggregate("array_agg(anyarray)", Kind::Subarrays),
    aggregate("array_agg(anynonarray)", Kind::Elements),
    aggregate("mode", Kind::Mode).uses(CollationUse::Order),
    aggregate("percentile_cont", Kind::ContinuousPercentile),
    aggregate("percentile_disc", Kind::DiscretePercentile),
    aggregate("regr_avgx", Kind::Regression(Statistic::AverageX)),
    aggregate("regr_avgy", Kind::Regression(Statistic::AverageY)),
    aggregate("regr_sxx", Kind::Regression(Statistic::SquaresX)),
    aggregate("regr_syy", Kind::Regression(Statistic::SquaresY)),
    aggregate("regr_sxy", Kind::Regression(Statistic::Products)),
    aggregate("covar_pop", Kind::Regression(Statistic::PopulationCovariance)),
    aggregate("covar_samp", Kind::Regression(Statistic::SampleCovariance)),
    aggregate("regr_slope", Kind::Regression(Statistic::Slope)),
    aggregate("regr_intercept", Kind::Regression(Statistic::Intercept)),
    aggregate("regr_r2", Kind::Regression(Statistic::Determination)),
    aggregate("corr", Kind::Regression(Statistic::Correlation)),
    aggregate("rank(any)", Kind::Hypothetical(Measure::Rank)),
    aggregate("dense_rank(any)", Kind::Hypothetical(Measure::DenseRank)),
    aggregate("percent_rank(any)", Kind::Hypothetical(Measure::PercentRank)),
    aggregate("cume_dist(any)", Kind::Hypothetical(Measure::CumulativeDistribution)),
];

impl Kind {
    pub(crate) fn is_ordered(self) -> bool {
        matches!(self, Self::Mode | Self::ContinuousPercentile | Self::DiscretePercentile)
    }

    pub(crate) fn grows(self) -> bool {
        self.is_ordered()
            || matches!(self, Self::Strings | Self::Elements | Self::Subarrays | Self::Json(_))
    }

    pub(crate) fn can_merge(self, result: Type) -> bool {
        match self {
            // A sum of floats would depend on where the ranges are split.
            Self::Sum | Self::Average => {
                !matches!(result, Type::FLOAT4 | Type::FLOAT8 | Type::VECTOR | Type::HALFVEC)
            }
            Self::Count | Self::Min | Self::Max | Self::BitAnd | Self::BitOr | Self::BitXor => true,
            _ => false,
        }
    }
}

/// What an aggregate remembers of the rows of one group.
#[derive(Clone, Debug)]
pub struct AggregateState {
    kind: Kind,
    result: Type,
    /// The rows that were not skipped.
    count: i64,
    memory: Memory,
}

#[derive(Clone, Debug)]
enum Memory {
    /// All rows combined into one value, or NULL before the first.
    Folded(Value),
    /// `deviations` sums the squared distances from the mean, by Youngs and Cramer's method.
    Floats {
        sum: f64,
        deviations: f64,
    },
    Exact(Box<Spread>),
    Bytes(Vec<u8>),
    Json(Box<build::Builder>),
    Moments(Box<regression::Moments>),
    Standing(Box<Standing>),
    Vectors(Box<VectorTotal>, Precision),
    /// With WITHIN GROUP, the direct argument comes before the values.
    List {
        values: Vec<Value>,
        size: usize,
    },
}

fn mismatch() -> SqlError {
    SqlError::internal("an aggregate received a value of the wrong type")
}

fn exact(value: &Value) -> Result<Numeric> {
    match value {
        Value::Int(number) => Ok((*number).into()),
        Value::Numeric(number) => Ok(number.clone()),
        _ => Err(mismatch()),
    }
}

fn inexact(value: &Value) -> Result<f64> {
    match value {
        Value::Float4(number) => Ok((*number).into()),
        Value::Float8(number) => Ok(*number),
        _ => Err(mismatch()),
    }
}

impl AggregateState {
    pub(crate) fn new(kind: Kind, first_argument: Type, result: Type) -> Self {
        let memory = match kind {
            Kind::Average | Kind::Variance(_) | Kind::Deviation(_) if result == Type::FLOAT8 => {
                Memory::Floats { sum: 0.0, deviations: 0.0 }
            }
            Kind::Variance(_) | Kind::Deviation(_) => Memory::Exact(Spread::EMPTY.into()),
            Kind::Sum if let Some(precision) = Precision::of(result) => {
                Memory::Vectors(VectorTotal::Sum(Value::Null).into(), precision)
            }
            Kind::Average if let Some(precision) = Precision::of(result) => {
                Memory::Vectors(VectorTotal::Average(Vec::new()).into(), precision)
            }
            Kind::Strings => Memory::Bytes(Vec::new()),
            Kind::Json(recipe) => {
                Memory::Json(build::Builder::new(recipe, first_argument, result).into())
            }
            Kind::Regression(_) => Memory::Moments(Box::default()),
            Kind::Hypothetical(_) => Memory::Standing(Box::default()),
            _ if kind.grows() => Memory::List { values: Vec::new(), size: 0 },
            _ => Memory::Folded(Value::Null),
        };
        Self { kind, result, count: 0, memory }
    }

    /// Tells the state how its rows are sorted. An aggregate with WITHIN GROUP needs that.
    #[must_use]
    pub fn sorted_by(mut self, order: &[Order]) -> Self {
        if let Memory::Standing(standing) = &mut self.memory {
            standing.order = order.to_vec();
        }
        self
    }

    /// Adds a row. Aggregates skip NULL, unless they build arrays or documents.
    #[inline]
    pub fn update(&mut self, arguments: &[Value], context: &dyn FormatContext) -> Result<()> {
        // Counts and sums of integers are most of the work of scans, and need no call.
        match (self.kind, &mut self.memory, arguments) {
            (Kind::Count, Memory::Folded(_), []) => {}
            (Kind::Sum | Kind::Average, Memory::Folded(Value::Int(sum)), [Value::Int(next)])
                if sum.checked_add(*next).is_some() =>
            {
                *sum += next;
            }
            _ => return self.update_any(arguments, context),
        }
        self.count += 1;
        Ok(())
    }

    fn update_any(&mut self, arguments: &[Value], context: &dyn FormatContext) -> Result<()> {
        let value = arguments.first().unwrap_or(&Value::Bool(true));
        let is_skipped = match self.memory {
            Memory::List { .. } | Memory::Json(_) | Memory::Standing(_) => false,
            Memory::Bytes(_) => value.is_null(),
            _ => arguments.iter().any(Value::is_null),
        };
        if is_skipped {
            return Ok(());
        }
        self.count += 1;
        match &mut self.memory {
            Memory::Folded(folded) => fold(self.kind, self.result, folded, value)?,
            Memory::Floats { sum, deviations } => {
                let (number, count, before) = (inexact(value)?, self.count as f64, *sum);
                *sum += number;
                let distance = number * count - *sum;
                *deviations += distance * distance / (count * (count - 1.0)).max(1.0);
                float::sum(sum.abs().max(*deviations), Type::FLOAT8, &[before, number])?;
                if !sum.is_finite() {
                    *deviations = f64::NAN;
                }
            }
            Memory::Exact(spread) => spread.add(&exact(value)?),
            Memory::Bytes(bytes) => {
                for part in arguments.get(1).filter(|_| self.count > 1).into_iter().chain([value]) {
                    match part {
                        Value::Bytea(part) => bytes.extend_from_slice(part),
                        _ => text::output(part, self.result, context, bytes)?,
                    }
                }
                check_size(bytes.len())?;
            }
            Memory::Json(builder) => builder.add(arguments, context)?,
            Memory::Standing(standing) => standing.add(arguments),
            Memory::Vectors(total, _) => total.add(value)?,
            Memory::Moments(moments) => {
                moments.add(inexact(arguments.get(1).ok_or_else(mismatch)?)?, inexact(value)?)?;
            }
            Memory::List { values, size } if self.kind.is_ordered() => {
                let sorted = arguments.last().filter(|it| !it.is_null());
                for kept in values.is_empty().then_some(value).into_iter().chain(sorted) {
                    *size += values.push_mut(kept.clone()).memory_size();
                }
            }
            Memory::List { values, size } => {
                if self.kind == Kind::Subarrays {
                    check_subarray(value, values.first())?;
                }
                *size += value.memory_size();
                check_size(*size)?;
                values.push(value.clone());
            }
        }
        Ok(())
    }

    /// The result for the rows so far.
    pub fn finish(&self) -> Result<Value> {
        let is_sample = matches!(
            self.kind,
            Kind::Variance(Population::Sample) | Kind::Deviation(Population::Sample)
        );
        let divisor = self.count - i64::from(is_sample);
        Ok(match (&self.memory, self.kind) {
            (_, Kind::Count) => self.count.into(),
            (Memory::Standing(standing), Kind::Hypothetical(measure)) => {
                standing.result(measure, self.count)
            }
            _ if divisor <= 0 => Value::Null,
            (Memory::Folded(Value::Interval(sum)), Kind::Average) => {
                interval::divide(*sum, divisor as f64)?.into()
            }
            (Memory::Folded(sum), Kind::Average) => exact(sum)?.divide(&divisor.into())?.into(),
            (Memory::Folded(sum), Kind::Sum) if self.result == Type::NUMERIC => exact(sum)?.into(),
            (Memory::Folded(value), _) => value.clone(),
            (Memory::Floats { sum, .. }, Kind::Average) => (sum / divisor as f64).into(),
            (Memory::Floats { deviations, .. }, Kind::Variance(_)) => {
                (deviations / divisor as f64).into()
            }
            (Memory::Floats { deviations, .. }, _) => (deviations / divisor as f64).sqrt().into(),
            (Memory::Exact(spread), Kind::Variance(_)) => {
                spread.variance(self.count, divisor)?.into()
            }
            (Memory::Exact(spread), _) => {
                let variance = spread.variance(self.count, divisor)?;
                transcendental::sqrt_at(&variance, variance.scale())?.into()
            }
            (Memory::Bytes(bytes), _) if self.result == Type::BYTEA => bytes[..].into(),
            (Memory::Bytes(bytes), _) => {
                let text = text::from_utf8(bytes)?;
                work::read(text.len());
                text.into()
            }
            (Memory::Vectors(total, precision), _) => total.finish(self.count, *precision)?,
            (Memory::Json(builder), _) => builder.finish()?,
            (Memory::Moments(moments), Kind::Regression(statistic)) => moments.result(statistic),
            (Memory::Moments(_) | Memory::Standing(_), _) => return Err(mismatch()),
            (Memory::List { values, .. }, kind) if kind.is_ordered() => {
                ordered::finish(kind, &values[1..], &values[0])?
            }
            (Memory::List { values, .. }, Kind::Subarrays) => Array::from_subarrays(values)?.into(),
            (Memory::List { values, .. }, _) => Value::array(values.clone()),
        })
    }

    /// The bytes of memory that the state takes, itself included.
    pub fn memory_size(&self) -> usize {
        size_of::<Self>()
            + match &self.memory {
                Memory::Folded(value) => value.memory_size() - size_of::<Value>(),
                Memory::Floats { .. } => 0,
                Memory::Moments(_) => size_of::<regression::Moments>(),
                Memory::Standing(standing) => standing.memory_size(),
                Memory::Vectors(total, _) => total.memory_size(),
                Memory::Json(builder) => builder.memory_size(),
                Memory::Exact(spread) => size_of::<Spread>() + spread.heap_size(),
                Memory::Bytes(bytes) => bytes.capacity(),
                Memory::List { size, .. } => *size,
            }
    }

    /// The state as a value for [`AggregateState::merge`], if the aggregate can merge.
    pub fn partial(&self) -> Value {
        let Memory::Folded(folded) = &self.memory else { return Value::Null };
        Value::record([Type::INT8, self.result], vec![self.count.into(), folded.clone()])
    }

    /// Adds the rows that another state of the same aggregate has seen.
    pub fn merge(&mut self, partial: &Value) -> Result<()> {
        let (Memory::Folded(folded), Value::Record(record)) = (&mut self.memory, partial) else {
            return Err(mismatch());
        };
        let [Value::Int(count), value] = &record.values[..] else { return Err(mismatch()) };
        self.count = self.count.saturating_add(*count);
        fold(self.kind, self.result, folded, value)
    }
}

fn fold(kind: Kind, result: Type, folded: &mut Value, next: &Value) -> Result<()> {
    if let (Kind::Sum | Kind::Average, Value::Numeric(sum), Value::Numeric(next)) =
        (kind, &mut *folded, next)
    {
        return sum.increase(next);
    }
    *folded = match (kind, &*folded, next) {
        (Kind::Count, ..) | (.., Value::Null) => return Ok(()),
        (_, Value::Null, _) => next.clone(),
        (Kind::Any, ..) => return Ok(()),
        // Of equal values, PostgreSQL keeps the first `character`, and otherwise the last.
        (Kind::Min | Kind::Max, old @ Value::Bpchar(_), _) if old == next => return Ok(()),
        (Kind::Min, old, _) if checked_order(old, next)?.is_lt() => return Ok(()),
        (Kind::Max, old, _) if checked_order(old, next)?.is_gt() => return Ok(()),
        (Kind::Min | Kind::Max, ..) => next.clone(),
        (Kind::BitAnd, Value::Int(a), Value::Int(b)) => (a & b).into(),
        (Kind::BitOr, Value::Int(a), Value::Int(b)) => (a | b).into(),
        (Kind::BitXor, Value::Int(a), Value::Int(b)) => (a ^ b).into(),
        (Kind::BitAnd, Value::Bits(a), Value::Bits(b)) => {
            Bitwise::And.apply(a.digits(), b.digits())?
        }
        (Kind::BitOr, Value::Bits(a), Value::Bits(b)) => {
            Bitwise::Or.apply(a.digits(), b.digits())?
        }
        (Kind::BitXor, Value::Bits(a), Value::Bits(b)) => {
            Bitwise::Xor.apply(a.digits(), b.digits())?
        }
        (Kind::RangeIntersection, Value::Range(a), Value::Range(b)) => a.intersection(b).into(),
        // A sum of integers becomes a `numeric` only when it must.
        (_, Value::Int(a), Value::Int(b)) if a.checked_add(*b).is_some() => (a + b).into(),
        _ if result == Type::INT8 => return Err(SqlError::out_of_range(result)),
        (_, Value::Money(a), Value::Money(b)) => money::checked(a.checked_add(*b))?,
        (_, Value::Interval(a), Value::Interval(b)) => interval::add(*a, *b, 1)?.into(),
        (_, old @ (Value::Float4(_) | Value::Float8(_)), _) => {
            let (a, b) = (inexact(old)?, inexact(next)?);
            float::sum(a + b, result, &[a, b])?
        }
        (_, old, _) => exact(old)?.add(&exact(next)?)?.into(),
    };
    Ok(())
}

fn check_subarray(next: &Value, first: Option<&Value>) -> Result<()> {
    let (code, what) = match (next.as_array(), first.and_then(Value::as_array)) {
        (None, _) => (SqlState::NULL_VALUE_NOT_ALLOWED, "null arrays"),
        (Some(next), None) if next.elements().is_empty() => {
            (SqlState::ARRAY_SUBSCRIPT_ERROR, "empty arrays")
        }
        (Some(next), Some(first)) if next.dimensions() != first.dimensions() => {
            (SqlState::ARRAY_SUBSCRIPT_ERROR, "arrays of different dimensionality")
        }
        _ => return Ok(()),
    };
    Err(SqlError::new(code, format!("cannot accumulate {what}")))
}
