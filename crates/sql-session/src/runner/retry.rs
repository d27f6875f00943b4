//! Repeats a statement whose transaction has lost its locks in a failover.
//!
//! The client must not be able to tell that from a single run. So the statement must be its whole
//! transaction, the client must have seen none of it, and the session must be able to
//! [return to its start](crate::environment::Environment::return_to).

use std::sync::atomic::Ordering::Relaxed;

use quorate_sql_parser::Statement;
use quorate_sql_store::{Extent, Isolation};
use quorate_sql_types::{Result, SqlError, SqlState};

use super::Runner;
use super::statement::{Invocation, Outcome, Place};
use crate::environment::StepState;
use crate::service::{Service, count};

/// Runs of a statement that loses its locks in failovers.
const ATTEMPTS_MAX: u32 = 5;

impl Service {
    /// For tests: the first attempt of each statement that may be repeated fails at its end.
    pub fn fail_first_attempts(&self) {
        self.fails_first_attempts.store(true, Relaxed);
    }
}

impl StepState {
    fn may_repeat(&self) -> bool {
        !self.has_lasting_effect && !self.has_committed
    }
}

impl Runner<'_> {
    /// Runs a query, DO, CALL or EXECUTE.
    pub(crate) async fn run_with_retries(
        &mut self,
        mut invocation: Invocation<'_>,
    ) -> Result<Outcome> {
        let is_whole = invocation.place == Place::Alone && !self.is_in_block(invocation.place);
        let extent = if is_whole { Extent::WholeTransaction } else { Extent::Part };
        let may_repeat =
            is_whole && self.environment.settings.modes.isolation == Isolation::ReadCommitted;
        let start = may_repeat.then(|| self.environment.mark_start());
        if may_repeat {
            self.environment.step.must_fail =
                self.environment.service.fails_first_attempts.load(Relaxed);
        }
        let mut attempts_left = ATTEMPTS_MAX;
        loop {
            attempts_left -= 1;
            let mut result = match &*invocation.source.statement {
                Statement::Utility(utility) => {
                    Box::pin(self.attempt_utility(utility, invocation, extent)).await
                }
                _ => self.attempt_query(invocation, extent).await,
            };
            if may_repeat && let Err(failure) = self.fail_for_tests() {
                result = Err(failure);
            }
            let error = match result {
                Ok(outcome) => return Ok(outcome),
                Err(error) => self.verify_error(error).await,
            };
            let is_lost = error.code == SqlState::SERIALIZATION_FAILURE && !error.is_raised;
            let Some(start) = start
                .as_ref()
                .filter(|_| is_lost && attempts_left > 0 && self.environment.step.may_repeat())
            else {
                return Err(error);
            };
            count(&self.environment.service.counters.retries);
            self.environment.connection.count_retry();
            self.environment.interrupt.permit();
            // The commit has held it back, and further attempts may fail without a wait that notices it.
            if let Some(cause) = self.environment.interrupt.cause() {
                return Err(cause.into());
            }
            self.undo_for_retry();
            self.environment.return_to(start);
            self.refresh();
            invocation.checked = None;
        }
    }

    /// Comes before a commit, and after an attempt. It spares a statement that has drawn from a sequence,
    /// because the gap would change the answers of all later ones.
    #[inline]
    pub(super) fn fail_for_tests(&mut self) -> Result<()> {
        let environment = &mut *self.environment;
        if std::mem::take(&mut environment.step.must_fail)
            && environment.step.may_repeat()
            && !environment.sequences.has_changed()
        {
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, "the first attempt fails"));
        }
        Ok(())
    }
}
