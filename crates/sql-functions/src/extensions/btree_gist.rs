//! `btree_gist`: the distance of two scalars. `quorate-sql-schema` lists its operator classes.

use quorate_sql_types::{Interval, Result, Type, Value};

use super::Extension;
use crate::call::Call;
use crate::registry::scalar;
use crate::resolve_operator;

pub(super) const EXTENSION: Extension = Extension {
    name: "btree_gist",
    version: "1.8",
    comment: "accepts scalar columns in GiST indexes",
    signatures: SIGNATURES,
    definitions: &[
        scalar("<->, int2_dist, int4_dist, int8_dist, float4_dist, float8_dist", distance),
        scalar("oid_dist, date_dist, time_dist, ts_dist, tstz_dist, interval_dist", distance),
    ],
    ..Extension::EMPTY
};

fn distance(call: &mut Call<'_>) -> Result<Value> {
    if let [Value::Oid(left), Value::Oid(right)] = call.arguments {
        return Ok(Value::Oid(left.abs_diff(*right)));
    }
    if matches!(call.function.types[0], Type::TIMESTAMP | Type::TIMESTAMPTZ)
        && !(call.timestamp(0)?.is_finite() && call.timestamp(1)?.is_finite())
    {
        return Ok(Value::Interval(Interval::INFINITY));
    }
    let (ty, result) = (call.function.types[0], call.function.result);
    let difference =
        resolve_operator("-", Some(ty), ty)?.function.call(call.arguments, call.context)?;
    let absolute = match result {
        Type::INTERVAL if difference >= Value::Interval(Interval::default()) => {
            return Ok(difference);
        }
        Type::INTERVAL => "-",
        _ => "@",
    };
    resolve_operator(absolute, None, result)?.function.call(&[difference], call.context)
}

const SIGNATURES: &[&str] = &[
    "date_dist;date date;int4;fi!;0;15150",
    "float4_dist;float4 float4;float4;fi!;0;15151",
    "float8_dist;float8 float8;float8;fi!;0;15152",
    "int2_dist;int2 int2;int2;fi!;0;15153",
    "int4_dist;int4 int4;int4;fi!;0;15154",
    "int8_dist;int8 int8;int8;fi!;0;15155",
    "interval_dist;interval interval;interval;fi!;0;15156",
    "oid_dist;oid oid;oid;fi!;0;15157",
    "time_dist;time time;interval;fi!;0;15158",
    "ts_dist;timestamp timestamp;interval;fi!;0;15159",
    "tstz_dist;timestamptz timestamptz;interval;fi!;0;15160",
    "<->;date date;int4;oi!;0;15161",
    "<->;float4 float4;float4;oi!;0;15162",
    "<->;float8 float8;float8;oi!;0;15163",
    "<->;int2 int2;int2;oi!;0;15164",
    "<->;int4 int4;int4;oi!;0;15165",
    "<->;int8 int8;int8;oi!;0;15166",
    "<->;interval interval;interval;oi!;0;15167",
    "<->;oid oid;oid;oi!;0;15168",
    "<->;time time;interval;oi!;0;15169",
    "<->;timestamp timestamp;interval;oi!;0;15170",
    "<->;timestamptz timestamptz;interval;oi!;0;15171",
];
