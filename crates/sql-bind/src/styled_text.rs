//! Casts that a stored expression may contain, although settings change their results.
//!
//! PostgreSQL calls the text of a float, a `point` or a `bytea` immutable. But a row must give the same key
//! whichever session writes it. So indexes and filters use the default settings for these casts. A
//! generated column keeps its value, and can follow the writer's settings.

use quorate_sql_functions::{Volatility, find_cast, resolve_function, resolve_operator};
use quorate_sql_plan::FormatSet;
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{CastContext, Result, Type};

/// The setting that changes the result of this operation, if PostgreSQL calls it immutable anyway.
pub(crate) fn hidden_setting(expr: &Expr) -> FormatSet {
    let of_type = |ty: Type| match ty.base() {
        Type::FLOAT4 | Type::FLOAT8 | Type::POINT => FormatSet::FLOAT_DIGITS,
        Type::BYTEA => FormatSet::BYTEA_OUTPUT,
        _ => FormatSet::NONE,
    };
    let setting = match &expr.op {
        // The text of a whole array is stable.
        Op::Cast(cast) if cast.target().is_array() => of_type(cast.source().leaf()),
        Op::Cast(cast) => of_type(cast.source()),
        Op::Call(function) if function.casts_to_text() => {
            expr.args.iter().fold(FormatSet::NONE, |all, arg| all | of_type(arg.ty))
        }
        _ => FormatSet::NONE,
    };
    let matters = setting != FormatSet::NONE && expr.op.volatility() == Volatility::Stable;
    if matters { setting } else { FormatSet::NONE }
}

/// The same for all operations of an expression.
pub(crate) fn hidden_settings(expr: &Expr) -> FormatSet {
    let mut settings = FormatSet::NONE;
    expr.walk(&mut |part| settings = settings | hidden_setting(part));
    settings
}

/// Makes all casts independent of the session's settings.
pub(crate) fn use_default_settings(expr: &mut Expr) -> Result<()> {
    // `text || float8` casts by itself, so it becomes `text || float8::text`.
    if let Op::Call(function) = expr.op
        && hidden_setting(expr) != FormatSet::NONE
    {
        for arg in &mut expr.args {
            if let Some(cast) = find_cast(arg.ty, Type::TEXT, CastContext::Explicit) {
                *arg = Expr::new(Op::Cast(cast), vec![std::mem::take(arg)], Type::TEXT);
            }
        }
        let on_text = match function.is_operator() {
            true => resolve_operator(function.name(), Some(Type::TEXT), Type::TEXT),
            false => resolve_function(function.name(), &[Type::TEXT]),
        };
        expr.op = Op::Call(on_text?.function);
    }
    if let Op::Cast(cast) = &mut expr.op
        && cast.volatility() != Volatility::Immutable
    {
        *cast = cast.with_default_settings();
    }
    expr.args.iter_mut().try_for_each(use_default_settings)
}
