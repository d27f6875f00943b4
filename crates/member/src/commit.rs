//! What is known about the build of this program.

/// The commit that this program was built from, or "unknown".
pub const COMMIT: &str = env!("QUORATE_COMMIT");
