//! The decimal digits of a `numeric`, and its text form.

use std::fmt;

use num_bigint::BigInt;

use super::{Form, INTEGER_DIGITS_MAX, Numeric, SCALE_MAX, overflow};
use crate::text::{is_space, split_radix, split_sign, without_underscores};
use crate::{Result, SqlError, Type};

/// The value 0.`significant` × 10^`point`. Equal numbers have equal digits.
#[derive(Hash)]
pub(crate) struct Digits {
    pub negative: bool,
    /// Without zeros at either end, so empty for zero.
    pub significant: String,
    pub point: i32,
}

impl Digits {
    /// The power of 10,000 of the first group of four digits.
    pub(crate) fn weight(&self) -> i32 {
        if self.significant.is_empty() { 0 } else { (self.point - 1).div_euclid(4) }
    }

    /// The digit in base 10,000 at this power.
    pub(crate) fn group(&self, weight: i32) -> u16 {
        let end = self.point - 4 * weight;
        (end - 4..end).fold(0, |group, place| {
            let digit =
                usize::try_from(place).ok().and_then(|at| self.significant.as_bytes().get(at));
            group * 10 + digit.map_or(0, |digit| u16::from(digit - b'0'))
        })
    }
}

impl Numeric {
    /// Reads the text form.
    ///
    /// # Errors
    /// 22P02 for wrong syntax, and 22003 for too many digits.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = || SqlError::invalid_text(Type::NUMERIC, text);
        let trimmed = text.trim_matches(is_space);
        if trimmed.eq_ignore_ascii_case("nan") {
            return Ok(Self::NAN);
        }
        let (sign, body) = split_sign(trimmed);
        let digits = |text, radix| without_underscores(text, radix).ok_or_else(invalid);
        let magnitude = match split_radix(body) {
            _ if body.eq_ignore_ascii_case("inf") || body.eq_ignore_ascii_case("infinity") => {
                Self::INFINITY
            }
            (_, "") => return Err(invalid()),
            (10, _) => {
                let (mantissa, exponent) = body.split_once(['e', 'E']).unwrap_or((body, "0"));
                let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
                let (exponent_sign, exponent) = split_sign(exponent);
                if exponent.is_empty() || (whole.is_empty() && fraction.is_empty()) {
                    return Err(invalid());
                }
                let (whole, fraction) = (digits(whole, 10)?, digits(fraction, 10)?);
                let exponent: i32 = digits(exponent, 10)?.parse().map_err(|_| overflow())?;
                let scale = (fraction.len() as i32).saturating_sub(exponent_sign * exponent);
                Self::from_digits(&[whole, fraction].concat(), 10, scale)?
            }
            (radix, body) => Self::from_digits(&digits(body, radix)?, radix, 0)?,
        };
        Ok(if sign < 0 { magnitude.negate() } else { magnitude })
    }

    pub(crate) fn from_digits(digits: &str, radix: u32, scale: i32) -> Result<Self> {
        if let Ok(units) = i128::from_str_radix(digits, radix) {
            return Self::new(units, scale);
        }
        // The conversion takes quadratic time, so check the length first.
        let digits = digits.trim_start_matches('0');
        if digits.len() > (INTEGER_DIGITS_MAX + SCALE_MAX) as usize {
            return Err(overflow());
        }
        Self::spend_on_bits(digits.len() as u64 * 10 / 3);
        Self::from_units(BigInt::parse_bytes(digits.as_bytes(), radix).unwrap_or_default(), scale)
    }

    pub(crate) fn digits(&self) -> Digits {
        let mut significant = self.unit_digits();
        let point = if significant == "0" { 0 } else { significant.len() as i32 - self.scale() };
        significant.truncate(significant.trim_end_matches('0').len());
        Digits { negative: self.signum() < 0, significant, point }
    }

    fn unit_digits(&self) -> String {
        match &self.0 {
            Form::Small { units, .. } => units.unsigned_abs().to_string(),
            _ => self.units().magnitude().to_string(),
        }
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.signum() < 0 {
            f.write_str("-")?;
        }
        if !self.is_finite() {
            return f.write_str(if self.is_nan() { "NaN" } else { "Infinity" });
        }
        let (digits, scale) = (self.unit_digits(), self.scale() as usize);
        match digits.split_at(digits.len().saturating_sub(scale)) {
            (whole, "") => f.write_str(whole),
            ("", fraction) => write!(f, "0.{fraction:0>scale$}"),
            (whole, fraction) => write!(f, "{whole}.{fraction}"),
        }
    }
}
