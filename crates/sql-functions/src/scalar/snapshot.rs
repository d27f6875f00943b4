//! The lower bound of a `pg_snapshot`.
//!
//! `pg_current_snapshot()` knows nothing about the IDs above that bound. So the functions that ask about
//! them have no body, and fail with 0A000.

use quorate_sql_types::{Result, SqlError, SqlState, TransactionSnapshot, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("pg_snapshot_xmin", |c| {
        let too_large =
            |_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "xid8 out of range");
        xmin(c)?.try_into().map(Value::Int).map_err(too_large)
    }),
    scalar("txid_snapshot_xmin", |c| Ok(xmin(c)?.cast_signed().into())),
];

fn xmin(call: &Call<'_>) -> Result<u64> {
    Ok(TransactionSnapshot::decode(call.bytes(0)?)?.xmin)
}
