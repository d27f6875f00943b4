//! Functions in FROM.

use quorate_sql_parser::ast::{self, ExprKind, FieldDefinition, TableFunction};
use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Expr, Op, Var};
use quorate_sql_plan::tree::{Expand, Kind, Node};
use quorate_sql_types::{Result, Type};

use crate::domain::{unguarded, with_guards};
use crate::inline::inline_set;
use crate::lookup::Lookup;
use crate::names::{Clause, Entry, EntryKind, Whole};
use crate::record::{Field, Records};
use crate::select::{check_column_count, column_name};
use crate::typer::Typer;
use crate::{Binder, Column, Rows, at, error, unsupported};

/// The calls of one element of FROM.
pub(crate) struct Calls<'a> {
    results: Vec<Column<'a>>,
    /// It has only its name and its kind so far.
    entry: Entry<'a>,
    first_var: Var,
}

/// Without ORDINALITY.
pub(crate) fn bind_functions<'a>(
    binder: &mut Binder<'a>,
    calls: &[TableFunction],
    alias: Option<&str>,
) -> Result<(Node, Entry<'a>)> {
    let called_before = binder.plan.calls_routines;
    let calls = function_results(binder, calls, alias)?;
    if let [only] = &calls.results[..]
        && let Op::Routine(call) = &only.expr.op
        && let Some(query) = binder.inliner.inlinable_query(
            &binder.lookup,
            &mut binder.plan,
            &binder.budget,
            &binder.printer,
            call,
            &only.expr.args,
        )
    {
        binder.plan.calls_routines =
            called_before || only.expr.args.iter().any(Expr::calls_routine);
        return inline_set(binder, call, &query, only, calls.entry);
    }
    let (node, mut entry) = numbered_results(&mut binder.typer(), calls)?;
    entry.columns.pop();
    Ok((node, entry))
}

pub(crate) fn function_results<'a>(
    binder: &mut Binder<'a>,
    calls: &[TableFunction],
    alias: Option<&str>,
) -> Result<Calls<'a>> {
    let first_var = binder.next_var();
    binder.level().clause = Clause::FromFunction;
    let mut results = Vec::new();
    for TableFunction { call, fields } in calls {
        let fields = defined_fields(&mut binder.lookup, &mut binder.plan, fields)?;
        for expr in table_function(binder, call, &fields).map_err(at(call.position))? {
            binder.printer.show(|out| out.function(&expr, &fields));
            results.push(Column::new(column_name(&binder.text.names, call), expr));
        }
    }
    binder.level().clause = Clause::From;
    binder.level().set_calls = 0;
    let name = Some(results[0].name.clone());
    let mut kind = EntryKind::Other;
    if let [only] = &mut results[..]
        && !only.expr.ty.is_row()
    {
        kind = EntryKind::Scalar;
        only.name = alias.unwrap_or(&only.name).to_owned().into();
    }
    for result in &mut results {
        if let Op::Routine(call) = &result.expr.op {
            result.name =
                binder.lookup.output_name(&call.routine).map_or(result.name.clone(), Into::into);
        }
        if binder.records.is_shapeless_call(&binder.lookup, &result.expr) {
            let need =
                "is needed, since \"record\" does not say which columns the function returns";
            return Err(error!(
                SYNTAX_ERROR,
                result.expr.position, "a column definition list {need}"
            ));
        }
    }
    Ok(Calls { results, entry: Entry { name, kind, ..Entry::default() }, first_var })
}

/// The last column of the entry is the ordinality.
pub(crate) fn numbered_results<'a>(
    typer: &mut Typer<'_, 'a>,
    Calls { results, entry, first_var }: Calls<'a>,
) -> Result<(Node, Entry<'a>)> {
    let mut sets = Vec::new();
    let mut columns = Vec::new();
    let mut guarded = Vec::new();
    let mut whole = Whole::Columns;
    let is_alone = results.len() == 1;
    for mut result in results {
        let guards = unguarded(&mut result.expr);
        if result.expr.args.iter().any(|arg| arg.any(&Expr::returns_set)) {
            let message = "in FROM, a function that returns a set cannot be part of an expression";
            return Err(error!(FEATURE_NOT_SUPPORTED, result.expr.position, "{message}"));
        }
        if let Op::Call(function) = &result.expr.op
            && let Some(name) = function.column_name()
        {
            result.name = name.into();
        }
        sets.push(typer.extractor().extract(&mut result.expr));
        if let Some(guards) = guards {
            result.expr = with_guards(result.expr, guards);
            guarded.push(typer.extractor().extract(&mut result.expr));
        }
        if is_alone && result.expr.ty.base().is_composite() {
            // In FROM, a NULL result is a row of NULLs.
            let choices = vec![result.expr.clone(), typer.lookup.empty_row(result.expr.ty)];
            whole = Whole::Result(Expr::new(Op::Coalesce, choices, result.expr.ty));
        }
        match result.expr.ty {
            ty if ty.is_row() => columns.extend(typer.field_columns(&result.expr)?),
            _ => columns.push(result),
        }
    }
    let ordinality = typer.plan.new_var();
    columns.push(Column::new("ordinality", Expr::var(ordinality, Type::INT8)));
    let is_stored = |call: &Expr| {
        (matches!(call.op, Op::Routine(_)) || call.is_volatile()) && !call.reads(&|_| true)
    };
    let stored = sets.iter().filter(|set| is_stored(&set.expr)).map(|set| set.var).collect();
    let mut node = Node::default().then(Kind::Expand(Expand { sets, ordinality, stored }));
    if !guarded.is_empty() {
        node = node.then(Kind::Compute(guarded));
    }
    let Rows { node, columns, .. } = typer.compute_all(Rows { node, columns, first_var })?;
    Ok((node, Entry { columns, whole, ..entry }))
}

fn defined_fields(
    lookup: &mut Lookup<'_>,
    plan: &mut Plan,
    definitions: &[FieldDefinition],
) -> Result<Vec<Field>> {
    check_column_count(definitions.len())?;
    let mut fields = Vec::<Field>::new();
    for FieldDefinition { name, ty } in definitions {
        if fields.iter().any(|earlier| earlier.name == *name) {
            return Err(error!(
                DUPLICATE_COLUMN,
                0, "column name \"{name}\" specified more than once"
            ));
        }
        let (ty, typmod) = lookup.type_named(plan, ty)?;
        let collation = lookup.collation_of_type(ty);
        fields.push(Field { name: name.clone(), ty, typmod, collation, inner: None });
    }
    Ok(fields)
}

/// `unnest(a, b)` is short for one call on each array.
fn table_function(
    binder: &mut Binder<'_>,
    expr: &ast::Expr,
    fields: &[Field],
) -> Result<Vec<Expr>> {
    match &expr.kind {
        ExprKind::Call(call)
            if call.name.name == "unnest"
                && call.arguments.len() > 1
                && call.argument_names.is_empty() =>
        {
            let mut single = ast::Call::clone(call);
            let calls = std::mem::take(&mut single.arguments).into_iter().map(|array| {
                single.arguments = vec![array];
                binder.call(&single, fields.to_vec())
            });
            calls.collect()
        }
        _ if fields.is_empty() => Ok(vec![binder.expr(expr)?]),
        ExprKind::Call(call) => Ok(vec![binder.call(call, fields.to_vec())?]),
        _ => {
            let record = binder.expr(expr)?;
            Ok(vec![with_defined_fields(
                &mut binder.lookup,
                &mut binder.records,
                record,
                fields.to_vec(),
            )?])
        }
    }
}

/// Applies a column definition list to a record that cannot adapt to it.
pub(crate) fn with_defined_fields(
    lookup: &mut Lookup<'_>,
    records: &mut Records,
    record: Expr,
    defined: Vec<Field>,
) -> Result<Expr> {
    if record.ty != Type::RECORD {
        return Err(error!(
            SYNTAX_ERROR,
            0, "a column definition list is not allowed for this function"
        ));
    }
    let actual = records
        .fields_of(lookup, &record)
        .ok_or_else(|| unsupported("a column definition list for a record of varying fields", 0))?;
    if actual.iter().map(|own| own.ty).ne(defined.iter().map(|own| own.ty)) {
        let message = "the function's rows do not have the columns that the query declares";
        return Err(error!(DATATYPE_MISMATCH, 0, "{message}"));
    }
    Ok(records.with_fields(lookup, record, defined))
}
