//! `vector`: pgvector's functions. `quorate-sql-types` has its two types.

mod arithmetic;
mod signatures;

use std::borrow::Cow;

use quorate_sql_types::vector::Metric::{self, Cosine, Euclidean, Hamming};
use quorate_sql_types::vector::Metric::{NegativeInnerProduct, Taxicab};
use quorate_sql_types::vector::{self, Precision, inner_product, norm, squared_distance};
use quorate_sql_types::{Bits, FormatSettings, Result, SqlError, Type, Value, binary};

pub(crate) use self::arithmetic::{Total, cast};
use self::arithmetic::{add, combine};
use super::Extension;
use crate::Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
use crate::aggregate::Kind;
use crate::call::Call;
use crate::registry::Role::Distance;
use crate::registry::{Body, aggregate, define, scalar};

pub(super) const EXTENSION: Extension = Extension {
    name: "vector",
    version: "0.8.1",
    comment: "vectors, with their distances and an index for the nearest ones",
    signatures: signatures::SIGNATURES,
    casts: &[
        "_int4|vector|a|i",
        "_float4|vector|a|i",
        "_float8|vector|a|i",
        "_numeric|vector|a|i",
        "_int4|halfvec|a|i",
        "_float4|halfvec|a|i",
        "_float8|halfvec|a|i",
        "_numeric|halfvec|a|i",
        "vector|_float4|i|i",
        "vector|halfvec|i|i",
        "halfvec|_float4|a|i",
        "halfvec|vector|a|i",
    ],
    definitions: &[
        define("=, vector_eq, halfvec_eq", Body::Comparison(Eq)),
        define("<>, vector_ne, halfvec_ne", Body::Comparison(Ne)),
        define("<, vector_lt, halfvec_lt", Body::Comparison(Lt)),
        define("<=, vector_le, halfvec_le", Body::Comparison(Le)),
        define(">, vector_gt, halfvec_gt", Body::Comparison(Gt)),
        define(">=, vector_ge, halfvec_ge", Body::Comparison(Ge)),
        scalar("vector_cmp, halfvec_cmp", |c| Ok(Value::Int(c.value(0)?.cmp(c.value(1)?) as i64))),
        scalar("<->, l2_distance", distance).cheap().role(Distance(Euclidean)),
        scalar("<=>, cosine_distance", distance).cheap().role(Distance(Cosine)),
        scalar("<+>, l1_distance", distance).cheap().role(Distance(Taxicab)),
        scalar("<~>, hamming_distance", distance).cheap().role(Distance(Hamming)),
        scalar("<#>, vector_negative_inner_product, halfvec_negative_inner_product", distance)
            .cheap()
            .role(Distance(NegativeInnerProduct)),
        scalar("inner_product", |c| measure(c, inner_product)).cheap(),
        scalar("vector_l2_squared_distance, halfvec_l2_squared_distance", |c| {
            measure(c, squared_distance)
        })
        .cheap(),
        scalar("vector_dims", |c| Ok(Value::Int(components(c.value(0)?)?.len() as i64))).cheap(),
        scalar("vector_norm, l2_norm", |c| Ok(norm(&components(c.value(0)?)?).into())).cheap(),
        scalar("l2_normalize", normalize),
        scalar("binary_quantize", binary_quantize),
        scalar("subvector", subvector),
        scalar("vector_send, halfvec_send", send),
        scalar("+, vector_add, halfvec_add", |c| add(c.value(0)?, c.value(1)?)),
        scalar("-, vector_sub, halfvec_sub", |c| combine(c.value(0)?, c.value(1)?, |a, b| a - b)),
        scalar("*, vector_mul, halfvec_mul", |c| arithmetic::multiply(c.value(0)?, c.value(1)?)),
        scalar("||, vector_concat, halfvec_concat", |c| {
            let (left, right) = (c.value(0)?, c.value(1)?);
            precision(left).vector([components(left)?, components(right)?].concat())
        }),
        aggregate("sum", Kind::Sum),
        aggregate("avg", Kind::Average),
    ],
    ..Extension::EMPTY
};

fn components(value: &Value) -> Result<Cow<'_, [f32]>> {
    vector::components(value).ok_or_else(|| SqlError::internal("not a vector"))
}

fn precision(vector: &Value) -> Precision {
    if let Value::HalfVec(_) = vector { Precision::Half } else { Precision::Single }
}

/// The components of two values with the same dimensions.
fn operands<'a>(left: &'a Value, right: &'a Value) -> Result<[Cow<'a, [f32]>; 2]> {
    let both = [components(left)?, components(right)?];
    let (first, second) = (both[0].len(), both[1].len());
    let sizes = match left {
        _ if first == second => return Ok(both),
        Value::Bits(_) => "bit lengths".into(),
        _ => format!("{} dimensions", precision(left).ty()),
    };
    Err(vector::invalid(format!("different {sizes} {first} and {second}")))
}

fn measure(call: &Call<'_>, measure: impl Fn(&[f32], &[f32]) -> f64) -> Result<Value> {
    let [left, right] = operands(call.value(0)?, call.value(1)?)?;
    Ok(measure(&left, &right).into())
}

fn distance(call: &mut Call<'_>) -> Result<Value> {
    let Some(Distance(metric)) = call.function.role() else { return Err(call.function.misused()) };
    measure(call, |left, right| Metric::distance(metric, left, right))
}

/// A zero vector stays zero.
fn normalize(call: &mut Call<'_>) -> Result<Value> {
    let components = components(call.value(0)?)?;
    let norm = norm(&components);
    let scaled = |number: &f32| if norm > 0.0 { (f64::from(*number) / norm) as f32 } else { 0.0 };
    precision(call.value(0)?).vector(components.iter().map(scaled).collect())
}

fn binary_quantize(call: &mut Call<'_>) -> Result<Value> {
    let digit = |component: &f32| if *component > 0.0 { '1' } else { '0' };
    Ok(Bits::value(String::from_iter(components(call.value(0)?)?.iter().map(digit)), Type::BIT))
}

/// As in `substring`, the places count from 1, and may lie outside the value.
fn subvector(call: &mut Call<'_>) -> Result<Value> {
    let (components, first, count) = (components(call.value(0)?)?, call.int(1)?, call.int(2)?);
    let offset = |place: i64| place.saturating_sub(1).clamp(0, components.len() as i64) as usize;
    let part = components.get(offset(first)..offset(first.saturating_add(count)));
    precision(call.value(0)?).vector(part.unwrap_or_default().to_vec())
}

fn send(call: &mut Call<'_>) -> Result<Value> {
    let (vector, mut bytes) = (call.value(0)?, Vec::new());
    binary::output(vector, precision(vector).ty(), &FormatSettings::default(), &mut bytes)?;
    Ok(bytes.into())
}
