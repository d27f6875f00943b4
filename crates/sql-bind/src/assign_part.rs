//! Assignment to a part of a column, such as `a[1]`, `a[2:3]`, `row.field` or `document['key']`.

use quorate_sql_parser::ast::{self, Subscript, TargetStep};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_schema::Column;
use quorate_sql_types::{CastContext, Result, SqlError, Typmod};

use crate::coerce::array_of;
use crate::composite::{subscripted, subscripted_part};
use crate::domain::{unguarded, without_domain};
use crate::extract::copy_expr;
use crate::procedural::convert_loosely;
use crate::{Binder, Reach, at, error};

/// The rules by which a value gets the type of the part that it replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CastRules {
    /// It needs an assignment cast.
    Sql,
    /// Without such a cast, it goes through its text form.
    PlPgSql,
}

/// Only a whole column has a default.
pub(crate) fn part_has_no_default(target: &ast::Target) -> SqlError {
    let part = match target.steps.first() {
        Some(TargetStep::Field(_)) => "a subfield",
        _ => "an array element",
    };
    error!(FEATURE_NOT_SUPPORTED, target.column.position, "cannot set {part} to DEFAULT")
}

/// The new value of a column, whose value so far is `whole`.
pub(crate) fn assign_to(
    binder: &mut Binder<'_>,
    mut whole: Expr,
    target: &ast::Target,
    value: Expr,
    column: &Column,
    cast_rules: CastRules,
) -> Result<Expr> {
    if target.steps.is_empty() {
        return binder.typer().assign(value, column, column.ty);
    }
    // The column's domain applies only after the last of its parts has changed.
    unguarded(&mut whole);
    replace_part(binder, whole, &target.steps, value, column, cast_rules)
        .map_err(at(target.column.position))
}

/// A step of `replace_part` into an array.
fn replace_elements(
    binder: &mut Binder<'_>,
    whole: Expr,
    subscripts: &[Subscript],
    rest: &[TargetStep],
    value: Expr,
    column: &Column,
    cast_rules: CastRules,
) -> Result<Expr> {
    let ty = whole.ty;
    let element = subscripted(ty, subscripts)?;
    if subscripts.iter().any(|subscript| matches!(subscript, Subscript::Slice(..))) {
        // Every bound that the text can give is an `integer`.
        let omitted = [i64::MIN, i64::MAX].map(Expr::bigint);
        let bounds = binder.slice_bounds(subscripts, &omitted)?;
        let part =
            replace_part(binder, Expr::null(array_of(element)?), rest, value, column, cast_rules)?;
        let args = [whole, part].into_iter().chain(bounds).collect();
        return Ok(Expr::new(Op::WithSlice, args, ty));
    }
    let indexes = binder.indexes(subscripts)?;
    let mut old = Expr::null(element);
    if !rest.is_empty() {
        let args = [&whole]
            .into_iter()
            .chain(&indexes)
            .map(|arg| copy_expr(&mut binder.plan, &mut binder.budget, arg));
        old = Expr::new(Op::Element, args.collect::<Result<_>>()?, element);
    }
    let part = replace_part(binder, old, rest, value, column, cast_rules)?;
    Ok(Expr::new(Op::WithElement, [whole, part].into_iter().chain(indexes).collect(), ty))
}

/// `whole`, with `value` at the end of the steps. Each step reads its part, lets the remaining
/// steps change that, and puts it back.
fn replace_part(
    binder: &mut Binder<'_>,
    whole: Expr,
    steps: &[TargetStep],
    value: Expr,
    column: &Column,
    cast_rules: CastRules,
) -> Result<Expr> {
    let [step, rest @ ..] = steps else {
        if cast_rules == CastRules::PlPgSql {
            return convert_loosely(&mut binder.typer(), value, whole.ty, column.typmod);
        }
        return binder.typer().assign(value, column, whole.ty);
    };
    // The elements of an array under a domain have the domain's modifier.
    let column = &Column {
        typmod: if whole.typmod == Typmod::NONE { column.typmod } else { whole.typmod },
        ..column.clone()
    };
    let ty = whole.ty;
    if ty.is_domain() {
        let changed = replace_part(
            binder,
            without_domain(&binder.lookup, whole),
            steps,
            value,
            column,
            cast_rules,
        )?;
        return binder.typer().guarded(
            Expr { ty, ..changed },
            CastContext::Assignment,
            Reach::Outer,
        );
    }
    match step {
        TargetStep::Subscripts(subscripts) if let Some(part_type) = subscripted_part(ty) => {
            let path = binder.part_path(ty, subscripts)?;
            // No step can follow, since such a part has no fields.
            let part =
                replace_part(binder, Expr::null(part_type), rest, value, column, cast_rules)?;
            binder.typer().function("[]=", [whole, part].into_iter().chain(path).collect())
        }
        TargetStep::Subscripts(subscripts) => {
            replace_elements(binder, whole, subscripts, rest, value, column, cast_rules)
        }
        TargetStep::Field(name) if ty.is_composite() => {
            let attributes = binder.lookup.attributes(ty);
            let Some(place) =
                binder.lookup.visible_fields(ty).iter().position(|own| own.name == *name)
            else {
                let field = format!("field \"{name}\" of column \"{}\"", column.name);
                let reason = format!("type {ty} has no such field");
                return Err(error!(
                    UNDEFINED_COLUMN,
                    0, "cannot assign to {field} because {reason}"
                ));
            };
            binder.lookup.record_attributes(ty, Some(place));
            let field = &attributes[place];
            let mut old = Expr::null(field.ty);
            if !rest.is_empty() {
                old = Expr::new(
                    Op::Field(place),
                    vec![copy_expr(&mut binder.plan, &mut binder.budget, &whole)?],
                    field.ty,
                );
            }
            let part = replace_part(binder, old, rest, value, field, cast_rules)?;
            let row = Expr::new(Op::Coalesce, vec![whole, binder.lookup.empty_row(ty)], ty);
            Ok(Expr::new(Op::WithField(place), vec![row, part], ty))
        }
        TargetStep::Field(name) => {
            let field = format!("field \"{name}\" of column \"{}\"", column.name);
            Err(error!(
                DATATYPE_MISMATCH,
                0, "cannot assign to {field}: values of type {ty} have no fields"
            ))
        }
    }
}
