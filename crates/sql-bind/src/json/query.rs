//! `JSON_EXISTS`, `JSON_VALUE` and `JSON_QUERY`.

use quorate_sql_functions::{Fallback, JsonQuery, JsonVariable, Occasion, SqlJson};
use quorate_sql_parser::ast::{self, ExprKind, JsonFallback, JsonFormat, JsonSubject};
use quorate_sql_plan::expr::{Expr, Guard, Op};
use quorate_sql_types::json::clauses::{Behavior, QueryKind};
use quorate_sql_types::{CastContext, Category, Jsonb, Result, Type, Value};

use super::{Returning, holds_text, is_document};
use crate::coerce::{fit, note_text_form};
use crate::domain::unguarded;
use crate::json::{json_operand, json_returning, json_value, read_json};
use crate::window::is_window_call;
use crate::{Binder, Reach, error};

/// The bound document and variables of a path.
#[derive(Clone)]
pub(super) struct Subject {
    pub(super) document: Expr,
    pub(super) variables: Vec<JsonVariable>,
    pub(super) values: Vec<Expr>,
}

/// The place of a query, with what that has decided.
pub(super) struct Site<'t> {
    pub(super) kind: QueryKind,
    pub(super) returning: Returning,
    /// Present in `JSON_TABLE`.
    pub(super) column: Option<&'t str>,
}

pub(super) fn json_query(
    binder: &mut Binder<'_>,
    subject: &JsonSubject,
    query: &ast::JsonQuery,
) -> Result<Expr> {
    let kind = query.kind;
    let returning = match (&query.output, kind) {
        (Some(output), QueryKind::Value) if output.format != JsonFormat::Absent => {
            let message = "the result of JSON_VALUE() takes no FORMAT JSON";
            return Err(error!(SYNTAX_ERROR, output.ty.name.position, "{message}"));
        }
        (Some(output), _) => json_returning(&mut binder.lookup, &mut binder.plan, output)?,
        (None, QueryKind::Exists) => Returning::plain(Type::BOOL),
        (None, QueryKind::Value) => Returning::plain(Type::TEXT),
        (None, QueryKind::Query(..)) => Returning::plain(Type::JSONB),
    };
    let subject = json_subject(binder, subject)?;
    let bound = query_at(binder, &Site { kind, returning, column: None }, subject, query)?;
    let term = binder.printer.get().map(|out| out.json_query(&bound, returning));
    Ok(binder.printer.printed_as(bound, term))
}

pub(super) fn json_subject(
    binder: &mut Binder<'_>,
    JsonSubject { document, variables }: &JsonSubject,
) -> Result<Subject> {
    let value = json_operand(binder, &document.value)?;
    let document = read_json(&mut binder.typer(), value, document.format, Type::JSONB)?;
    let mut subject = Subject { document, variables: Vec::new(), values: Vec::new() };
    for ast::JsonVariable { input, name } in variables {
        let value = json_value(binder, &input.value, input.format)?;
        subject.variables.push(JsonVariable { name: name.clone(), ty: value.ty.base() });
        subject.values.push(value);
    }
    Ok(subject)
}

pub(super) fn json_path(binder: &mut Binder<'_>, path: &ast::Expr) -> Result<Expr> {
    let path = binder.expr(path)?;
    binder.typer().convert(path, Type::JSONPATH, CastContext::Explicit, &|from| {
        error!(DATATYPE_MISMATCH, 0, "the path has type {from}, but must be a jsonpath")
    })
}

pub(super) fn query_at(
    binder: &mut Binder<'_>,
    site: &Site<'_>,
    subject: Subject,
    written: &ast::JsonQuery,
) -> Result<Expr> {
    let Returning { ty, typmod, format } = site.returning;
    if format != JsonFormat::Absent && !is_document(ty) && !holds_text(ty) {
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            0, "FORMAT JSON needs a string as the result type"
        ));
    }
    note_text_form(&mut binder.plan, ty);
    let guards = binder.typer().guards(ty, CastContext::Assignment, Reach::Nested)?;
    let (base, base_typmod) = binder.lookup.catalog().base_type(ty, typmod);
    let path = json_path(binder, &written.path)?;
    let (on_empty, empty_value) =
        bind_fallback(binder, site, written.on_empty.as_ref(), Occasion::Empty)?;
    let (on_error, error_value) =
        bind_fallback(binder, site, written.on_error.as_ref(), Occasion::Error)?;

    let Subject { document, variables, values } = subject;
    let column = site.column.map(String::from);
    let has_constraints = guards.steps().iter().any(|step| !matches!(step, Guard::Fit(..)));
    let mut query = JsonQuery {
        kind: site.kind,
        variables,
        ty: base,
        typmod: base_typmod,
        has_constraints,
        on_empty,
        on_error,
        column,
        collation: binder.lookup.default_collation().for_case(),
        reads_session: true,
    };
    query.reads_session = query.may_read_session(match path.as_constant() {
        Some(Value::JsonPath(path)) => Some(path),
        _ => None,
    });
    let args = [document, path].into_iter().chain(values).chain([empty_value, error_value]);
    Ok(Expr::new(Op::Json(SqlJson::Query(query).into(), guards), args.collect(), ty)
        .with_typmod(typmod))
}

/// The clause with its value. That has the query's type, or else is a document.
fn bind_fallback(
    binder: &mut Binder<'_>,
    site: &Site<'_>,
    written: Option<&JsonFallback>,
    occasion: Occasion,
) -> Result<(Fallback, Expr)> {
    let behavior = written.map_or(site.kind.usual_behavior(), |written| written.behavior);
    check_behavior(site, behavior, occasion)?;
    let (ty, _) = binder.lookup.catalog().base_type(site.returning.ty, site.returning.typmod);
    let document =
        |text| Jsonb::parse(text).map(|document| Expr::constant(document.into(), Type::JSONB));
    let value = match (behavior, written.and_then(|written| written.value.as_ref())) {
        (_, Some(value)) => fallback_default(binder, value, site.returning)?,
        (Behavior::True | Behavior::False, _) if matches!(ty, Type::BOOL | Type::INT4) => {
            binder.typer().cast(Expr::truth(behavior == Behavior::True), ty)?
        }
        (Behavior::True, _) => document("true")?,
        (Behavior::False, _) => document("false")?,
        (Behavior::EmptyArray, _) => document("[]")?,
        (Behavior::EmptyObject, _) => document("{}")?,
        _ => Expr::null(ty),
    };
    Ok((Fallback { behavior, is_document: value.ty == Type::JSONB && ty != Type::JSONB }, value))
}

fn fallback_default(
    binder: &mut Binder<'_>,
    written: &ast::Expr,
    Returning { ty, typmod, .. }: Returning,
) -> Result<Expr> {
    let value = binder.expr(written)?;
    let problem =
        if !is_simple(written) || value.op.grouped_level().is_some() || is_window_call(&value) {
            Some("DEFAULT takes only a constant, an operator or a call of a plain function")
        } else if value.any(&|part| matches!(part.op, Op::Var(_))) {
            Some("DEFAULT expression must not contain column references")
        } else {
            value.any(&Expr::returns_set).then_some("DEFAULT expression must not return a set")
        };
    if let Some(problem) = problem {
        return Err(error!(DATATYPE_MISMATCH, written.start(), "{problem}"));
    }
    if value.ty == Type::JSONB {
        return Ok(value);
    }
    // A string that is too long is an error, where an explicit cast would cut it.
    let context = if matches!(ty.category(), Category::String | Category::BitString) {
        CastContext::Assignment
    } else {
        CastContext::Explicit
    };
    let mut value = binder.typer().convert(value, ty, context, &|from| {
        error!(
            CANNOT_COERCE,
            0, "the value for ON EMPTY or ON ERROR has type {from}, which has no cast to {ty}"
        )
    })?;
    // The query itself enforces a domain.
    unguarded(&mut value);
    Ok(fit(value, typmod, context))
}

/// Whether it is a constant, a call or an operator, apart from casts.
fn is_simple(mut expr: &ast::Expr) -> bool {
    use ExprKind::{Bool, Call, Cast, Collate, Infix, Integer, Null, Number, Prefix, String};
    while let Cast(inner, _) | Collate(inner, _) = &expr.kind {
        expr = inner;
    }
    matches!(
        expr.kind,
        Null | Bool(_) | Integer(_) | Number(_) | String(_) | Call(_) | Infix(..) | Prefix(..)
    )
}

fn check_behavior(site: &Site<'_>, behavior: Behavior, occasion: Occasion) -> Result<()> {
    use Behavior::{Default, EmptyArray, EmptyObject, Error, False, Null, True, Unknown};
    let allowed: &[_] = match site.kind {
        QueryKind::Exists => &[Error, True, False, Unknown],
        QueryKind::Value => &[Error, Null, Default],
        QueryKind::Query(..) => &[Error, Null, EmptyArray, EmptyObject, Default],
    };
    if allowed.contains(&behavior) {
        return Ok(());
    }
    let column = site.column.map(|name| format!(" for column \"{name}\"")).unwrap_or_default();
    let allowed = Vec::from_iter(allowed.iter().map(Behavior::to_string)).join(", ");
    Err(error!(SYNTAX_ERROR, 0, "invalid {} behavior{column}", occasion.clause())
        .with_detail(format!("It must be one of {allowed}.")))
}
