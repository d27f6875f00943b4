//! `to_char` and `to_number` for numbers.

use quorate_sql_types::{Numeric, Result, SqlError, SqlState, Value};

use super::{Field, Item, items, ordinal_suffix, take_char};
use crate::call::Call;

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
                "9" | "0" if template.sign == "PR" => {
                    return syntax("digits must be ahead of \"PR\"");
                }
                "9" | "0" => {
                    template.places.push_str(pattern);
                    template.sign_leads |= template.sign == "S" && !after_point;
                }
                "." | "D" if std::mem::replace(&mut after_point, true) => {
                    return syntax("multiple decimal points");
                }
                "." | "D" => template.places.push('.'),
                "S" | "MI" | "PL" | "SG" | "PR" if template.sign.is_empty() => {
                    template.sign = pattern;
                }
                "S" | "MI" | "PL" | "SG" | "PR" => {
                    return Err(SqlError::unsupported("a template with two signs"));
                }
                "FM" => template.compact = true,
                "EEEE" | "RN" | "V" => {
                    return Err(SqlError::unsupported(format_args!("the pattern {pattern}")));
                }
                _ => {}
            }
        }
        Ok(template)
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
    let template = Template::new(call.text(1)?)?;
    let decimals = decimals(call.value(0)?, template.size().1)?;
    let number = rounded(call.value(0)?, decimals)?;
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
            "L" => out.push(' '),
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
    Ok(out.into())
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
    let mut reader =
        Reader { rest: call.text(0)?, sign: None, digits: String::new(), decimals: None };
    for item in &template.items {
        match if let Item::Field(field) = item { field.pattern } else { "" } {
            "" => _ = take_char(&mut reader.rest),
            pattern @ ("9" | "0" | "." | "D") => reader.place(&template, pattern),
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
    Ok(if matches!(reader.sign, Some('-' | '<')) { number.negate() } else { number }.into())
}
