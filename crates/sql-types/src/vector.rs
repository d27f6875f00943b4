//! The values of `vector` and `halfvec`: 1 to 16,000 finite floats.
//!
//! In memory, both have `f32` components, so they share all arithmetic. Each component of a `halfvec`
//! is exactly a half float.

use std::borrow::Cow;

use quorate_sql_vector::half;
pub use quorate_sql_vector::{Estimator, Metric, encode, inner_product, norm, squared_distance};

use crate::{Result, SqlError, SqlState, Type, Value, work};

pub const DIMENSIONS_MAX: usize = 16_000;

/// What tells the two types apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    Single,
    Half,
}

impl Precision {
    /// `None` unless it is one of the two types, or a domain over one.
    pub fn of(ty: Type) -> Option<Self> {
        [Self::Single, Self::Half].into_iter().find(|precision| precision.ty() == ty.base())
    }

    pub fn ty(self) -> Type {
        match self {
            Self::Single => Type::VECTOR,
            Self::Half => Type::HALFVEC,
        }
    }

    /// The nearest component. It is infinite if the number is too large.
    pub fn round(self, number: f32) -> f32 {
        match self {
            Self::Single => number,
            Self::Half => half::round(number),
        }
    }

    /// Rounds numbers to a vector.
    ///
    /// # Errors
    /// 22000 if there is none, or one is not finite. 22003 if one is too large, and 54000 for too many.
    pub fn vector(self, mut numbers: Vec<f32>) -> Result<Value> {
        self.check_dimensions(numbers.len())?;
        for number in &mut numbers {
            *number = self.component(*number)?;
        }
        Ok(self.wrap(numbers.into()))
    }

    pub(crate) fn wrap(self, components: std::sync::Arc<[f32]>) -> Value {
        match self {
            Self::Single => Value::Vector(components),
            Self::Half => Value::HalfVec(components),
        }
    }

    pub(crate) fn check_dimensions(self, count: usize) -> Result<()> {
        let ty = self.ty();
        match count {
            0 => Err(invalid(format!("{ty} must have at least 1 dimension"))),
            1..=DIMENSIONS_MAX => Ok(()),
            _ => Err(SqlError::shared_limit(format!(
                "{ty} cannot have more than {DIMENSIONS_MAX} dimensions"
            ))),
        }
    }

    pub(crate) fn component(self, number: f32) -> Result<f32> {
        match self.round(number) {
            rounded if rounded.is_finite() => Ok(rounded),
            _ if number.is_finite() => Err(self.out_of_range(number)),
            _ if number.is_nan() => Err(invalid(format!("NaN not allowed in {}", self.ty()))),
            _ => Err(invalid(format!("infinite value not allowed in {}", self.ty()))),
        }
    }

    pub(crate) fn out_of_range(self, number: impl std::fmt::Display) -> SqlError {
        let message = format!("\"{number}\" is out of range for type {}", self.ty());
        SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
    }
}

/// The components of a vector, or the digits of a bit string as numbers. `None` for any other value.
pub fn components(value: &Value) -> Option<Cow<'_, [f32]>> {
    match value {
        Value::Vector(components) | Value::HalfVec(components) => Some(Cow::Borrowed(components)),
        Value::Bits(bits) => {
            work::allocate(size_of::<f32>() * bits.digits().len());
            let digits = work::pieces(bits.digits().as_bytes()).flatten();
            Some(digits.map(|digit| f32::from(digit & 1)).collect())
        }
        _ => None,
    }
}

/// # Errors
/// 22000 unless the two numbers are equal.
pub fn expect_dimensions(expected: usize, found: usize) -> Result<()> {
    if expected == found {
        return Ok(());
    }
    Err(invalid(format!("expected {expected} dimensions, not {found}")))
}

/// The error for data that makes no vector, or for vectors that do not fit together.
pub fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::DATA_EXCEPTION, message)
}
