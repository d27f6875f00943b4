//! The functions behind operators and aggregates.

use quorate_sql_types::{CastContext, Result, SqlError, Type, Value};

use crate::call::Call;
use crate::registry::{Body, Definition, entry_with_oid, scalar};
use crate::{CollationUse, Resolver, find_cast};

pub(crate) const DEFINITIONS: &[Definition] = &[
    // The registry adds the functions of all other operators.
    scalar(
        "int2pl, int4pl, int8pl, float4pl, float8pl, numeric_add, \
         int2mi, int4mi, int8mi, float4mi, float8mi, numeric_sub, \
         int2mul, int4mul, int8mul, float4mul, float8mul, numeric_mul, textcat, byteacat",
        operator,
    ),
    scalar("int2larger, int4larger, int8larger, float8larger, numeric_larger", larger),
    scalar("int2smaller, int4smaller, int8smaller, float8smaller, numeric_smaller", smaller),
    scalar("text_larger, array_larger", larger).uses(CollationUse::Order).compares_elements(),
    scalar("text_smaller, array_smaller", smaller).uses(CollationUse::Order).compares_elements(),
    scalar(
        "bytea_larger, date_larger, float4larger, interval_larger, network_larger, oidlarger, \
         pg_lsn_larger, time_larger, timestamp_larger, timestamptz_larger, timetz_larger",
        larger,
    ),
    scalar(
        "bytea_smaller, date_smaller, float4smaller, interval_smaller, network_smaller, oidsmaller, \
         pg_lsn_smaller, time_smaller, timestamp_smaller, timestamptz_smaller, timetz_smaller",
        smaller,
    ),
    scalar("boolor_statefunc", larger),
    scalar("booland_statefunc", smaller),
    scalar("int8inc, int8inc_any", |c| add(c.int(0)?, 1)),
    scalar("int2_sum, int4_sum", |c| match (c.optional_int(0), c.optional_int(1)) {
        (Some(sum), Some(next)) => add(sum, next),
        (sum, next) => Ok(sum.or(next).into()),
    }),
];

/// The definition of the function behind an operator. No index serves its calls, as in PostgreSQL.
pub(crate) fn behind(of_operator: &Definition) -> Definition {
    let body = Body::Scalar(operator);
    Definition { selectors: "", body, role: None, is_cheap: false, ..*of_operator }
}

fn operator(call: &mut Call<'_>) -> Result<Value> {
    let own = call.function;
    let entry = own.entry().operator.and_then(entry_with_oid).ok_or_else(|| own.misused())?;
    let types = own.types.get(..call.arguments.len()).ok_or_else(|| own.misused())?;
    let resolved = Resolver::default().entry(entry, types)?;
    let mut arguments = call.arguments.to_vec();
    // A comparison of different types may widen one side.
    for ((argument, &given), &wanted) in arguments.iter_mut().zip(types).zip(&resolved.arguments) {
        if let Some(cast) = find_cast(given, wanted, CastContext::Explicit) {
            *argument = cast.for_comparison().apply(std::mem::take(argument), call.context)?;
        }
    }
    resolved.function.with_collation(own.collation).call(&arguments, call.context)
}

/// Of two equal values, such as 1.0 and 1.00, the second wins.
fn larger(call: &mut Call<'_>) -> Result<Value> {
    Ok(call.value(0)?.max(call.value(1)?).clone())
}

fn smaller(call: &mut Call<'_>) -> Result<Value> {
    Ok(call.value(1)?.min(call.value(0)?).clone())
}

fn add(sum: i64, next: i64) -> Result<Value> {
    sum.checked_add(next).map(Value::Int).ok_or_else(|| SqlError::out_of_range(Type::INT8))
}
