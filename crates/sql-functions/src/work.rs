//! Limits the work of matching, which can grow much faster than its arguments.

use quorate_sql_types::{Result, SqlError, SqlState, work};

/// The steps that one call may spend on matching: about half a second.
const STEPS_MAX: usize = 1 << 26;

/// These steps are small, so this many of them count as one between checkpoints.
const STEPS_PER_CHECKED_STEP: usize = 8;

/// Counts the steps of one call.
#[derive(Default)]
pub(crate) struct Work(usize);

impl Work {
    /// Copying or comparing so many bytes counts as a step.
    pub(crate) const BYTES_PER_STEP: usize = 64;

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        let checked_before = self.0 / STEPS_PER_CHECKED_STEP;
        self.0 += steps;
        let checked = self.0 / STEPS_PER_CHECKED_STEP - checked_before;
        if checked > 0 {
            work::spend(checked);
        }
        if self.0 <= STEPS_MAX {
            return Ok(());
        }
        Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "pattern matching takes too many steps",
        ))
    }
}
