//! Reads dates, times and timestamps, by the appendix "Date/Time Input Interpretation" of
//! PostgreSQL's manual. Each token fills some fields, and no field may be filled twice.

use super::lex::{self, Fault, Parsed, Token, number, require, split_fraction, to_micros};
use super::{Civil, DAY, HOUR, JULIAN_2000, MINUTE, SECOND};
use crate::{Date, DateOrder, FormatSettings, Result, SqlError, Time, TimeTz, TimeZone};
use crate::{Timestamp, Type, Value};

pub(crate) fn input(text: &str, ty: Type, settings: &FormatSettings) -> Result<Value> {
    let time_only = matches!(ty, Type::TIME | Type::TIMETZ);
    let mut reader = Reader { settings, time_only, fields: Fields::default() };
    let days = reader.read(&text.to_ascii_lowercase()).map_err(|fault| fault.report(text, ty))?;
    let Fields { special, time, zone, summer, .. } = reader.fields;
    let (time, summer) = (time.unwrap_or(0), summer.unwrap_or(0));
    let zone = zone.as_ref().unwrap_or(&settings.time_zone);
    let value = match (ty, special) {
        (Type::DATE, Some(special)) => Ok(special.date().into()),
        (_, Some(special)) => Ok(special.into_value(ty)),
        (Type::DATE, _) => Date::new(days).map(Value::Date),
        (Type::TIME, _) => Ok(Time(time).into()),
        (Type::TIMETZ, _) => {
            let local = Timestamp(days.saturating_mul(DAY).saturating_add(time));
            let offset = zone.offset_of_local(local) + (summer / SECOND) as i32;
            TimeTz::new(Time(time), offset).map(Value::TimeTz)
        }
        (Type::TIMESTAMP, _) => Timestamp::from_parts(days, time).map(Value::Timestamp),
        _ => zone.instant_of(days, time - summer).map(Value::TimestampTz),
    };
    value.map_err(|error| SqlError::new(error.code, format!("{}: \"{text}\"", error.message)))
}

#[derive(Default)]
struct Fields {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    year_form: YearForm,
    month_is_word: bool,
    /// `day` counts from the start of the year.
    day_of_year: bool,
    before_christ: Option<bool>,
    weekday: Option<()>,
    time: Option<i64>,
    /// Where AM or PM starts.
    half_day: Option<i64>,
    zone: Option<TimeZone>,
    /// What the word DST adds to the offset.
    summer: Option<i64>,
    /// `epoch` or an infinity.
    special: Option<Timestamp>,
    /// Announces the next token.
    prefix: Option<Prefix>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum YearForm {
    #[default]
    Full,
    TwoDigits,
    /// Computed, so it may be zero or negative.
    Astronomical,
}

#[derive(Clone, Copy, PartialEq)]
enum Prefix {
    Time,
    JulianDay,
}

fn fill<T>(field: &mut Option<T>, value: T) -> Parsed<()> {
    require(field.replace(value).is_none(), Fault::Syntax)
}

impl Fields {
    fn has_date(&self) -> bool {
        self.year.is_some() && self.month.is_some() && self.day.is_some()
    }

    fn has_part_of_date(&self) -> bool {
        self.year.or(self.month).or(self.day).is_some()
    }

    fn fill_date(&mut self, civil: Civil, form: YearForm) -> Parsed<()> {
        self.year_form = form;
        fill(&mut self.year, civil.year)?;
        fill(&mut self.month, civil.month)?;
        fill(&mut self.day, civil.day)
    }

    /// Checks the fields that are present. Returns the days since 2000 if all three are.
    fn days(&self) -> Parsed<Option<i64>> {
        let year = match (self.year.unwrap_or(2000), self.year_form) {
            (year, YearForm::Astronomical) => year,
            (year @ 1.., _) if self.before_christ == Some(true) => 1 - year,
            (year, YearForm::TwoDigits) if self.before_christ != Some(true) => {
                year + if year < 70 { 2000 } else { 1900 }
            }
            (0, _) => return Err(Fault::Field),
            (year, _) => year,
        };
        let civil = Civil { year, month: self.month.unwrap_or(1), day: self.day.unwrap_or(1) };
        let plausible = (1..=12).contains(&civil.month) && (1..=31).contains(&civil.day);
        require(
            self.day_of_year || if self.has_date() { civil.is_valid() } else { plausible },
            Fault::Field,
        )?;
        Ok(self.has_date().then(|| civil.days()))
    }
}

struct Reader<'a> {
    settings: &'a FormatSettings,
    time_only: bool,
    fields: Fields,
}

impl Reader<'_> {
    /// Fills the fields, and returns the days since 2000.
    fn read(&mut self, text: &str) -> Parsed<i64> {
        let tokens = lex::tokens(text)?;
        let mut rest = &tokens[..];
        if self.time_only
            && let [Token::Joined(date), Token::Clock(_), ..]
            | [Token::Joined(date), .., Token::Joined(_)] = rest
        {
            self.date(date)?;
            rest = &rest[1..];
        }
        for token in rest {
            self.token(*token)?;
        }
        let fields = &mut self.fields;
        require(fields.prefix.is_none(), Fault::Syntax)?;
        if fields.special.is_some() {
            return require(tokens.len() == 1, Fault::Syntax).map(|()| 0);
        }
        let days = fields.days()?;
        let had_time = fields.time.is_some();
        if let Some(start) = fields.half_day {
            let time = fields.time.unwrap_or(0);
            require(time < 13 * HOUR, Fault::Field)?;
            fields.time = Some(start + time % (12 * HOUR));
        }
        let zone_changes = || fields.zone.as_ref().map(TimeZone::needs_date);
        require(fields.summer.is_none() || zone_changes() == Some(false), Fault::Syntax)?;
        if !self.time_only {
            return days.ok_or(Fault::Syntax);
        }
        require(fields.time <= Some(DAY), Fault::Field)?;
        require(had_time && (days.is_some() || zone_changes() != Some(true)), Fault::Syntax)?;
        Ok(days.unwrap_or_else(|| self.now().days()))
    }

    fn now(&self) -> Timestamp {
        self.settings.time_zone.to_local(self.settings.now)
    }

    fn token(&mut self, token: Token<'_>) -> Parsed<()> {
        let fields = &mut self.fields;
        let after_date = self.time_only || (fields.month.is_some() && fields.day.is_some());
        match (token, fields.prefix.take()) {
            (Token::Number(text) | Token::Joined(text), Some(Prefix::JulianDay)) => {
                self.julian(text)
            }
            (Token::Clock(text), None | Some(Prefix::Time)) => {
                let time = lex::clock(text)?;
                require(self.time_only || time <= DAY.into(), Fault::Field)?;
                fill(&mut fields.time, time.try_into().map_err(|_| Fault::Field)?)
            }
            (Token::Joined(text), _) if !after_date || fields.special.is_some() => self.date(text),
            (Token::Joined(text), None) if text.starts_with(char::is_alphabetic) => {
                fill(&mut fields.zone, TimeZone::UTC.lookup(text).map_err(Fault::Other)?)
            }
            (Token::Joined(text), _) => {
                require(fields.time.is_none(), Fault::Syntax)?;
                let (time, west) = text.split_once('-').ok_or(Fault::Syntax)?;
                self.offset(-1, west)?;
                self.run_together(time)
            }
            (Token::Number(text), prefix) if prefix.is_some() || self.time_only => {
                self.run_together(text)
            }
            (Token::Number(text), _) => match text.find('.') {
                Some(_) if !fields.has_part_of_date() => self.date(text),
                Some(_) => self.run_together(text),
                None if text.len() >= 6
                    && (!fields.has_part_of_date() || fields.time.is_none()) =>
                {
                    self.run_together(text)
                }
                None => self.part_of_date(text),
            },
            (Token::Signed(sign, "infinity"), None) if !self.time_only => fill(
                &mut fields.special,
                if sign < 0 { Timestamp::NEG_INFINITY } else { Timestamp::INFINITY },
            ),
            (Token::Signed(sign, text), None) => self.offset(sign, text),
            (Token::Word(word), None) => self.word(word),
            (_, Some(_)) => Err(Fault::Syntax),
        }
    }

    fn word(&mut self, word: &str) -> Parsed<()> {
        if matches!(word, "now" | "yesterday" | "today" | "tomorrow") {
            self.settings.transaction_time().map_err(Fault::Other)?;
        }
        let (now, session) = (self.now(), &self.settings.time_zone);
        let (fields, dated) = (&mut self.fields, !self.time_only);
        let mut day =
            |shift| fields.fill_date(Civil::from_days(now.days() + shift), YearForm::Full);
        match word {
            "at" | "on" => Ok(()),
            "yesterday" if dated => day(-1),
            "today" if dated => day(0),
            "tomorrow" if dated => day(1),
            "now" => {
                day(0)?;
                fill(&mut fields.time, now.time().0)?;
                fill(&mut fields.zone, TimeZone::fixed(session.offset_at(self.settings.now)))
            }
            "allballs" => fill(&mut fields.time, 0).and(fill(&mut fields.zone, TimeZone::UTC)),
            "epoch" if dated => fill(&mut fields.special, Timestamp::UNIX_EPOCH),
            "infinity" if dated => fill(&mut fields.special, Timestamp::INFINITY),
            "am" => fill(&mut fields.half_day, 0),
            "pm" => fill(&mut fields.half_day, 12 * HOUR),
            "ad" | "bc" => fill(&mut fields.before_christ, word == "bc"),
            "dst" => fill(&mut fields.summer, HOUR),
            "t" if !dated || fields.has_date() => fill(&mut fields.prefix, Prefix::Time),
            "j" | "jd" | "julian" => fill(&mut fields.prefix, Prefix::JulianDay),
            _ if dated && lex::is_weekday(word) => fill(&mut fields.weekday, ()),
            _ => {
                let Some(month) = lex::month(word).filter(|_| dated) else {
                    return fill(
                        &mut fields.zone,
                        session.lookup(word).map_err(|_| Fault::Syntax)?,
                    );
                };
                // In "8 January", we took the 8 for the month.
                if !fields.month_is_word && fields.day.is_none() {
                    fields.day = fields.month.take_if(|number| (1..=31).contains(number));
                }
                fields.month_is_word = true;
                fill(&mut fields.month, month)
            }
        }
    }

    /// Reads a whole date with separators. A month's name goes first, since it is unambiguous.
    fn date(&mut self, text: &str) -> Parsed<()> {
        let parts =
            || text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| !part.is_empty());
        let is_word = |part: &&str| part.starts_with(char::is_alphabetic);
        for word in parts().filter(is_word) {
            fill(&mut self.fields.month, lex::month(word).ok_or(Fault::Syntax)?)?;
            self.fields.month_is_word = true;
        }
        for part in parts().filter(|part| !is_word(part)) {
            self.part_of_date(part)?;
        }
        let fields = &self.fields;
        let others = fields.time.or(fields.half_day).is_some()
            || fields.weekday.is_some()
            || fields.before_christ.is_some();
        require(fields.has_date() && !others, Fault::Syntax)
    }

    /// Decides whether a number is the year, the month or the day.
    fn part_of_date(&mut self, text: &str) -> Parsed<()> {
        let (value, fields) = (number(text)?, &mut self.fields);
        let (order, long) = (self.settings.date_style.order, text.len() > 2);
        let like_year = long || order == DateOrder::Ymd;
        if fields.year.is_none() {
            fields.year_form = if long { YearForm::Full } else { YearForm::TwoDigits };
        }
        let field = match (fields.year, fields.month, fields.day) {
            (Some(_), Some(_), Some(_)) => return self.run_together(text),
            (Some(_), None, None) if text.len() == 3 && (1..=366).contains(&value) => {
                (fields.month, fields.day_of_year) = (Some(1), true);
                &mut fields.day
            }
            // In "08-Jan-1999" under YMD, we took the 08 for the year.
            (Some(day), Some(_), None)
                if long && fields.month_is_word && fields.year_form == YearForm::TwoDigits =>
            {
                (fields.day, fields.year_form) = (Some(day), YearForm::Full);
                &mut fields.year
            }
            (None, month, None) if like_year && (month.is_none() || fields.month_is_word) => {
                &mut fields.year
            }
            (None, None, None) if order == DateOrder::Dmy => &mut fields.day,
            (_, None, _) => &mut fields.month,
            (_, _, None) => &mut fields.day,
            (None, _, _) => &mut fields.year,
        };
        *field = Some(value);
        Ok(())
    }

    /// Reads `19990108`, `040506.789` or `0405`.
    fn run_together(&mut self, text: &str) -> Parsed<()> {
        let (whole, fraction) = split_fraction(text)?;
        let thirds = |number: i64| [number / 10_000, number / 100 % 100, number % 100];
        if whole == text && text.len() >= 6 && !self.time_only && !self.fields.has_date() {
            let [year, month, day] = thirds(lex::long_number(text)?);
            let form = if text.len() == 6 { YearForm::TwoDigits } else { YearForm::Full };
            return self.fields.fill_date(Civil { year, month, day }, form);
        }
        let [hours, minutes, seconds] = match whole.len() {
            6 => thirds(number(whole)?),
            4 => thirds(number(whole)? * 100),
            _ => return Err(Fault::Syntax),
        };
        require(!self.time_only || (minutes < 60 && seconds <= 60), Fault::Field)?;
        fill(
            &mut self.fields.time,
            hours * HOUR + minutes * MINUTE + seconds * SECOND + to_micros(fraction),
        )
    }

    fn julian(&mut self, mut text: &str) -> Parsed<()> {
        if let Some((day, west)) = text.split_once('-') {
            self.offset(-1, west)?;
            text = day;
        }
        let (whole, fraction) = split_fraction(text)?;
        if whole != text {
            fill(&mut self.fields.time, (fraction * DAY as f64) as i64)?;
        }
        self.fields
            .fill_date(Civil::from_days(number(whole)? - JULIAN_2000), YearForm::Astronomical)
    }

    /// Reads `8`, `0800`, `08:00` or `08:00:00`.
    fn offset(&mut self, sign: i64, text: &str) -> Parsed<()> {
        let end = text.find(|c| !matches!(c, '0'..='9' | ':')).unwrap_or(text.len());
        let mut parts = text[..end].split(':');
        let mut next = || number(parts.next().unwrap_or("")).map_err(|_| Fault::Offset);
        let (mut hours, mut minutes, seconds) = (next()?, next()?, next()?);
        if text.len() > 2 && crate::text::is_digits(text) {
            (hours, minutes) = (hours / 100, hours % 100);
        }
        require(hours < 16 && minutes < 60 && seconds < 60, Fault::Offset)?;
        require(end == text.len() && parts.next().is_none(), Fault::Syntax)?;
        fill(
            &mut self.fields.zone,
            TimeZone::fixed((sign * (hours * 3600 + minutes * 60 + seconds)) as i32),
        )
    }
}
