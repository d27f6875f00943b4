//! What all checkers use.

use std::hash::{DefaultHasher, Hash, Hasher};

use quorate_raft::LogIndex;

use crate::violation::Violation;

/// The result of a check.
pub(crate) type Verdict = Result<(), Violation>;

/// The position of an entry in a list of all entries from index 1; `None` for index 0.
pub(super) fn position(index: LogIndex) -> Option<usize> {
    usize::try_from(index.0.checked_sub(1)?).ok()
}

/// Returns a hash that is the same in every run of this program.
pub(crate) fn fingerprint(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
