//! RAISE, ASSERT and GET DIAGNOSTICS.

use quorate_sql_parser::plpgsql::{CurrentItem, ErrorField, Raise, RaiseOption, condition_code};
use quorate_sql_types::{Notice, Report, Result, Severity, SqlError, SqlState};
use quorate_sql_types::{Type, Value, check_size};

use super::{Machine, Typed};
use crate::plpgsql::error;
use crate::plpgsql::program::Expression;

/// `None` for the code and the message, which every report has.
fn optional_field(report: &mut Report, field: ErrorField) -> Option<&mut Option<String>> {
    Some(match field {
        ErrorField::Code | ErrorField::Message => return None,
        ErrorField::Detail => &mut report.detail,
        ErrorField::Hint => &mut report.hint,
        ErrorField::Context | ErrorField::HandlerContext => &mut report.context,
        ErrorField::Column => &mut report.column,
        ErrorField::Constraint => &mut report.constraint,
        ErrorField::Datatype => &mut report.datatype,
        ErrorField::Table => &mut report.table,
        ErrorField::Schema => &mut report.schema,
    })
}

fn empty_report() -> SqlError {
    SqlError::new(SqlState::SUCCESSFUL_COMPLETION, "")
}

impl Machine<'_> {
    pub(super) async fn notify(&mut self, Notice { severity, report }: Notice) -> Result<()> {
        let report = self.runtime.programs().calls.trace(report, self.level + 1);
        self.runtime.notice(Notice { severity, report }).await
    }

    pub(super) async fn raise(&mut self, raise: &Raise<Box<Expression>>) -> Result<()> {
        let (mut report, mut condition) = (empty_report(), raise.condition.clone());
        let mut message = raise.format.first().cloned();
        if let Some(message) = &mut message {
            for (argument, after) in raise.arguments.iter().zip(&raise.format[1..]) {
                // An index refuses to print some names, which is needless for a dropped notice.
                let text = if raise.severity.is_some() && self.runtime.drops_notices() {
                    self.evaluate(argument).await.map(|_| None)?
                } else {
                    self.text(argument).await?
                };
                message.extend([text.as_deref().unwrap_or("<NULL>"), after]);
                check_size(message.len())?;
            }
        }
        for RaiseOption { keyword, field, value } in &raise.options {
            let text = self.text(value).await?.ok_or_else(|| {
                error!(NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null")
            })?;
            let required = if *field == ErrorField::Code { &mut condition } else { &mut message };
            if optional_field(&mut report, *field).unwrap_or(required).replace(text).is_some() {
                let keyword = keyword.to_ascii_uppercase();
                return Err(error!(SYNTAX_ERROR, "RAISE option already specified: {keyword}"));
            }
        }
        let code = condition.as_deref().map_or(Ok(report.code), condition_code)?;
        report.code = match (code, raise.severity) {
            (SqlState::SUCCESSFUL_COMPLETION, None) => SqlState::RAISE_EXCEPTION,
            (SqlState::SUCCESSFUL_COMPLETION, Some(Severity::Warning)) => SqlState::WARNING,
            _ => code,
        };
        report.message = message.or(condition).unwrap_or_else(|| report.code.to_string());
        report.is_raised = true;
        match raise.severity {
            Some(severity) => self.notify(Notice { severity, report }).await,
            None => Err(report),
        }
    }

    pub(super) async fn assert(
        &mut self,
        condition: &Expression,
        message: Option<&Expression>,
    ) -> Result<()> {
        let setting = self.runtime.host().setting("plpgsql.check_asserts");
        if setting.is_ok_and(|value| value == "off") || self.holds(condition).await? {
            return Ok(());
        }
        let message = if let Some(message) = message { self.text(message).await? } else { None };
        Err(error!(ASSERT_FAILURE, "{}", message.as_deref().unwrap_or("assertion failed")))
    }

    fn context(&mut self) -> String {
        let mut report = self.runtime.programs().calls.trace(empty_report(), self.level + 1);
        report.context.take().unwrap_or_default()
    }

    pub(super) fn diagnostic(&mut self, item: CurrentItem) -> Typed {
        match item {
            CurrentItem::RowCount => Typed::new(self.row_count as i64, Type::INT8),
            CurrentItem::Context => Typed::new(self.context(), Type::TEXT),
            CurrentItem::RoutineOid => {
                Typed::new(Value::Oid(self.call.map_or(0, |call| call.routine.oid)), Type::OID)
            }
        }
    }

    pub(super) fn stacked_diagnostic(&mut self, field: ErrorField) -> Result<String> {
        let error = self.caught_error("GET STACKED DIAGNOSTICS")?;
        // The error has passed only the calls from here inwards.
        let mut error = self.runtime.programs().calls.trace(error, self.level);
        Ok(match field {
            ErrorField::Code => error.code.to_string(),
            ErrorField::Message => std::mem::take(&mut error.message),
            ErrorField::HandlerContext => self.context(),
            _ => optional_field(&mut error, field).and_then(Option::take).unwrap_or_default(),
        })
    }
}
