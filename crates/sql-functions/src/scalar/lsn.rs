//! Arithmetic on `pg_lsn`.

use quorate_sql_types::{Numeric, Result, SqlError, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("-, pg_wal_lsn_diff(pg_lsn, pg_lsn)", |c| {
        Ok(number(c, 0)?.subtract(&number(c, 1)?)?.into())
    })
    .cheap(),
    scalar("-(pg_lsn, numeric)", |c| position(&number(c, 0)?.subtract(&number(c, 1)?)?)).cheap(),
    scalar("+(pg_lsn, numeric); +(numeric, pg_lsn)", |c| {
        position(&number(c, 0)?.add(&number(c, 1)?)?)
    })
    .cheap(),
    scalar("pg_lsn", |c| position(c.numeric(0)?)),
    // No node is a standby.
    scalar("pg_last_wal_receive_lsn, pg_last_wal_replay_lsn", |_| Ok(Value::Null)),
];

fn number(call: &Call<'_>, place: usize) -> Result<Numeric> {
    match call.value(place)? {
        Value::Lsn(position) => Numeric::new((*position).into(), 0),
        _ => call.numeric(place).cloned(),
    }
}

fn position(number: &Numeric) -> Result<Value> {
    if !number.is_finite() {
        return Err(SqlError::unsupported_by_postgres(format_args!(
            "converting {number} to pg_lsn"
        )));
    }
    let position = u64::try_from(&*number.round(0)?.units());
    position.map(Value::Lsn).map_err(|_| SqlError::invalid_parameter("pg_lsn out of range"))
}
