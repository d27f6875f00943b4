//! Type modifiers: lengths, precisions, scales and the fields of intervals.

use serde::{Deserialize, Serialize};

use crate::datetime::{HOUR, MINUTE, overflow};
use crate::vector::{self, expect_dimensions};
use crate::{Interval, Numeric, Result, SqlError, SqlState, Time, TimeTz, Timestamp, Type, Value};

/// A type modifier, as PostgreSQL encodes it: drivers decode this number themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Typmod(pub i32);

/// Where a cast occurs. Each context permits the casts of the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CastContext {
    /// In any expression.
    Implicit,
    /// Into a column.
    Assignment,
    /// With CAST or `::`.
    Explicit,
}

/// A word in a type such as `interval day to second`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IntervalField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

impl IntervalField {
    const ALL: [Self; 6] =
        [Self::Year, Self::Month, Self::Day, Self::Hour, Self::Minute, Self::Second];

    fn bit(self) -> i32 {
        1 << [2, 1, 3, 10, 11, 12][self as usize]
    }

    fn name(self) -> &'static str {
        ["year", "month", "day", "hour", "minute", "second"][self as usize]
    }
}

/// Lengths and the precision of `numeric` are stored with this added.
const HEADER: i32 = 4;
const LENGTH_MAX: i32 = 10 << 20;
const BITS_MAX: i32 = 8 * LENGTH_MAX;
const DIMENSIONS_MAX: i32 = vector::DIMENSIONS_MAX as i32;
const ALL_FIELDS: i32 = 0x7FFF;
const NO_PRECISION: i32 = 0xFFFF;
const SECOND_DIGITS_MAX: i32 = 6;

impl Typmod {
    pub const NONE: Self = Self(-1);

    /// Stands for a written modifier that is a word. None of our types takes one.
    pub const WORD: i32 = i32::MIN;

    /// Encodes the numbers in parentheses after a type. An interval takes a mask of fields,
    /// and then perhaps a precision.
    ///
    /// # Errors
    /// 22023 for invalid numbers, 22P02 for a word, and 42601 if the type takes none.
    pub fn new(ty: Type, modifiers: &[i32]) -> Result<Self> {
        let invalid = |message: String| Err(SqlError::invalid_parameter(message));
        let ty = ty.element().unwrap_or(ty);
        let is_time = matches!(ty, Type::TIME | Type::TIMETZ | Type::TIMESTAMP | Type::TIMESTAMPTZ);
        let name = if ty == Type::BPCHAR { "char" } else { ty.name() };
        match (ty, modifiers) {
            (_, []) | (Type::INTERVAL, [ALL_FIELDS]) => Ok(Self::NONE),
            _ if modifiers.contains(&Self::WORD) && Self::new(ty, &[1]).is_ok() => {
                let message = format!("a modifier of type {name} must be a number");
                Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message))
            }
            (Type::BPCHAR | Type::VARCHAR, &[length]) => match length {
                ..1 => invalid(format!("length for type {name} must be at least 1")),
                1..=LENGTH_MAX => Ok(Self(length + HEADER)),
                _ => invalid(format!("length for type {name} cannot exceed {LENGTH_MAX}")),
            },
            (Type::BIT | Type::VARBIT, &[length @ 1..=BITS_MAX]) => Ok(Self(length)),
            (Type::BIT | Type::VARBIT, _) => {
                invalid(format!("length for type {name} must be from 1 to {BITS_MAX}"))
            }
            (Type::VECTOR | Type::HALFVEC, &[count @ 1..=DIMENSIONS_MAX]) => Ok(Self(count)),
            (Type::VECTOR | Type::HALFVEC, _) => {
                invalid(format!("dimensions for type {name} must be from 1 to {DIMENSIONS_MAX}"))
            }
            (Type::NUMERIC, &[precision]) => Self::new(ty, &[precision, 0]),
            (Type::NUMERIC, &[precision, scale]) => match (precision, scale) {
                (1..=1000, -1000..=1000) => Ok(Self((precision << 16 | scale & 0x7FF) + HEADER)),
                (1..=1000, _) => {
                    invalid(format!("NUMERIC scale {scale} must be between -1000 and 1000"))
                }
                _ => invalid(format!("NUMERIC precision {precision} must be between 1 and 1000")),
            },
            (Type::INTERVAL, &[mask @ 1..ALL_FIELDS]) => Ok(Self(mask << 16 | NO_PRECISION)),
            (Type::INTERVAL, &[mask @ 1..=ALL_FIELDS, digits @ (0..)]) => {
                Ok(Self(mask << 16 | digits.min(SECOND_DIGITS_MAX)))
            }
            (_, &[digits @ (0..)]) if is_time => Ok(Self(digits.min(SECOND_DIGITS_MAX))),
            _ if is_time
                || matches!(ty, Type::BPCHAR | Type::VARCHAR | Type::NUMERIC | Type::INTERVAL) =>
            {
                invalid("invalid type modifier".into())
            }
            _ => {
                let message = format!("type modifier is not allowed for type \"{name}\"");
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
            }
        }
    }

    /// The first and last field of an interval, if the type names any.
    pub(crate) fn interval_fields(self) -> Option<(IntervalField, IntervalField)> {
        let mask = Some(self.0 >> 16).filter(|mask| (1..ALL_FIELDS).contains(mask))?;
        let mut fields = IntervalField::ALL.into_iter().filter(|field| mask & field.bit() != 0);
        let first = fields.next()?;
        Some((first, fields.next_back().unwrap_or(first)))
    }

    fn precision_and_scale(self) -> (i32, i32) {
        let bits = self.0 - HEADER;
        (bits >> 16, ((bits & 0x7FF) ^ 1024) - 1024)
    }

    /// Whether applying it leaves every value of a type with the other modifier as it is.
    pub fn admits(self, other: Self, ty: Type) -> bool {
        match ty.element().unwrap_or(ty) {
            _ if self == other || self == Self::NONE => true,
            Type::TIME | Type::TIMETZ | Type::TIMESTAMP | Type::TIMESTAMPTZ => {
                self.0 == SECOND_DIGITS_MAX || (0..=self.0).contains(&other.0)
            }
            _ if other == Self::NONE => false,
            Type::VARCHAR | Type::VARBIT => other < self,
            Type::NUMERIC => {
                other < self && other.precision_and_scale().1 == self.precision_and_scale().1
            }
            _ => false,
        }
    }

    /// Pads, cuts or rounds a value, or each element of an array.
    ///
    /// # Errors
    /// 22003 if a number is too large. 22001 if a string is too long, unless the cast is explicit.
    pub fn apply(self, value: Value, context: CastContext) -> Result<Value> {
        if self.0 < 0 {
            return Ok(value);
        }
        let round = |micros| round_micros(micros, self.0);
        Ok(match value {
            Value::Text(_) | Value::Bpchar(_) if self.0 > HEADER => {
                self.fit_text(value, context)?
            }
            Value::Bits(bits) => bits.fit(self.0 as usize, context)?,
            Value::Vector(ref components) | Value::HalfVec(ref components) => {
                expect_dimensions(self.0 as usize, components.len())?;
                value
            }
            Value::Numeric(number) => self.fit_numeric(&number)?.into(),
            Value::Time(time) => Time(round(time.0)?).into(),
            Value::TimeTz(time) => TimeTz { time: Time(round(time.time.0)?), ..time }.into(),
            Value::Timestamp(time) if time.is_finite() => {
                Value::Timestamp(Timestamp(round(time.0)?))
            }
            Value::TimestampTz(time) if time.is_finite() => {
                Value::TimestampTz(Timestamp(round(time.0)?))
            }
            Value::Interval(interval) if interval.is_finite() => {
                self.fit_interval(interval)?.into()
            }
            Value::Array(array) => {
                array.map(&|element| self.apply(element.clone(), context))?.into()
            }
            other => other,
        })
    }

    fn fit_text(self, value: Value, context: CastContext) -> Result<Value> {
        let length = (self.0 - HEADER).min(LENGTH_MAX) as usize;
        let padded = matches!(value, Value::Bpchar(_));
        let text = value.as_str().unwrap_or_default();
        let count = text.chars().count();
        if count == length || (count < length && !padded) {
            return Ok(value);
        }
        if count < length {
            return Ok(Value::Bpchar([text, &" ".repeat(length - count)].concat().into()));
        }
        let (kept, cut) = text.split_at(text.chars().take(length).map(char::len_utf8).sum());
        if context != CastContext::Explicit && cut.bytes().any(|byte| byte != b' ') {
            let ty = self.format(if padded { Type::BPCHAR } else { Type::VARCHAR });
            let message = format!("value too long for type {ty}");
            return Err(SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, message));
        }
        Ok(if padded { Value::Bpchar(kept.into()) } else { kept.into() })
    }

    fn fit_numeric(self, number: &Numeric) -> Result<Numeric> {
        let (precision, scale) = self.precision_and_scale();
        let rounded = number.round(scale)?;
        let problem = match precision - scale {
            _ if rounded.is_infinite() => "only finite values".into(),
            digits if rounded.exponent().is_none_or(|exponent| exponent < digits) => {
                return Ok(rounded);
            }
            0 => "only values that are below 1 in magnitude after rounding".into(),
            digits => format!("only values that are below 10^{digits} in magnitude after rounding"),
        };
        Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow")
            .with_detail(format!("The type numeric({precision},{scale}) holds {problem}.")))
    }

    fn fit_interval(self, Interval { months, days, micros }: Interval) -> Result<Interval> {
        Ok(match self.interval_fields().map_or(IntervalField::Second, |(_, last)| last) {
            IntervalField::Year => Interval { months: months / 12 * 12, days: 0, micros: 0 },
            IntervalField::Month => Interval { months, days: 0, micros: 0 },
            IntervalField::Day => Interval { months, days, micros: 0 },
            IntervalField::Hour => Interval { months, days, micros: micros / HOUR * HOUR },
            IntervalField::Minute => Interval { months, days, micros: micros / MINUTE * MINUTE },
            IntervalField::Second => {
                Interval { months, days, micros: round_micros(micros, self.0 & NO_PRECISION)? }
            }
        })
    }

    /// The type with this modifier, as `format_type` prints it.
    pub fn format(self, ty: Type) -> String {
        if let Some(element) = ty.element().filter(|element| element.array() == Some(ty)) {
            return self.format(element) + "[]";
        }
        match ty {
            // `character` or `bit` alone would mean a length of 1.
            Type::BPCHAR if self.0 < 0 => ty.name().into(),
            Type::BIT if self.0 < 0 => "\"bit\"".into(),
            _ if self.0 < 0 => ty.to_string(),
            Type::BIT | Type::VARBIT | Type::VECTOR | Type::HALFVEC => format!("{ty}({})", self.0),
            Type::BPCHAR | Type::VARCHAR if self.0 > HEADER => format!("{ty}({})", self.0 - HEADER),
            Type::NUMERIC if self.0 >= HEADER => {
                let (precision, scale) = self.precision_and_scale();
                format!("numeric({precision},{scale})")
            }
            Type::TIME | Type::TIMETZ | Type::TIMESTAMP | Type::TIMESTAMPTZ => {
                ty.to_string().replacen(' ', &format!("({}) ", self.0), 1)
            }
            Type::INTERVAL => {
                let name = match self.interval_fields() {
                    None => ty.to_string(),
                    Some((first, last)) if first == last => format!("{ty} {}", first.name()),
                    Some((first, last)) => format!("{ty} {} to {}", first.name(), last.name()),
                };
                match self.0 & NO_PRECISION {
                    NO_PRECISION => name,
                    digits => format!("{name}({digits})"),
                }
            }
            _ => ty.to_string(),
        }
    }
}

/// Keeps so many digits of the second, and rounds halves away from zero.
fn round_micros(micros: i64, digits: i32) -> Result<i64> {
    let unit = 10_i64.pow((SECOND_DIGITS_MAX - digits).max(0) as u32);
    let shifted =
        micros.checked_add(unit / 2 * micros.signum()).ok_or_else(|| overflow("interval"))?;
    Ok(shifted / unit * unit)
}
