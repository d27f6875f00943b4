//! Computes the counters, sums and conditions of loops on machine numbers, without building values.
//!
//! Each function returns `None` at a NULL, an error, or an operation that it does not know. Nothing
//! here has an effect, so the evaluator then simply starts again.

use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{Type, Value};

#[inline]
pub(super) fn value(expr: &Expr, slots: &[Value]) -> Option<Value> {
    match expr.ty {
        Type::INT4 | Type::INT8 => integer(expr, slots).map(Value::Int),
        Type::BOOL => truth(expr, slots).map(Value::Bool),
        Type::FLOAT8 => float(expr, slots).map(Value::Float8),
        _ => stored(expr, slots).cloned(),
    }
}

/// A constant, a variable, or a part of either.
fn stored<'a>(expr: &'a Expr, slots: &'a [Value]) -> Option<&'a Value> {
    match (&expr.op, &expr.args[..]) {
        (Op::Var(variable), _) => slots.get(variable.0),
        (Op::Constant(value), _) => Some(value),
        (Op::Field(position), [row]) => match stored(row, slots)? {
            Value::Record(record) => record.values.get(*position),
            _ => None,
        },
        (Op::Element, [array, subscript]) => {
            let array = stored(array, slots)?.as_array()?;
            let [only] = array.dimensions() else { return None };
            let offset = integer(subscript, slots)? - i64::from(only.lower);
            array.elements().get(usize::try_from(offset).ok()?)
        }
        _ => None,
    }
}

/// Most operands are leaves, which should cost no call.
#[inline(always)]
pub(super) fn integer(expr: &Expr, slots: &[Value]) -> Option<i64> {
    match &expr.op {
        Op::Var(variable) => slots.get(variable.0)?.as_int(),
        Op::Constant(value) => value.as_int(),
        _ => computed_integer(expr, slots),
    }
}

fn computed_integer(expr: &Expr, slots: &[Value]) -> Option<i64> {
    match (&expr.op, &expr.args[..]) {
        (Op::Call(function), [left, right]) => {
            function.on_integers(integer(left, slots)?, integer(right, slots)?)
        }
        (Op::Cast(cast), [wide]) if (cast.source(), cast.target()) == (Type::INT8, Type::INT4) => {
            integer(wide, slots).filter(|number| i32::try_from(*number).is_ok())
        }
        _ => stored(expr, slots)?.as_int(),
    }
}

fn float(expr: &Expr, slots: &[Value]) -> Option<f64> {
    match (&expr.op, &expr.args[..]) {
        (Op::Call(function), [left, right]) => {
            function.on_floats(float(left, slots)?, float(right, slots)?)
        }
        (Op::Cast(cast), [whole]) if cast.target() == Type::FLOAT8 => {
            integer(whole, slots).map(|number| number as f64)
        }
        _ => match stored(expr, slots)? {
            Value::Float8(number) => Some(*number),
            _ => None,
        },
    }
}

fn truth(expr: &Expr, slots: &[Value]) -> Option<bool> {
    match (&expr.op, &expr.args[..]) {
        (Op::Compare(test), [left, right]) if left.ty == Type::FLOAT8 => {
            Some(test.holds(float(left, slots)?.partial_cmp(&float(right, slots)?)?))
        }
        (Op::Compare(test), [left, right]) => {
            Some(test.holds(integer(left, slots)?.cmp(&integer(right, slots)?)))
        }
        (Op::And | Op::Or, conditions) => {
            let decisive = matches!(expr.op, Op::Or);
            for condition in conditions {
                if truth(condition, slots)? == decisive {
                    return Some(decisive);
                }
            }
            Some(!decisive)
        }
        (Op::Not, [condition]) => truth(condition, slots).map(|holds| !holds),
        _ => stored(expr, slots)?.as_bool(),
    }
}
