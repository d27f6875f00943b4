//! Limits the work of a call, which cannot be cancelled.

use quorate_sql_types::{Result, SqlError, SqlState};

/// The steps that one call may spend on matching: about half a second.
const STEPS_MAX: usize = 1 << 26;

/// Counts the steps of one call.
#[derive(Default)]
pub(crate) struct Work(usize);

impl Work {
    /// Copying or comparing so many bytes counts as a step.
    pub(crate) const BYTES_PER_STEP: usize = 64;

    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        self.0 += steps;
        if self.0 <= STEPS_MAX {
            return Ok(());
        }
        Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "pattern matching takes too many steps",
        ))
    }
}
