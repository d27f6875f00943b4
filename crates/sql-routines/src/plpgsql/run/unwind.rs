//! Ends open constructs, in the normal course or for an error.

use quorate_sql_parser::plpgsql::Condition;
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use super::loops::{LoopState, RunningLoop};
use super::statement::is_change;
use super::{ACTION_STEPS, Machine};
use crate::Subtransaction;
use crate::plpgsql::error;
use crate::plpgsql::program::{Handler, Handlers};

/// A construct around the current instruction that has a state.
pub(super) enum Open<'a> {
    Loop(RunningLoop),
    Protected { subtransaction: Subtransaction, handlers: &'a Handlers },
    Handler(SqlError),
}

impl Open<'_> {
    pub(super) fn loops_over_change(&self) -> bool {
        let Self::Loop(RunningLoop { state, .. }) = self else { return false };
        matches!(state, LoopState::Rows { results, .. } if is_change(results))
    }
}

fn takes(handler: &Handler, error: &SqlError) -> bool {
    let code = error.code;
    handler.conditions.iter().any(|condition| match condition {
        // The author expects errors about data, and would take a refusal of Quorate's for one.
        Condition::Others if error.is_only_in_quorate() => false,
        Condition::Others => !matches!(code, SqlState::QUERY_CANCELED | SqlState::ASSERT_FAILURE),
        Condition::Code(named) => {
            let named = named.as_str();
            code.as_str().starts_with(named.strip_suffix("000").unwrap_or(named))
        }
    })
}

impl Machine<'_> {
    pub(super) fn leave(&mut self, depth: usize) -> Result<()> {
        while self.open.len() > depth {
            match self.open.pop() {
                Some(Open::Loop(ended)) => self.end_loop(ended)?,
                Some(Open::Protected { subtransaction, .. }) => {
                    self.runtime.release(subtransaction);
                }
                Some(Open::Handler(_)) | None => {}
            }
        }
        Ok(())
    }

    /// Undoes the innermost block that has a handler for the error, and returns the handler's place.
    pub(super) async fn find_handler(&mut self, error: SqlError) -> Result<usize> {
        self.steps += ACTION_STEPS;
        while let Some(open) = self.open.pop() {
            if let Open::Loop(RunningLoop { state: LoopState::Cursor { name, .. }, .. }) = &open {
                self.runtime.unpin_cursor(name);
            }
            if let Open::Protected { subtransaction, handlers } = open
                && let Some(handler) = handlers.list.iter().find(|own| takes(own, &error))
            {
                let error = self.runtime.catch(subtransaction, error).await?;
                self.frame.store(handlers.sqlstate, error.code.as_str().into())?;
                self.frame.store(handlers.sqlerrm, Value::text(&error.message))?;
                self.open.push(Open::Handler(error));
                return Ok(handler.start);
            }
        }
        Err(error)
    }

    /// The error of the innermost running handler, which `statement` needs.
    pub(super) fn caught_error(&self, statement: &str) -> Result<SqlError> {
        let caught = self.open.iter().rev().find_map(|open| match open {
            Open::Handler(error) => Some(error.clone()),
            _ => None,
        });
        caught.ok_or_else(|| {
            error!(
                STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                "{statement} cannot be used outside an exception handler"
            )
        })
    }
}
