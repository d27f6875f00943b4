//! The terms of calls of users' routines.

use quorate_sql_functions::CallShape;
use quorate_sql_parser::ast;
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_schema::{ParameterMode, RoutineKind, StoredSql};
use quorate_sql_types::{Result, Type};

use super::names::Merges;
use super::{Printer, watch};
use crate::Scope;
use crate::layout::{Kind, Piece, Style, Writer, list, pieces};
use crate::lookup::Lookup;
use crate::overload::Chosen;
use crate::print::Printing;
use crate::window::BoundWindow;

/// The default of a parameter of this type. Fails like [`plan`](crate::plan()).
pub fn print_parameter_default(sql: &StoredSql, ty: Type, scope: &Scope<'_>) -> Result<String> {
    let (printer, expr) =
        watch(scope, Merges::default(), |binder| binder.stored_parameter_default(sql, ty))?;
    let term = printer.term(&expr);
    Writer::new(Style::Plain, printer.ranges).expression(&term)
}

/// A call up to its last argument. `args` has one value for each input.
pub(crate) fn printed_head(
    lookup: &Lookup<'_>,
    printer: &Printing<'_>,
    call: &ast::Call,
    chosen: &Chosen<'_>,
    args: &[Expr],
) -> Piece {
    let out = printer.get().expect("the binder prints");
    let routine = chosen.routine;
    let names = &call.argument_names;
    // Variadic arguments appear as their array, and defaults not at all.
    let mut places = chosen.matched.places.clone();
    places.dedup();
    let is_variadic = routine.inputs().any(|own| own.mode == ParameterMode::Variadic);
    let passes_array = chosen.matched.collects || call.variadic && is_variadic;
    let arguments = places.iter().enumerate().map(|(written, place)| {
        let name = written.checked_sub(places.len() - names.len());
        pieces![
            (passes_array && written + 1 == places.len()).then_some("VARIADIC "),
            name.map(|own| pieces![Piece::name(&names[own]), " => "]),
            out.term(&args[*place])
        ]
    });
    let types = Vec::from_iter(places.iter().map(|place| args[*place].ty));
    let found = found_without_schema(
        lookup,
        &routine.name,
        CallShape { types: &types, names, passes_array },
    );
    // The constructor of a range type with this name could take the call over.
    let has_rival = lookup.path().searched_for_routines().any(|schema| {
        lookup.catalog().type_named(schema, &routine.name).is_some_and(|ty| ty.is_range())
    });
    let is_visible = matches!(found, Ok(Some(own)) if own.routine.oid == routine.oid) && !has_rival;
    pieces![
        out.qualified((!is_visible).then_some(routine.schema), &routine.name),
        "(",
        call.distinct.then_some("DISTINCT "),
        call.star.then_some("*"),
        list(arguments, ", ")
    ]
}

/// What the printed call would mean to its reader.
pub(super) fn found_without_schema<'a>(
    lookup: &Lookup<'a>,
    name: &str,
    call: CallShape<'_>,
) -> Result<Option<Chosen<'a>>> {
    let name = ast::QualifiedName { database: None, schema: None, name: name.into(), position: 0 };
    lookup.choose_by_path(&name, call, RoutineKind::Function)
}

impl Printer<'_> {
    pub(crate) fn routine(
        &mut self,
        call: &ast::Call,
        head: &Piece,
        windows: &[BoundWindow],
        bound: &mut Expr,
    ) {
        let closed = |order: Option<Piece>| {
            Kind::Call.of(pieces![head.clone(), order.map(|order| pieces![" ", order]), ")"])
        };
        let term = match bound.op {
            Op::Routine(_) => closed(None),
            _ => self.with_clauses(call, windows, bound, &closed),
        };
        self.attach(bound, term);
    }
}
