//! The implementations of scalar functions and operators.
//!
//! Each module begins with its table of definitions, which the registry lists.

pub(crate) mod array;
pub(crate) mod bits;
pub(crate) mod bytes;
mod degrees;
pub(crate) mod enums;
pub(crate) mod extract;
pub(crate) mod float;
pub(crate) mod format;
pub(crate) mod hash;
pub(crate) mod inet;
pub(crate) mod integer;
pub(crate) mod interval;
pub(crate) mod like;
pub(crate) mod lsn;
pub(crate) mod mac_address;
pub(crate) mod make;
pub(crate) mod money;
pub(crate) mod numeric;
pub(crate) mod partition_hash;
pub(crate) mod pattern;
pub(crate) mod point;
pub(crate) mod random;
pub(crate) mod range;
pub(crate) mod server;
pub(crate) mod session;
pub(crate) mod snapshot;
pub(crate) mod string;
pub(crate) mod syntax;
pub(crate) mod time;
pub(crate) mod transcendental;
pub(crate) mod transition;
pub(crate) mod xml;

use quorate_sql_types::SqlError;
use quorate_sql_types::{CastContext, Result, Type, Value};

use crate::call::Call;
use crate::find_cast;
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("", |c| c.value(0).cloned()).role(Role::Identity),
    // The functions behind casts have the names of their results.
    scalar(
        "bool, bpchar, bytea, char, cidr, date, float4, float8, int2, int4, int8, interval, name, \
         numeric, oid, regclass, text, time, timestamp, timestamptz, timetz, varchar, xid(_)",
        |c| c.cast(c.value(0)?.clone(), c.function.types[0]),
    ),
    scalar("pg_typeof", |c| Ok(Value::Oid(c.function.types[0].oid()))).role(Role::TypeOf),
    scalar("pg_collation_for", |_| Err(SqlError::unsupported("this call of pg_collation_for")))
        .role(Role::CollationOf),
];

impl Call<'_> {
    /// Converts a value to the type of the result.
    fn cast(&self, value: Value, from: Type) -> Result<Value> {
        let cast = find_cast(from, self.function.result, CastContext::Explicit);
        cast.ok_or_else(|| self.function.misused())?.apply(value, self.context)
    }
}
