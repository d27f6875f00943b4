//! `to_char` and `to_number` for numbers.

use quorate_sql_types::{Numeric, Result, SqlError, SqlState, Value};

use super::notation::{ROMAN_WIDTH, parse_roman, roman, scientific};
use super::{Field, Item, items, ordinal_suffix, take_char};
use crate::call::Call;
use crate::scalar::transcendental::power;

const PATTERNS: &[&str] = &[
    "9", "0", ".", ",", "B", "C", "D", "EEEE", "FM", "G", "L", "MI", "PL", "PR", "RN", "SG", "SP",
    "S", "TH", "V",
];

#[derive(Default)]
struct Template {
    items: Vec<Item>,
    /// Its nines and zeros, and its point.
    places: String,
    /// The pattern for the sign, if any.
    sign: &'static str,
    /// S comes before a digit of the whole part.
    sign_leads: bool,
    /// FM
    compact: bool,
    notation: Notation,
    /// After V, the number of places. The value is multiplied by this power of ten.
    shift: Option<i32>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Notation {
    #[default]
    Decimal,
    /// EEEE
    Scientific,
    /// RN
    Roman,
}

/// What one place of the template shows.
#[derive(Clone, Copy, PartialEq)]
enum Cell {
    Blank,
    Omitted,
    Shown(char),
}

impl Template {
    fn new(text: &str) -> Result<Self> {
        let mut template = Self { items: items(text, PATTERNS)?, ..Self::default() };
        let syntax = |message| Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        let mut after_point = false;
        for item in &template.items {
            let Item::Field(Field { pattern, .. }) = *item else { continue };
            match pattern {
                _ if template.notation == Notation::Scientific => {
                    return syntax("no pattern can follow \"EEEE\"");
                }
                "9" | "0" if template.sign == "PR" => {
                    return syntax("no digit can follow \"PR\"");
                }
                "9" | "0" => {
                    template.places.push_str(pattern);
                    template.shift = template.shift.map(|places| places + 1);
                    template.sign_leads |= template.sign == "S" && !after_point;
                }
                "." | "D" if std::mem::replace(&mut after_point, true) => {
                    return syntax("multiple decimal points");
                }
                "." | "D" => template.places.push('.'),
                "S" | "MI" | "PL" | "SG" | "PR" if template.sign.is_empty() => {
                    template.sign = pattern;
                }
                "PL" if matches!(template.sign, "MI" | "PL" | "SG") => {}
                "MI" | "SG" if matches!(template.sign, "MI" | "PL" | "SG") => {
                    template.sign = pattern;
                }
                "S" | "MI" | "PL" | "SG" | "PR" => {
                    return syntax("\"S\" and \"PR\" allow no other sign");
                }
                "FM" => template.compact = true,
                "V" => template.shift = template.shift.or(Some(0)),
                "EEEE" | "RN" if template.notation == Notation::Roman => {
                    return syntax("\"RN\" allows no other notation");
                }
                "EEEE" => template.notation = Notation::Scientific,
                "RN" => template.notation = Notation::Roman,
                _ => {}
            }
        }
        template.check_combination().map(|()| template)
    }

    fn check_combination(&self) -> Result<()> {
        let has_blank =
            self.items.iter().any(|item| matches!(item, Item::Field(Field { pattern: "B", .. })));
        let is_plain = self.sign.is_empty() && self.shift.is_none() && !has_blank;
        let message = match self.notation {
            Notation::Decimal if self.shift.is_some() && self.places.contains('.') => {
                "cannot use \"V\" and decimal point together"
            }
            Notation::Scientific if !is_plain || self.compact => {
                "\"EEEE\" does not combine with these patterns"
            }
            Notation::Roman if !is_plain || self.places.contains(['0', '.']) => {
                "\"RN\" does not combine with these patterns"
            }
            _ => return Ok(()),
        };
        Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
    }

    /// The numbers of digits before and after the point.
    fn size(&self) -> (usize, usize) {
        let (whole, fraction) = self.places.split_once('.').unwrap_or((&self.places, ""));
        (whole.len(), fraction.len())
    }

    /// Aligns the digits with the places. There are fewer cells if the digits run out.
    fn cells(&self, digits: &str, decimals: usize) -> Vec<Cell> {
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let width = self.size().0;
        let Some(padding) = width.checked_sub(whole.len()) else {
            let places = self.places.chars().take(width + 1 + decimals);
            return places.map(|c| Cell::Shown(if c == '.' { c } else { '#' })).collect();
        };
        let first_zero = self.places[..width].find('0').unwrap_or(width);
        let mut cells: Vec<_> = (0..padding)
            .map(|at| if at < first_zero { Cell::Blank } else { Cell::Shown('0') })
            .collect();
        cells.extend(digits.chars().map(Cell::Shown));
        if fraction.is_empty() {
            return cells;
        }
        let mut kept = fraction.len();
        if self.compact {
            kept = kept.min(
                fraction
                    .trim_end_matches('0')
                    .len()
                    .max(self.places[width..].rfind('0').unwrap_or(0)),
            );
            cells[width + 1 + kept..].fill(Cell::Omitted);
        }
        if whole == "0" && first_zero == width && kept > 0 {
            cells[padding] = Cell::Blank;
        }
        cells
    }
}

/// A float gets no more decimals than its type has reliable digits.
fn decimals(value: &Value, wanted: usize) -> Result<usize> {
    let reliable = match value {
        Value::Float4(_) => f32::DIGITS,
        Value::Float8(_) => f64::DIGITS,
        _ => return Ok(wanted),
    };
    Ok(wanted
        .min((reliable as usize).saturating_sub(rounded(value, 0)?.trim_start_matches('-').len())))
}

fn rounded(value: &Value, decimals: usize) -> Result<String> {
    Ok(match value {
        Value::Float4(number) => rounded(&f64::from(*number).into(), decimals)?,
        Value::Float8(number) => format!("{number:.decimals$}").replace("inf", "Infinity"),
        Value::Numeric(number) => number.round(decimals as i32)?.to_string(),
        _ => rounded(&Numeric::from(value.as_int().unwrap_or(0)).into(), decimals)?,
    })
}

pub(super) fn to_char(call: &mut Call<'_>) -> Result<Value> {
    let (value, template) = (call.value(0)?, Template::new(call.text(1)?)?);
    let (whole, decimals) = template.size();
    let currency = call.context.settings().monetary_locale.currency_symbol();
    Ok(Value::from(match (template.notation, template.shift) {
        (Notation::Decimal, None) => write_decimal(value, &template, currency)?,
        (Notation::Decimal, Some(places)) => {
            write_decimal(&shifted(value, places)?, &template, currency)?
        }
        (Notation::Scientific, _) => scientific(value, whole, decimals)?,
        (Notation::Roman, _) => write_roman(value, &template, currency)?,
    }))
}

fn shifted(value: &Value, places: i32) -> Result<Value> {
    Ok(match value {
        Value::Float4(number) => (number * 10_f32.powi(places)).into(),
        Value::Float8(number) => (number * 10_f64.powi(places)).into(),
        Value::Numeric(number) => number.multiply(&Numeric::parse(&format!("1e{places}"))?)?.into(),
        _ => shifted(&Numeric::from(value.as_int().unwrap_or(0)).into(), places)?,
    })
}

fn write_roman(value: &Value, template: &Template, currency: char) -> Result<String> {
    let numeral = roman(rounded(value, 0)?.parse().ok());
    let width = if template.compact { 0 } else { ROMAN_WIDTH };
    let pieces = template.items.iter().map(|item| match *item {
        Item::Field(Field { pattern: "RN", case, .. }) => case.apply(&format!("{numeral:>width$}")),
        Item::Field(Field { pattern: "L", .. }) => currency.into(),
        Item::Field(_) => String::new(),
        Item::Literal(c) | Item::Quoted(c) => c.into(),
    });
    Ok(pieces.collect())
}

fn write_decimal(value: &Value, template: &Template, currency: char) -> Result<String> {
    let decimals = decimals(value, template.size().1)?;
    let number = rounded(value, decimals)?;
    let (negative, cells) =
        (number.starts_with('-'), template.cells(number.trim_start_matches('-'), decimals));
    let has_point = cells.contains(&Cell::Shown('.'));
    let (blank, sign) = (if template.compact { "" } else { " " }, if negative { "-" } else { "+" });
    // These signs stand next to the digits, wherever those start and end.
    let (mut before, after) = match (template.sign, negative) {
        ("S", _) if template.sign_leads => (sign, ""),
        ("S", _) => ("", sign),
        ("PR", true) => ("<", ">"),
        ("PR", false) => (blank, blank),
        ("MI" | "SG", _) => ("", ""),
        _ => (if negative { sign } else { blank }, ""),
    };
    let (mut out, mut used) = (String::new(), 0);
    for item in &template.items {
        let field = match *item {
            Item::Field(field) => field,
            Item::Literal(c) | Item::Quoted(c) => {
                out.push(c);
                continue;
            }
        };
        match field.pattern {
            "9" | "0" | "." | "D" => {
                match cells.get(used) {
                    None if template.compact && has_point && field.pattern == "9" => {}
                    None => break,
                    Some(Cell::Omitted) => {}
                    Some(Cell::Blank) => out.push_str(blank),
                    Some(Cell::Shown(c)) => {
                        out.extend(std::mem::take(&mut before).chars().chain([*c]));
                    }
                }
                used += 1;
                if used == cells.len() && (has_point || used == template.places.len()) {
                    out.push_str(after);
                }
            }
            "," | "G" if matches!(cells.get(..used), Some([.., Cell::Shown(c)]) if *c != '.') => {
                out.push(',');
            }
            "MI" | "SG" if negative => out.push('-'),
            "PL" | "SG" if !negative => out.push('+'),
            "," | "G" | "MI" | "PL" => out.push_str(blank),
            "L" => out.push(currency),
            "TH" if negative
                || template.places.contains('.')
                || cells.first() == Some(&Cell::Shown('#')) => {}
            "TH" if cells.is_empty() || number.ends_with(char::is_alphabetic) => {
                return Err(SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("\"{number}\" is not a number"),
                ));
            }
            "TH" => out.push_str(&field.case.apply(ordinal_suffix(&number))),
            _ => {}
        }
    }
    Ok(out)
}

struct Reader<'a> {
    rest: &'a str,
    sign: Option<char>,
    digits: String,
    /// The number of digits after the point, once there is one.
    decimals: Option<usize>,
}

impl Reader<'_> {
    fn take(&mut self, wanted: &dyn Fn(char) -> bool) -> Option<char> {
        self.rest.starts_with(wanted).then(|| take_char(&mut self.rest))?
    }

    fn take_sign(&mut self, signs: &str) {
        self.sign = self.sign.or_else(|| self.take(&|c| signs.contains(c)));
    }

    fn skip_decoration(&mut self) {
        self.take(&|c| !"0123456789.,+-".contains(c));
    }

    /// A place takes one character, and ignores it unless it belongs to a number.
    fn place(&mut self, template: &Template, pattern: &str) {
        self.take(&|c| c == ' ');
        if self.digits.is_empty() && matches!(pattern, "9" | "0") {
            self.take_sign(if template.sign == "PR" { "+-<" } else { "+-" });
        }
        match take_char(&mut self.rest) {
            Some(digit @ '0'..='9') if self.decimals != Some(template.size().1) => {
                self.digits.push(digit);
                self.decimals = self.decimals.map(|count| count + 1);
            }
            Some('.') if self.decimals.is_none() && template.places.contains('.') => {
                self.decimals = Some(0);
            }
            Some(sign @ ('+' | '-'))
                if matches!(template.sign, "MI" | "PL" | "SG") && !self.digits.is_empty() =>
            {
                self.sign.get_or_insert(sign);
            }
            _ => return,
        }
        if template.sign == "S" && !self.digits.is_empty() {
            self.take_sign("+-");
        }
    }
}

pub(super) fn to_number(call: &mut Call<'_>) -> Result<Value> {
    if call.text(1)?.is_empty() {
        return Ok(Value::Null);
    }
    let template = Template::new(call.text(1)?)?;
    if template.notation == Notation::Scientific {
        return Err(SqlError::unsupported_by_postgres("the pattern EEEE for input"));
    }
    let mut reader =
        Reader { rest: call.text(0)?, sign: None, digits: String::new(), decimals: None };
    for item in &template.items {
        match if let Item::Field(field) = item { field.pattern } else { "" } {
            "" => _ = take_char(&mut reader.rest),
            pattern @ ("9" | "0" | "." | "D") => reader.place(&template, pattern),
            "RN" => return Ok(Numeric::from(parse_roman(reader.rest)?).into()),
            "," | "G" => _ = reader.take(&|c| c == ',' && !template.compact),
            "MI" | "SG" if reader.rest.starts_with('-') => {
                reader.sign = take_char(&mut reader.rest);
            }
            "PL" | "SG" if reader.rest.starts_with('+') => {
                reader.sign = take_char(&mut reader.rest);
            }
            "L" | "MI" | "PL" | "SG" => reader.skip_decoration(),
            "TH" if !template.places.contains('.') => (0..2).for_each(|_| reader.skip_decoration()),
            _ => {}
        }
    }
    let (whole, fraction) =
        reader.digits.split_at(reader.digits.len() - reader.decimals.unwrap_or(0));
    let number = Numeric::parse(&format!("{whole}.{fraction}"))?;
    if whole.trim_start_matches('0').len() > template.size().0 {
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow"));
    }
    let number = match template.shift {
        Some(places) => number.multiply(&power(&10.into(), &i64::from(-places).into())?)?,
        None => number,
    };
    Ok(if matches!(reader.sign, Some('-' | '<')) { number.negate() } else { number }.into())
}
