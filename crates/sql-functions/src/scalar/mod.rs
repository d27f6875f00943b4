//! The implementations of scalar functions and operators.
//!
//! Resolution has already chosen a signature of PostgreSQL whose types we all have. So each module
//! tests only as many types as it needs to tell the overloads of a name apart.

pub(crate) mod array;
mod bytes;
mod degrees;
pub(crate) mod enums;
mod extensions;
mod extract;
pub(crate) mod float;
mod format;
mod hash;
mod inet;
pub(crate) mod integer;
pub(crate) mod interval;
mod lsn;
mod make;
pub(crate) mod numeric;
pub(crate) mod pattern;
pub(crate) mod random;
pub(crate) mod session;
mod string;
mod syntax;
pub(crate) mod time;
pub(crate) mod transcendental;

use std::cmp::Ordering;

use quorate_sql_types::{CastContext, Category, Result, SqlError, SqlState, Type, Value};

use crate::call::{Call, Scalar};
use crate::{Comparison, find_cast, json, template};
pub(crate) use session::reads_catalog;

pub(crate) fn find(name: &str, types: [Type; 3], result: Type) -> Option<Scalar> {
    let [first, second, _] = types;
    if Comparison::from_symbol(name).is_some() {
        return match (first, second) {
            (Type::XID, Type::INT4) => {
                Some(|c| compared(c, (c.int(0)? as u32).cmp(&(c.int(1)? as u32))))
            }
            (Type::RECORD | Type::RECORD_ARRAY, _) => {
                Some(|c| compared(c, checked_order(c.value(0)?, c.value(1)?)?))
            }
            _ => None,
        };
    }
    if name == result.name() && second == Type::VOID && result != Type::PG_LSN {
        return Some(|c| c.cast(c.value(0)?.clone(), c.function.types[0]));
    }
    let has = |category| types.iter().any(|ty| ty.category() == category);
    session::find(name, first)
        .or_else(|| lsn::find(name, first, result))
        .or_else(|| format::find(name))
        .or_else(|| json::find(name, first).filter(|_| name != "||" || result == Type::JSONB))
        .or_else(|| enums::find(name))
        .or_else(|| extensions::find(name))
        .or_else(|| hash::find(name))
        .or_else(|| random::find(name, first))
        .or_else(|| array::find(name, types, result))
        .or_else(|| make::find(name, first))
        .or_else(|| template::find(name, first))
        .or_else(|| extract::find(name, second))
        .or_else(|| match first {
            _ if has(Category::Network) => inet::find(name, types),
            _ if has(Category::DateTime) => time::find(name, types),
            _ if has(Category::Timespan) => interval::find(name, types),
            Type::INT2 | Type::INT4 | Type::INT8 => integer::find(name, second),
            Type::FLOAT4 | Type::FLOAT8 | Type::VOID => float::find(name, second),
            Type::NUMERIC => numeric::find(name, second),
            Type::BYTEA | Type::UUID => bytes::find(name).or_else(|| pattern::find(name, second)),
            Type::TEXT | Type::BPCHAR | Type::NAME => pattern::find(name, second)
                .or_else(|| string::find(name))
                .or_else(|| syntax::find(name))
                .or_else(|| bytes::find(name)),
            _ => None,
        })
}

impl Call<'_> {
    /// Converts a value to the type of the result.
    fn cast(&self, value: Value, from: Type) -> Result<Value> {
        let cast = find_cast(from, self.function.result, CastContext::Explicit);
        cast.ok_or_else(|| self.function.misused())?.apply(value, self.context)
    }
}

fn compared(call: &Call<'_>, order: Ordering) -> Result<Value> {
    Ok(Comparison::from_symbol(call.function.name()).map(|test| test.holds(order)).into())
}

/// Arrays and records have comparisons whatever they hold, but some types have none.
pub(crate) fn check_comparable(ty: Type) -> Result<()> {
    let ty @ (Type::JSON | Type::JSONPATH) = ty.element().unwrap_or(ty) else { return Ok(()) };
    let message = format!("could not identify a comparison function for type {ty}");
    Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
}

/// The order of two values that may hold records. Only the values tell whether their fields have
/// equal types.
pub(crate) fn checked_order(a: &Value, b: &Value) -> Result<Ordering> {
    let mismatch = |what: &str| {
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, format!("cannot compare {what}")))
    };
    match (a, b) {
        (Value::Array(a), Value::Array(b)) => {
            for (a, b) in a.elements().iter().zip(b.elements()) {
                if checked_order(a, b)?.is_ne() {
                    break;
                }
            }
        }
        (Value::Record(a), Value::Record(b)) => {
            for (place, (left, right)) in a.types.iter().zip(&*b.types).enumerate() {
                if left != right {
                    return mismatch(&format!("dissimilar column types {left} and {right}"));
                }
                check_comparable(*left)?;
                let order = checked_order(&a.values[place], &b.values[place])?;
                if order.is_ne() {
                    return Ok(order);
                }
            }
            if a.types.len() != b.types.len() {
                return mismatch("record types with different numbers of columns");
            }
        }
        _ => {}
    }
    Ok(a.cmp(b))
}
