//! Hands a whole transaction to the range of its only row.

use std::sync::Arc;

use quorate_sql_exec::{LonePlan, LonePrograms};
use quorate_sql_plan::Plan;
use quorate_sql_store::{LoneChange, LoneResult, LoneStatement};
use quorate_sql_types::{Result, SqlError, SqlState, Type, Value};

use super::Runner;
use super::rows::Rows;
use super::statement::Outcome;

/// The waits of one change for its lock. Only a lost lock causes a second wait.
const WAITS_MAX: u32 = 16;

impl Runner<'_> {
    /// Runs and commits the open statement. With `None`, nothing has happened.
    pub(super) async fn change_alone(
        &mut self,
        plan: &Arc<Plan>,
        lone: &LonePlan,
        arguments: &[Value],
    ) -> Result<Option<Outcome>> {
        let Some(mut change) = self.prepare_change(plan, lone, arguments) else { return Ok(None) };
        self.fail_for_tests()?;
        for _ in 0..WAITS_MAX {
            self.environment.interrupt.begin_commit();
            let began = self.environment.service.platform.clock();
            let rows = match self.storage().change_alone(&change).await? {
                LoneResult::Committed(row) => {
                    self.environment.step.commit_began = Some(began);
                    self.environment.step.has_committed = true;
                    vec![row]
                }
                LoneResult::Unmatched => Vec::new(),
                LoneResult::Declined => return self.resume_interrupts().map(|()| None),
                LoneResult::Queued => {
                    self.resume_interrupts()?;
                    Box::pin(self.storage().await_turn(&mut change)).await?;
                    continue;
                }
            };
            self.storage().end_statement().await?;
            self.commit_if_implicit().await?;
            let rows = Rows::changed(Arc::clone(plan), rows);
            let outcome =
                if plan.returns_rows { Outcome::Rows(rows) } else { Outcome::Done(rows.tag(0)) };
            return Ok(Some(outcome));
        }
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, "the row's lock keeps getting lost"))
    }

    fn prepare_change<'a>(
        &mut self,
        plan: &Plan,
        lone: &'a LonePlan,
        arguments: &[Value],
    ) -> Option<LoneChange<'a>> {
        // The row arrives after the commit, so its encoding must be certain to succeed.
        if plan.returns_rows
            && (self.environment.format.client_encoding.needs_conversion()
                || plan.columns.iter().any(|column| output_can_fail(column.ty)))
        {
            return None;
        }
        if !self.storage().may_change_alone(&lone.table, lone.operation, &lone.assigned) {
            return None;
        }
        let LonePrograms { key, assign, review } = lone.programs(arguments, self.environment)?;
        let (table, operation, assigned) = (&lone.table, lone.operation, lone.assigned.clone());
        let returns_row = plan.returns_rows;
        let statement =
            LoneStatement { table, operation, key, assigned, assign, review, returns_row };
        self.storage().prepare_change(statement)
    }

    /// Follows a request that has committed nothing.
    fn resume_interrupts(&self) -> Result<()> {
        self.environment.interrupt.permit();
        self.environment.interrupt.cause().map_or(Ok(()), |cause| Err(cause.into()))
    }
}

/// An enum can have a label that the statement's catalog lacks, and `tid` has no binary form.
fn output_can_fail(ty: Type) -> bool {
    ty.leaf().is_user_defined() || matches!(ty.leaf(), Type::RECORD | Type::TID)
}
