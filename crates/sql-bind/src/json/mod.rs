//! The constructors and the predicate of SQL/JSON, and what they share with its queries.

mod query;
mod table;

use quorate_sql_functions::SqlJson;
use quorate_sql_parser::ast::{self, Json, JsonConstructor, JsonFormat, JsonInput, JsonOutput};
use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::json::clauses::{Container, Predicate};
use quorate_sql_types::{CastContext, Category, Result, Type, Typmod, Value};

use crate::coerce::{fit, note_text_form};
use crate::json::query::json_query;
use crate::lookup::Lookup;
use crate::typer::Typer;
use crate::variables::RoutineVariables;
use crate::{Binder, Reach, error};

pub(crate) use table::{BoundColumn, BoundRows, json_table};

/// The checked clause RETURNING.
#[derive(Clone, Copy)]
pub(crate) struct Returning {
    pub(crate) ty: Type,
    pub(crate) typmod: Typmod,
    pub(crate) format: JsonFormat,
}

impl Returning {
    fn plain(ty: Type) -> Self {
        Self { ty, typmod: Typmod::NONE, format: JsonFormat::Absent }
    }

    /// The type in which a constructor builds its result.
    fn document_type(self) -> Type {
        if self.ty.base() == Type::JSONB { Type::JSONB } else { Type::JSON }
    }
}

fn operation(json: SqlJson, args: Vec<Expr>, ty: Type) -> Expr {
    Expr::new(Op::Json(json.into(), Vec::new().into()), args, ty)
}

fn is_document(ty: Type) -> bool {
    matches!(ty.base(), Type::JSON | Type::JSONB)
}

/// Whether its values can be the text of a document.
fn holds_text(ty: Type) -> bool {
    ty.base() == Type::BYTEA || ty.category() == Category::String
}

pub(crate) fn bind_json(binder: &mut Binder<'_>, json: &Json, position: u32) -> Result<Expr> {
    match json {
        Json::Constructor(constructor, inputs) => json_constructor(binder, constructor, inputs),
        Json::Aggregate(constructor, call, format) => {
            json_aggregate(binder, constructor, call, *format)
        }
        Json::ArrayOfQuery(query) => {
            let mut bound = binder.scalar_subquery(query, position)?;
            binder.printer.show(|out| out.json_array_of_query(&mut bound));
            Ok(bound)
        }
        Json::Parse { input, needs_unique_keys: false } => json_parse(binder, input),
        Json::Parse { input, needs_unique_keys: true } => json_parse_unique(binder, input),
        Json::Scalar(value) => {
            let value = json_operand(binder, value)?;
            let mut bound = operation(SqlJson::Scalar(value.ty), vec![value], Type::JSON);
            binder.printer.show(|out| out.json_scalar(&mut bound));
            Ok(bound)
        }
        Json::Serialize(input, output) => json_serialize(binder, input, output.as_ref()),
        Json::Test(operand, predicate) => json_test(binder, operand, *predicate),
        Json::Query(subject, query) => json_query(binder, subject, query),
    }
}

/// `jsonb_populate_record_valid`, with its converted arguments.
pub(crate) fn json_fits(typer: &mut Typer<'_, '_>, args: Vec<Expr>) -> Result<Expr> {
    let ty = args[0].ty;
    let guards = typer.guards(ty, CastContext::Assignment, Reach::Nested)?;
    Ok(Expr::new(Op::Json(SqlJson::Fits(ty).into(), guards), args, Type::BOOL))
}

/// A value that may be written into a document. A literal is a string.
pub(crate) fn json_operand(binder: &mut Binder<'_>, value: &ast::Expr) -> Result<Expr> {
    let mut bound = binder.expr(value)?;
    binder.typer().settle(&mut bound)?;
    note_text_form(&mut binder.plan, bound.ty);
    Ok(bound)
}

/// A key stays a literal without a type, as a view shows it.
fn json_key(binder: &mut Binder<'_>, key: &ast::Expr) -> Result<Expr> {
    match key.kind {
        ast::ExprKind::String(_) | ast::ExprKind::Null => binder.expr(key),
        _ => json_operand(binder, key),
    }
}

/// A value of a constructor or of PASSING. FORMAT JSON makes a document of a string.
pub(crate) fn json_value(
    binder: &mut Binder<'_>,
    value: &ast::Expr,
    format: JsonFormat,
) -> Result<Expr> {
    let value = json_operand(binder, value)?;
    let is_read = format != JsonFormat::Absent && !is_document(value.ty);
    let ty = if is_read { Type::JSON } else { value.ty };
    if is_read && !holds_text(value.ty) {
        let message = "FORMAT JSON applies only to strings";
        return Err(error!(DATATYPE_MISMATCH, value.position, "{message}"));
    }
    read_json(&mut binder.typer(), value, format, ty)
}

/// Converts a value to `ty`. It prints as the text has it, without that conversion.
pub(crate) fn read_json(
    typer: &mut Typer<'_, '_>,
    mut value: Expr,
    format: JsonFormat,
    ty: Type,
) -> Result<Expr> {
    let term = typer.printer.get().map(|out| out.json_input(&value, format));
    match (format, value.ty.base()) {
        (JsonFormat::Encoded(name), Type::BYTEA) => {
            value = recode(typer, "convert_from", value, name)?;
        }
        (JsonFormat::Encoded(_), _) => {
            let message = "ENCODING applies only to input of type bytea";
            return Err(error!(DATATYPE_MISMATCH, value.position, "{message}"));
        }
        // Only a `json` is read from bytes without FORMAT JSON.
        (_, Type::BYTEA) if format == JsonFormat::Json || ty == Type::JSON => {
            value = recode(typer, "convert_from", value, "UTF8")?;
        }
        _ => {}
    }
    let value = typer.cast(value, ty)?;
    Ok(typer.printer.printed_as(value, term))
}

/// Calls a function that converts between `text` and `bytea`.
fn recode(typer: &mut Typer<'_, '_>, function: &str, value: Expr, encoding: &str) -> Result<Expr> {
    typer.function(function, vec![value, Expr::constant(Value::text(encoding), Type::NAME)])
}

pub(crate) fn json_returning(
    lookup: &mut Lookup<'_>,
    plan: &mut Plan,
    JsonOutput { ty: name, format }: &JsonOutput,
) -> Result<Returning> {
    let (ty, typmod) = lookup.type_named(plan, name)?;
    let problem = match *format {
        _ if ty.category() == Category::Pseudo => {
            "an SQL/JSON function cannot return a pseudo-type"
        }
        JsonFormat::Encoded(_) if ty != Type::BYTEA => {
            "ENCODING applies only to a result of type bytea"
        }
        JsonFormat::Encoded(encoding) if encoding != "UTF8" => "unsupported JSON encoding",
        format => return Ok(Returning { ty, typmod, format }),
    };
    Err(error!(FEATURE_NOT_SUPPORTED, name.name.position, "{problem}"))
}

/// Without RETURNING, one `jsonb` among the values makes the result a `jsonb`.
fn constructor_returning<'e>(
    lookup: &mut Lookup<'_>,
    plan: &mut Plan,
    variables: &RoutineVariables<'_>,
    output: Option<&JsonOutput>,
    values: impl Iterator<Item = (&'e Expr, JsonFormat)>,
) -> Result<Returning> {
    let Some(output) = output else {
        let formats = values.filter(|(value, _)| value.ty.base() == Type::JSONB).map(|it| it.1);
        let formats = Vec::from_iter(formats);
        let has_jsonb = formats.contains(&JsonFormat::Absent)
            || (!formats.is_empty() && !lookup.keeps_former_type(variables));
        return Ok(Returning::plain(if has_jsonb { Type::JSONB } else { Type::JSON }));
    };
    json_returning(lookup, plan, output)
}

/// Converts a constructed document to the type that its RETURNING names.
fn write_json(
    typer: &mut Typer<'_, '_>,
    mut document: Expr,
    Returning { ty, typmod, .. }: Returning,
) -> Result<Expr> {
    if ty.base() == Type::BYTEA {
        let text = typer.cast(document, Type::TEXT)?;
        document = recode(typer, "convert_to", text, "UTF8")?;
    }
    let converted = typer.convert(document, ty, CastContext::Assignment, &|from| {
        error!(CANNOT_COERCE, 0, "cannot cast type {from} to {ty}")
    })?;
    Ok(fit(converted, typmod, CastContext::Assignment))
}

fn json_constructor(
    binder: &mut Binder<'_>,
    constructor: &JsonConstructor,
    inputs: &[JsonInput],
) -> Result<Expr> {
    let JsonConstructor { container, ref output } = *constructor;
    let mut args = Vec::with_capacity(inputs.len());
    for (place, JsonInput { value, format }) in inputs.iter().enumerate() {
        let is_key = container.is_object && place.is_multiple_of(2);
        args.push(if is_key {
            json_key(binder, value)?
        } else {
            json_value(binder, value, *format)?
        });
    }
    let formats = inputs.iter().map(|input| input.format);
    let returning = constructor_returning(
        &mut binder.lookup,
        &mut binder.plan,
        &binder.text.variables,
        output.as_ref(),
        args.iter().zip(formats),
    )?;
    let term = binder.printer.get().map(|out| out.json_constructor(container, &args, returning));

    let types = args.iter().map(|arg| arg.ty).collect();
    let result = returning.document_type();
    let document = operation(SqlJson::Construct { container, types, result }, args, result);
    let bound = write_json(&mut binder.typer(), document, returning)?;
    Ok(binder.printer.printed_as(bound, term))
}

fn json_aggregate(
    binder: &mut Binder<'_>,
    constructor: &JsonConstructor,
    call: &ast::Call,
    format: JsonFormat,
) -> Result<Expr> {
    let JsonConstructor { container, ref output } = *constructor;
    let (value, key) = call.arguments.split_last().expect("the parser requires a value");
    let mut args = key.iter().map(|key| json_key(binder, key)).collect::<Result<Vec<_>>>()?;
    args.push(json_value(binder, value, format)?);
    let returning = constructor_returning(
        &mut binder.lookup,
        &mut binder.plan,
        &binder.text.variables,
        output.as_ref(),
        args.iter().map(|arg| (arg, format)),
    )?;
    let given = binder.printer.get().map(|out| Vec::from_iter(out.terms(&args)));

    let bound = binder.typer().function(&aggregate_name(container, returning), args)?;
    let bound = binder.apply_clauses(call, bound)?;
    let windows = &binder.text.names.levels().last().expect("an aggregate has a query").windows;
    let term = binder.printer.get().zip(given).map(|(out, given)| {
        out.with_clauses(call, windows, &bound, &|order| {
            out.json_aggregate(container, &given, order, returning)
        })
    });
    let bound = write_json(&mut binder.typer(), bound, returning)?;
    Ok(binder.printer.printed_as(bound, term))
}

fn json_parse(binder: &mut Binder<'_>, input: &JsonInput) -> Result<Expr> {
    let value = json_operand(binder, &input.value)?;
    let bound = read_json(&mut binder.typer(), value, input.format, Type::JSON)?;
    let term = binder.printer.get().map(|out| out.json_call("JSON", &bound, ""));
    Ok(binder.printer.printed_as(bound, term))
}

fn json_parse_unique(
    binder: &mut Binder<'_>,
    JsonInput { value, format }: &JsonInput,
) -> Result<Expr> {
    let value = json_operand(binder, value)?;
    if !holds_text(value.ty) {
        return Err(error!(DATATYPE_MISMATCH, 0, "WITH UNIQUE KEYS applies only to strings"));
    }
    let text = json_text(&mut binder.typer(), value, *format)?;
    let term = binder.printer.get().map(|out| out.json_call("JSON", &text, " WITH UNIQUE KEYS"));
    Ok(binder.printer.printed_as(operation(SqlJson::ParseUnique, vec![text], Type::JSON), term))
}

/// Text that is not yet known to be JSON.
fn json_text(typer: &mut Typer<'_, '_>, value: Expr, format: JsonFormat) -> Result<Expr> {
    let is_bytes = value.ty.base() == Type::BYTEA && format == JsonFormat::Absent;
    read_json(typer, value, if is_bytes { JsonFormat::Encoded("UTF8") } else { format }, Type::TEXT)
}

fn json_serialize(
    binder: &mut Binder<'_>,
    input: &JsonInput,
    output: Option<&JsonOutput>,
) -> Result<Expr> {
    let value = json_operand(binder, &input.value)?;
    if !is_document(value.ty) && !holds_text(value.ty) {
        return Err(error!(DATATYPE_MISMATCH, 0, "only a string can be read as JSON here"));
    }
    let document = read_json(&mut binder.typer(), value, input.format, Type::JSON)?;
    let returning = output.map_or(Ok(Returning::plain(Type::TEXT)), |output| {
        json_returning(&mut binder.lookup, &mut binder.plan, output)
    })?;
    if !holds_text(returning.ty) {
        let ty = returning.ty;
        return Err(error!(DATATYPE_MISMATCH, 0, "JSON_SERIALIZE() cannot return type {ty}")
            .with_hint("Return a string type or bytea."));
    }
    let term = binder
        .printer
        .get()
        .map(|out| out.json_call("JSON_SERIALIZE", &document, out.json_returning(returning)));
    let bound = write_json(&mut binder.typer(), document, returning)?;
    Ok(binder.printer.printed_as(bound, term))
}

fn json_test(binder: &mut Binder<'_>, operand: &ast::Expr, predicate: Predicate) -> Result<Expr> {
    let mut operand = json_operand(binder, operand)?;
    if operand.ty.category() == Category::String {
        operand = binder.typer().cast(operand, Type::TEXT)?;
    }
    if !is_document(operand.ty) && !holds_text(operand.ty) {
        return Err(error!(
            DATATYPE_MISMATCH,
            0, "cannot use type {} in IS JSON predicate", operand.ty
        ));
    }
    let term = binder.printer.get().map(|out| out.json_test(&operand, predicate));
    let text = json_text(&mut binder.typer(), operand, JsonFormat::Absent)?;
    Ok(binder.printer.printed_as(operation(SqlJson::Test(predicate), vec![text], Type::BOOL), term))
}

/// The ordinary aggregate that does the work, such as `jsonb_object_agg_unique`.
fn aggregate_name(container: Container, returning: Returning) -> String {
    let part = |applies, part| if applies { part } else { "" };
    [
        returning.document_type().name(),
        part(container.is_object, "_object"),
        "_agg",
        part(container.needs_unique_keys, "_unique"),
        part(container.skips_nulls, "_strict"),
    ]
    .concat()
}
