//! Tests the rows of a change against the policies of row security.

use std::slice;

use quorate_sql_plan::tree::{Change, PolicyCheck, PolicyMoment};
use quorate_sql_types::{Result, SqlError, SqlState};

use crate::run::Run;

/// Fails unless the current row passes.
pub(super) async fn enforce(
    change: &Change,
    moment: PolicyMoment,
    run: &mut Run<'_>,
) -> Result<()> {
    match first_violated(change, moment, run).await? {
        Some(check) => Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, &check.violation)),
        None => Ok(()),
    }
}

pub(super) async fn first_violated<'a>(
    change: &'a Change,
    moment: PolicyMoment,
    run: &mut Run<'_>,
) -> Result<Option<&'a PolicyCheck>> {
    for check in &change.policy_checks {
        if check.moment == moment && !run.holds(slice::from_ref(&check.condition)).await? {
            return Ok(Some(check));
        }
    }
    Ok(None)
}
