//! The positions of a transaction's messages.
//!
//! A transaction commits at its timestamp, and ends one position later. Debezium resumes after the
//! first message with its stored position. If rows shared one, it could skip the rest of them. So
//! the rows get ascending positions just below the commit. As in PostgreSQL, those of a large
//! transaction can lie before the previous commit.

use quorate_range_placement::Timestamp;
use quorate_sql_store::Lsn;

/// Rows take only even positions, so that none equals the end of a commit at an even timestamp.
const ROW_STEP: u64 = 2;
/// Covers the rows of a transaction with a billion changes.
const RESTART_MARGIN: u64 = ROW_STEP << 30;
/// PostgreSQL reserves the lower transaction IDs.
const FIRST_ID: u64 = 3;
/// A prime, so that regular steps between timestamps do not make IDs repeat sooner.
const ID_COUNT: u64 = (1 << 32) - 5;

/// The position of a change. `remaining` counts it, and the later ones of its transaction.
pub(crate) fn of_change(commit: Timestamp, remaining: u64) -> Lsn {
    Lsn((commit.0 / ROW_STEP).saturating_sub(remaining) * ROW_STEP)
}

/// A slot's `restart_lsn`. Debezium refuses a slot unless this precedes its last row.
pub fn restart_position(confirmed: Lsn) -> Lsn {
    Lsn(confirmed.0.saturating_sub(RESTART_MARGIN))
}

pub(crate) fn transaction_id(commit: Timestamp) -> u32 {
    (FIRST_ID + commit.0 % ID_COUNT) as u32
}
