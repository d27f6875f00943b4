//! The functions behind operators and aggregates that users commonly name in CREATE AGGREGATE.

use quorate_sql_types::{Result, SqlError, Type, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};
use crate::{CollationUse, resolve_operator};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("int2pl, int4pl, int8pl, float4pl, float8pl, numeric_add", |c| operator(c, "+"))
        .since_level(2),
    scalar("int2mi, int4mi, int8mi, float4mi, float8mi, numeric_sub", |c| operator(c, "-"))
        .since_level(2),
    scalar("int2mul, int4mul, int8mul, float4mul, float8mul, numeric_mul", |c| operator(c, "*"))
        .since_level(2),
    scalar("textcat, byteacat", |c| operator(c, "||")).since_level(2),
    scalar("int2larger, int4larger, int8larger, float8larger, numeric_larger", larger)
        .since_level(2),
    scalar("int2smaller, int4smaller, int8smaller, float8smaller, numeric_smaller", smaller)
        .since_level(2),
    scalar("text_larger, array_larger", larger)
        .uses(CollationUse::Order)
        .compares_elements()
        .since_level(2),
    scalar("text_smaller, array_smaller", smaller)
        .uses(CollationUse::Order)
        .compares_elements()
        .since_level(2),
    scalar("boolor_statefunc", larger).since_level(2),
    scalar("booland_statefunc", smaller).since_level(2),
    scalar("int8inc, int8inc_any", |c| add(c.int(0)?, 1)).since_level(2),
    scalar("int2_sum, int4_sum", |c| match (c.optional_int(0), c.optional_int(1)) {
        (Some(sum), Some(next)) => add(sum, next),
        (sum, next) => Ok(sum.or(next).into()),
    })
    .since_level(2),
];

fn operator(call: &mut Call<'_>, symbol: &str) -> Result<Value> {
    let [left, right, _] = call.function.types;
    resolve_operator(symbol, Some(left), right)?.function.call(call.arguments, call.context)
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
