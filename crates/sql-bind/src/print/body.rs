//! The bodies of routines in standard SQL.

use std::sync::Arc;

use quorate_sql_parser::Statement;
use quorate_sql_plan::RoutineCall;
use quorate_sql_schema::{Routine, RoutineBody};
use quorate_sql_types::Result;

use super::watch_query;
use crate::layout::{Signature, Style, Writer};
use crate::variables::RoutineVariables;
use crate::{Arguments, Scope, Variables, parse_body};

/// What `pg_get_function_sqlbody` returns: `None` if the body is a string. Fails like
/// [`plan`](crate::plan()).
pub fn print_body(routine: &Arc<Routine>, scope: &Scope<'_>) -> Result<Option<String>> {
    if !matches!(routine.body, RoutineBody::Return(_) | RoutineBody::Atomic(_)) {
        return Ok(None);
    }
    let call = Arc::new(RoutineCall::declared(routine));
    let statements = parse_body(routine, scope.string_syntax())?;
    let mut arguments = Arguments::new(&call, statements.len());
    let mut text = String::from("BEGIN ATOMIC\n");
    for (place, statement) in statements.iter().enumerate() {
        let Statement::Query(query) = &statement.tree else { continue };
        arguments.statement = place;
        let mut printer = watch_query(scope, |binder| {
            // The binder ends with this statement, so it never returns to the outer text.
            drop(binder.enter_text(arguments.stored()));
            binder.text.variables = RoutineVariables::of_statement(Some(&arguments));
            binder.query(query)
        })?;
        let query = printer.take_query();
        let writer = Writer::new(Style::Plain, printer.ranges).in_routine(Signature {
            name: routine.name.clone(),
            inputs: routine.inputs().map(|input| input.name.clone()).collect(),
        });
        if let RoutineBody::Return(_) = routine.body {
            return writer.returned(&query).map(Some);
        }
        let is_return =
            statement.text.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("return"));
        text += &if is_return {
            format!(" {};\n", writer.returned(&query)?)
        } else {
            writer.statement(&query)?
        };
    }
    Ok(Some(text + "END"))
}
