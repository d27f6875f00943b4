//! Reads intervals in the forms of PostgreSQL, of the SQL standard and of ISO 8601.

use super::lex::{self, Fault, Parsed, Token, long_number, require, split_fraction};
use super::{DAY, Unit};
use crate::typmod::IntervalField;
use crate::{Interval, IntervalStyle, Result, Type, Typmod};

pub(crate) fn input(text: &str, typmod: Typmod, style: IntervalStyle) -> Result<Interval> {
    let report = |fault: Fault| fault.report(text, Type::INTERVAL);
    let mut sum = Sum::default();
    if let Some(rest) = text.strip_prefix('P') {
        sum.read_iso(rest).map_err(report)?;
    } else {
        match lex::tokens(&text.to_ascii_lowercase()).map_err(report)?[..] {
            [Token::Word("infinity") | Token::Signed(1, "infinity")] => {
                return Ok(Interval::INFINITY);
            }
            [Token::Signed(_, "infinity")] => return Ok(Interval::NEG_INFINITY),
            ref tokens => sum.read(tokens, typmod, style).map_err(report)?,
        }
    }
    Interval::new([sum.years * 12 + sum.months, sum.days, sum.micros])
}

#[derive(Default)]
struct Sum {
    years: i128,
    months: i128,
    days: i128,
    micros: i128,
    /// A bit for each unit that the text has used.
    used: u16,
}

impl Sum {
    /// Reads backwards, because a unit follows its number.
    fn read(&mut self, tokens: &[Token<'_>], typmod: Typmod, style: IntervalStyle) -> Parsed<()> {
        let (direction, tokens) = match tokens {
            [rest @ .., Token::Word("ago")] => (-1, rest),
            _ => (1, tokens),
        };
        // In the standard, a leading minus applies to all fields.
        let all_negative = style == IntervalStyle::SqlStandard
            && matches!(tokens, [Token::Signed(-1, _), rest @ ..] if !rest.iter().any(|t| matches!(t, Token::Signed(..))));
        let fields = typmod.interval_fields();
        let units = [Unit::Year, Unit::Month, Unit::Day, Unit::Hour, Unit::Minute, Unit::Second];
        let mut implied =
            (direction > 0).then(|| fields.map_or(Unit::Second, |(_, last)| units[last as usize]));
        let mut named = None;
        for token in tokens.iter().rev() {
            let (sign, text) = match *token {
                Token::Word(word) => {
                    let unit = Unit::parse(word).ok_or(Fault::Syntax)?;
                    require(named.replace(unit).is_none(), Fault::Syntax)?;
                    continue;
                }
                Token::Signed(sign, text) => (sign * direction, text),
                Token::Number(text) | Token::Clock(text) | Token::Joined(text) => {
                    (if all_negative { -direction } else { direction }, text)
                }
            };
            let unit = named.take().or(implied);
            implied = Some(if text.contains(':') {
                let no_hours = fields == Some((IntervalField::Minute, IntervalField::Second))
                    && text.matches([':', '.']).count() == 1;
                let micros =
                    if no_hours { lex::clock(&format!("0:{text}")) } else { lex::clock(text) };
                let signed = matches!(token, Token::Signed(..));
                self.micros = i128::from(sign)
                    * micros.map_err(|fault| if signed { Fault::Syntax } else { fault })?;
                self.check()?;
                self.claim(Unit::Microsecond, Unit::Hour)?;
                Unit::Day
            } else {
                self.read_amount(sign, text, unit)?
            });
        }
        require(self.used != 0 && named.is_none(), Fault::Syntax)
    }

    /// Reads `1.5`, or years and months as in `1-6`. Returns the unit of a bare number before it.
    fn read_amount(&mut self, sign: i64, text: &str, unit: Option<Unit>) -> Parsed<Unit> {
        let (whole, fraction, unit) = if let Some((years, rest)) = text.split_once('-') {
            let digits = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or(rest);
            let (years, months) = (lex::number(years)?, long_number(digits)?);
            require(months < 12, Fault::Field)?;
            require(digits == rest, Fault::Syntax)?;
            (years * 12 + months, 0.0, Unit::Month)
        } else {
            let (whole, fraction) = split_fraction(text)?;
            (long_number(whole)?, fraction, unit.ok_or(Fault::Syntax)?)
        };
        self.add(sign * whole, sign as f64 * fraction, unit)?;
        self.claim(
            if unit == Unit::Second && fraction != 0.0 { Unit::Microsecond } else { unit },
            unit,
        )?;
        Ok(if unit == Unit::Hour { Unit::Day } else { unit })
    }

    fn claim(&mut self, shortest: Unit, longest: Unit) -> Parsed<()> {
        let bits = (2 << longest as u16) - (1 << shortest as u16);
        require(self.used & bits == 0, Fault::Syntax)?;
        self.used |= bits;
        Ok(())
    }

    /// Fractions of years become whole months. Other fractions flow into days and time.
    fn add(&mut self, whole: i64, fraction: f64, unit: Unit) -> Parsed<()> {
        let (length, amount) = (unit.length(), i128::from(whole) * i128::from(unit.length()));
        let (mut days, mut micros) = (0.0, 0.0);
        match unit {
            Unit::Quarter => return Err(Fault::Syntax),
            Unit::Year | Unit::Decade | Unit::Century | Unit::Millennium => {
                self.years += amount / 12;
                self.months += (fraction * (length / 12) as f64 * 12.0).round_ties_even() as i128;
            }
            Unit::Month => {
                self.months += amount;
                days = fraction * 30.0;
            }
            Unit::Day | Unit::Week => {
                self.days += amount / i128::from(DAY);
                days = fraction * (length / DAY) as f64;
            }
            _ => {
                self.micros += amount;
                micros = fraction * length as f64;
            }
        }
        micros += f64::fract(days) * DAY as f64;
        self.days += days as i128;
        self.micros += (micros.trunc() + micros.fract().round_ties_even()) as i128;
        self.check()
    }

    fn check(&self) -> Parsed<()> {
        let fit = [self.years, self.months, self.days].iter().all(|n| i32::try_from(*n).is_ok());
        require(fit && i64::try_from(self.micros).is_ok(), Fault::Field)
    }

    /// Reads what follows the P of `P1Y2M3DT4H`, `P0001-02-03T04:05:06` or `P00010203T040506`.
    fn read_iso(&mut self, text: &str) -> Parsed<()> {
        require(!text.is_empty(), Fault::Syntax)?;
        let (date, time) = text.split_once('T').unwrap_or((text, ""));
        self.read_iso_half(date, &[Unit::Year, Unit::Month, Unit::Day, Unit::Week], "YMDW", '-')?;
        self.read_iso_half(time, &[Unit::Hour, Unit::Minute, Unit::Second], "HMS", ':')
    }

    fn read_iso_half(
        &mut self,
        text: &str,
        units: &[Unit],
        letters: &str,
        separator: char,
    ) -> Parsed<()> {
        let is_letter = |c| letters.contains(c);
        if text.is_empty() || text.ends_with(is_letter) {
            return text.split_inclusive(is_letter).try_for_each(|part| {
                let (amount, letter) = part.split_at(part.len() - 1);
                self.add_iso(amount, units[letters.find(letter).ok_or(Fault::Syntax)?])
            });
        }
        let first = if units[0] == Unit::Year { 4 } else { 2 };
        let parts = if text.len() == first + 4 && crate::text::is_digits(text) {
            vec![&text[..first], &text[first..first + 2], &text[first + 2..]]
        } else {
            text.splitn(3, separator).collect()
        };
        parts.into_iter().zip(units).try_for_each(|(amount, unit)| self.add_iso(amount, *unit))
    }

    fn add_iso(&mut self, text: &str, unit: Unit) -> Parsed<()> {
        require(text.starts_with(|c| matches!(c, '0'..='9' | '-' | '.')), Fault::Syntax)?;
        let amount: f64 = text.parse().map_err(|_| Fault::Syntax)?;
        require(amount.abs() <= 1e15, Fault::Field)?;
        self.add(amount as i64, amount.fract(), unit)
    }
}
