//! Reads paths and queries.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::{Formula, LABELS_MAX, LabelPattern, Level, Query, QueryTree};
use crate::{Result, SqlError, SqlState, Type, Value, work};

const LABEL_CHARACTERS_MAX: usize = 1000;
/// The longest label in an `ltxtquery`.
const OPERAND_BYTES_MAX: usize = 255;
/// Parentheses and negations can nest so deeply.
const DEPTH_MAX: usize = 100;

/// Reads an `ltree`.
///
/// # Errors
/// 42601, 42622 for a long label, and 54000 for too many labels.
pub fn parse_path(text: &str) -> Result<Value> {
    if !text.is_empty() {
        Parser::new(text, Type::LTREE).dotted("labels", |parser| parser.label().map(drop))?;
    }
    Ok(Value::Ltree(text.into()))
}

pub(crate) fn parse_levels(text: &str) -> Result<Value> {
    let levels = Parser::new(text, Type::LQUERY).dotted("items", Parser::level)?;
    Ok(query(text, QueryTree::Levels(levels)))
}

pub(crate) fn parse_formula(text: &str) -> Result<Value> {
    let mut parser = Parser::new(text, Type::LTXTQUERY);
    let formula = parser.alternatives(0)?;
    if !parser.rest.is_empty() {
        return Err(syntax("syntax error"));
    }
    Ok(query(text, QueryTree::Formula(formula)))
}

fn query(text: &str, tree: QueryTree) -> Value {
    Value::LtreeQuery(Arc::new(Query { source: text.into(), tree }))
}

fn syntax(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn is_in_label(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '-')
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    ty: Type,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, ty: Type) -> Self {
        Self { text, rest: text, ty }
    }

    fn eat(&mut self, wanted: char) -> bool {
        self.rest.strip_prefix(wanted).map(|rest| self.rest = rest).is_some()
    }

    fn take_while(&mut self, belongs: fn(char) -> bool) -> &'a str {
        let other = work::stepping(self.rest.char_indices()).find(|(_, next)| !belongs(*next));
        let taken;
        (taken, self.rest) = self.rest.split_at(other.map_or(self.rest.len(), |(end, _)| end));
        taken
    }

    fn position(&self) -> usize {
        self.text[..self.text.len() - self.rest.len()].chars().count() + 1
    }

    fn unexpected(&self) -> SqlError {
        if self.rest.is_empty() {
            syntax(&format!("{} syntax error", self.ty)).with_detail("The text ends too early.")
        } else {
            syntax(&format!("{} syntax error at character {}", self.ty, self.position()))
        }
    }

    fn list<T>(
        &mut self,
        separator: char,
        item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads the whole text.
    fn dotted<T>(mut self, noun: &str, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let (ty, count) = (self.ty, work::stepping(self.text.split('.')).count());
        if count > LABELS_MAX {
            return Err(SqlError::shared_limit(format!(
                "number of {ty} {noun} ({count}) exceeds the maximum allowed ({LABELS_MAX})"
            )));
        }
        let items = self.list('.', item)?;
        if self.rest.is_empty() { Ok(items) } else { Err(self.unexpected()) }
    }

    fn label(&mut self) -> Result<&'a str> {
        let label = self.take_while(is_in_label);
        match label.chars().count() {
            0 => Err(self.unexpected()),
            _ if self.ty == Type::LTXTQUERY && label.len() > OPERAND_BYTES_MAX => {
                Err(SqlError::invalid_parameter("operand is too long"))
            }
            1..=LABEL_CHARACTERS_MAX => Ok(label),
            length => {
                let limit = format!("must be at most {LABEL_CHARACTERS_MAX}");
                let detail = format!(
                    "The label has {length} characters, but its length {limit}. See character {}.",
                    self.position()
                );
                Err(SqlError::new(SqlState::NAME_TOO_LONG, "label string is too long")
                    .with_detail(detail))
            }
        }
    }

    fn pattern(&mut self) -> Result<LabelPattern> {
        let text = self.label()?.into();
        let modifiers = self.take_while(|next| matches!(next, '*' | '@' | '%'));
        let [is_prefix, ignores_case, is_by_words] =
            ['*', '@', '%'].map(|sign| modifiers.contains(sign));
        Ok(LabelPattern { text, is_prefix, ignores_case, is_by_words })
    }

    fn level(&mut self) -> Result<Level> {
        let is_negated = self.eat('!');
        let is_star = !is_negated && self.eat('*');
        let choices = if is_star { Vec::new() } else { self.list('|', Self::pattern)? };
        let repeats = self.eat('{').then(|| self.repeats()).transpose()?;
        Ok(Level { choices, is_negated, repeats })
    }

    fn repeats(&mut self) -> Result<RangeInclusive<usize>> {
        let least = self.limit()?;
        let most = if self.eat(',') { self.limit()?.or(Some(LABELS_MAX)) } else { least };
        let (least, most) = (least.unwrap_or(0), most.ok_or_else(|| self.unexpected())?);
        if least > most {
            return Err(syntax("lquery syntax error")
                .with_detail(format!("The minimum {least} is above the maximum {most}.")));
        }
        if self.eat('}') { Ok(least..=most) } else { Err(self.unexpected()) }
    }

    fn limit(&mut self) -> Result<Option<usize>> {
        let digits = self.take_while(|next| next.is_ascii_digit());
        match digits.parse() {
            _ if digits.is_empty() => Ok(None),
            Ok(limit @ 0..=LABELS_MAX) => Ok(Some(limit)),
            _ => Err(SqlError::shared_limit("lquery syntax error")
                .with_detail(format!("A level can match at most {LABELS_MAX} labels."))),
        }
    }

    fn alternatives(&mut self, depth: usize) -> Result<Formula> {
        let joined = |mut parts: Vec<Formula>, join: fn(Vec<Formula>) -> Formula| {
            if parts.len() == 1 { parts.remove(0) } else { join(parts) }
        };
        let conjunction = |parser: &mut Self| {
            Ok(joined(parser.list('&', |parser| parser.operand(depth))?, Formula::All))
        };
        Ok(joined(self.list('|', conjunction)?, Formula::Any))
    }

    fn operand(&mut self, depth: usize) -> Result<Formula> {
        if depth > DEPTH_MAX {
            return Err(SqlError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "ltxtquery is nested too deeply",
            ));
        }
        self.take_while(|next| next.is_ascii() && next.is_whitespace());
        let operand = if self.eat('!') {
            Formula::Not(self.operand(depth + 1)?.into())
        } else if self.eat('(') {
            let inner = self.alternatives(depth + 1)?;
            self.eat(')').then_some(inner).ok_or_else(|| syntax("syntax error"))?
        } else if self.rest.starts_with(is_in_label) {
            Formula::Label(self.pattern()?)
        } else {
            return Err(syntax("operand syntax error"));
        };
        self.take_while(|next| next == ' ');
        Ok(operand)
    }
}
