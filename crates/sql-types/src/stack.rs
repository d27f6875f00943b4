//! Keeps recursion that users control within the thread's stack. An overflow would end the node.
//!
//! Code that enters the evaluator again calls [`check`]. If some path forgets that, the next
//! [checkpoint](crate::work) ends the work at a higher limit.

use std::cell::Cell;

use crate::{Result, SqlError, SqlState};

/// The level that passes a check here can still add a deep plan.
const ENTRY_BYTES_MAX: usize = 64 << 20;
/// A node's threads have 256 MiB. The rest is for the steps between two checkpoints.
const CHECKPOINT_BYTES_MAX: usize = 192 << 20;

thread_local! {
    /// The highest address that the thread has measured. Stacks grow downwards.
    static BASE: Cell<usize> = const { Cell::new(0) };
}

/// The stack that the thread uses beyond its shallowest call of this function.
#[inline]
pub fn used_bytes() -> usize {
    let local = 0_u8;
    let address = std::hint::black_box(&raw const local).addr();
    BASE.with(|base| {
        base.set(base.get().max(address));
        base.get() - address
    })
}

/// Checks that one more level of recursion fits, and returns [`used_bytes`].
///
/// # Errors
/// 54001.
pub fn check() -> Result<usize> {
    within(ENTRY_BYTES_MAX)
}

pub(crate) fn check_at_checkpoint() -> Result<()> {
    within(CHECKPOINT_BYTES_MAX).map(drop)
}

fn within(bytes_max: usize) -> Result<usize> {
    let bytes = used_bytes();
    if bytes <= bytes_max {
        return Ok(bytes);
    }
    Err(too_deep(format!("Nested calls can use at most {bytes_max} bytes of stack.")))
}

/// The error for any limit on recursion.
#[cold]
pub fn too_deep(detail: String) -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_detail(detail)
        .with_hint(
            "Look for a function, a trigger or a domain's check that calls itself without an end.",
        )
}
