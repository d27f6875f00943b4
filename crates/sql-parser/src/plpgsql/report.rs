//! RAISE and GET DIAGNOSTICS.

use quorate_sql_types::{Result, Severity, SqlState};

use super::condition::codes_named;
use super::{CurrentItem, Diagnostic, ErrorField, Fragment, Parser, Raise, RaiseOption};
use super::{StatementKind, error_at};
use crate::lexer::Kind;

const LEVELS: [(&str, Option<Severity>); 6] = [
    ("debug", Some(Severity::Debug)),
    ("log", Some(Severity::Log)),
    ("info", Some(Severity::Info)),
    ("notice", Some(Severity::Notice)),
    ("warning", Some(Severity::Warning)),
    ("exception", None),
];

const OPTIONS: [(&str, ErrorField); 9] = [
    ("errcode", ErrorField::Code),
    ("message", ErrorField::Message),
    ("detail", ErrorField::Detail),
    ("hint", ErrorField::Hint),
    ("column", ErrorField::Column),
    ("constraint", ErrorField::Constraint),
    ("datatype", ErrorField::Datatype),
    ("table", ErrorField::Table),
    ("schema", ErrorField::Schema),
];

const CURRENT_ITEMS: [(&str, CurrentItem); 3] = [
    ("row_count", CurrentItem::RowCount),
    ("pg_context", CurrentItem::Context),
    ("pg_routine_oid", CurrentItem::RoutineOid),
];

const STACKED_ITEMS: [(&str, ErrorField); 11] = [
    ("returned_sqlstate", ErrorField::Code),
    ("message_text", ErrorField::Message),
    ("pg_exception_detail", ErrorField::Detail),
    ("pg_exception_hint", ErrorField::Hint),
    ("pg_exception_context", ErrorField::Context),
    ("pg_context", ErrorField::HandlerContext),
    ("column_name", ErrorField::Column),
    ("constraint_name", ErrorField::Constraint),
    ("pg_datatype_name", ErrorField::Datatype),
    ("table_name", ErrorField::Table),
    ("schema_name", ErrorField::Schema),
];

/// Splits a format at each `%`. Two of them stand for the character itself.
fn split_format(format: &str) -> Vec<String> {
    let (mut texts, mut text) = (Vec::new(), String::new());
    let mut characters = quorate_sql_types::work::stepping(format.chars()).peekable();
    while let Some(character) = characters.next() {
        if character == '%' && characters.next_if_eq(&'%').is_none() {
            texts.push(std::mem::take(&mut text));
        } else {
            text.push(character);
        }
    }
    texts.push(text);
    texts
}

impl Parser<'_> {
    fn eat_listed<T: Copy>(&mut self, table: &[(&'static str, T)]) -> Option<(&'static str, T)> {
        table.iter().copied().find(|(keyword, _)| self.eat(keyword))
    }

    /// The string after SQLSTATE.
    pub(super) fn sqlstate(&mut self) -> Result<SqlState> {
        if self.kind(0) != Kind::String {
            return Err(self.syntax_error());
        }
        let code = SqlState::from_code(&self.token(0).text);
        let code = code.ok_or_else(|| self.error_near("invalid SQLSTATE code"))?;
        self.advance();
        Ok(code)
    }

    pub(super) fn raise(&mut self) -> Result<StatementKind> {
        if self.peek(";") {
            return Ok(StatementKind::RaiseAgain);
        }
        let severity = self.eat_listed(&LEVELS).and_then(|(_, severity)| severity);
        let (mut condition, mut format, mut arguments) = (None, Vec::new(), Vec::new());
        if let Some(text) = self.eat_string() {
            format = split_format(&text);
            while self.eat(",") {
                arguments.push(self.expression_until(&[";", ",", "using"])?);
            }
            if matches!(self.symbol(0), ";" | "using") && arguments.len() + 1 != format.len() {
                let amount = if arguments.len() < format.len() { "few" } else { "many" };
                let message = format!("too {amount} parameters specified for RAISE");
                return Err(self.error(message));
            }
        } else if self.eat("sqlstate") {
            condition = Some(self.sqlstate()?.to_string());
        } else if !self.peek("using") {
            let name = self.name()?;
            codes_named(&name.name).map_err(|error| error.with_position(name.position))?;
            condition = Some(name.name);
        }
        let options = if self.eat("using") { self.separated(Self::option)? } else { Vec::new() };
        Ok(StatementKind::Raise(Raise { severity, condition, format, arguments, options }))
    }

    fn option(&mut self) -> Result<RaiseOption<Fragment>> {
        let Some((keyword, field)) = self.eat_listed(&OPTIONS) else {
            return Err(self.error_near("unrecognized RAISE statement option"));
        };
        self.expect_any(&["=", ":="])?;
        Ok(RaiseOption { keyword, field, value: self.expression_until(&[";", ","])? })
    }

    pub(super) fn diagnostics(&mut self) -> Result<StatementKind> {
        let area = self.eat_any(&["current", "stacked"]);
        self.expect("diagnostics")?;
        if area == Some("stacked") {
            self.separated(|parser| parser.diagnostic(&STACKED_ITEMS, "STACKED"))
                .map(StatementKind::StackedDiagnostics)
        } else {
            self.separated(|parser| parser.diagnostic(&CURRENT_ITEMS, "CURRENT"))
                .map(StatementKind::Diagnostics)
        }
    }

    fn diagnostic<Item: Copy>(
        &mut self,
        items: &[(&'static str, Item)],
        area: &str,
    ) -> Result<Diagnostic<Item>> {
        let target = self.path()?;
        self.expect_any(&["=", ":="])?;
        if let Some((_, item)) = self.eat_listed(items) {
            return Ok(Diagnostic { target, item });
        }
        let (position, name) = (self.position(), self.symbol(0).to_ascii_uppercase());
        if self.eat_listed(&CURRENT_ITEMS).is_none() && self.eat_listed(&STACKED_ITEMS).is_none() {
            return Err(self.error_near("unrecognized GET DIAGNOSTICS item"));
        }
        let message = format!("diagnostics item {name} is not allowed in GET {area} DIAGNOSTICS");
        Err(error_at(position, message))
    }
}
