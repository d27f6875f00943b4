//! The bodies of routines in SQL: their statements, and the arguments that those can read.

use std::sync::Arc;

use quorate_sql_parser::{
    Sourced, Statement, ast, parse, parse_body_statement, parse_expression, with_standard_strings,
};
use quorate_sql_plan::{RoutineCall, Variable};
use quorate_sql_schema::{Catalog, Routine, RoutineBody, StoredSql};
use quorate_sql_types::{Result, SqlError, StringSyntax, Type, Typmod, Value};

use crate::body_result::{check_final_statement, shape_result};
use crate::stored::record;
use crate::variables::RoutineVariables;
use crate::{Binder, Parameters, Scope, VariableConflict, Variables, error};

/// A body that is part of CREATE, and not a string.
#[derive(Clone, Copy)]
pub enum StandardBody<'a> {
    /// `RETURN expression`.
    Return(&'a Sourced<ast::Expr>),
    /// `BEGIN ATOMIC statements END`.
    Atomic(&'a [Sourced<Statement>]),
}

/// The arguments of one call, as a statement of the body sees them.
pub struct Arguments {
    call: Arc<RoutineCall>,
    values: Vec<Value>,
    /// The catalog at the start of the call. Present with the values.
    catalog: Option<Arc<Catalog>>,
    statement_count: usize,
    /// The place of that statement.
    pub statement: usize,
}

impl Arguments {
    /// For the first statement. Binding needs no values.
    pub fn new(call: &Arc<RoutineCall>, statement_count: usize) -> Self {
        let call = Arc::clone(call);
        Self { call, values: Vec::new(), catalog: None, statement_count, statement: 0 }
    }

    /// Adds the values, whose rows have the columns of this catalog.
    #[must_use]
    pub fn with_values(self, values: Vec<Value>, catalog: &Arc<Catalog>) -> Self {
        Self { values, catalog: Some(Arc::clone(catalog)), ..self }
    }

    /// The name that can qualify an argument. A stored body keeps it after a rename.
    fn label(&self) -> &str {
        let former = self.stored().and_then(|sql| sql.routine_name.as_ref());
        former.unwrap_or(&self.call.routine.name)
    }
}

impl Variables for Arguments {
    fn named(&self, name: &[&str]) -> Result<Option<Variable>> {
        let name = match name {
            [name] => name,
            [label, name] if *label == self.label() => name,
            _ => return Ok(None),
        };
        let place = self.call.routine.inputs().position(|input| input.name == *name);
        Ok(place.and_then(|place| self.numbered(place)))
    }

    fn numbered(&self, place: usize) -> Option<Variable> {
        let parameters = self.call.routine.parameters.iter().zip(&self.call.parameters);
        let (_, &ty) = parameters.filter(|(declared, _)| declared.mode.is_input()).nth(place)?;
        Some(Variable {
            slot: place,
            field: None,
            ty,
            typmod: Typmod::NONE,
            collation: self.call.collation.filter(|_| ty.is_collatable()),
            fields: Vec::new(),
        })
    }

    fn conflict(&self) -> VariableConflict {
        VariableConflict::UseColumn
    }

    fn still_has(&self, _variable: &Variable) -> bool {
        true
    }

    fn value(&self, variable: &Variable) -> Result<Value> {
        let value = self.values.get(variable.slot).cloned();
        value.ok_or_else(|| SqlError::internal("a call lacks an argument"))
    }

    fn catalog_of(&self, _variable: &Variable) -> Option<&Catalog> {
        self.catalog.as_deref()
    }

    fn stored(&self) -> Option<&StoredSql> {
        self.call.routine.body.stored_sql().get(self.statement)
    }

    fn result(&self) -> Option<&RoutineCall> {
        let is_last = self.statement + 1 == self.statement_count;
        (is_last && self.call.result != Type::VOID).then_some(&self.call)
    }
}

/// The statements of a routine in SQL. RETURN becomes a query. The syntax applies to a body in quotes.
/// Fails like [`parse`].
pub fn parse_body(routine: &Routine, syntax: StringSyntax) -> Result<Vec<Sourced<Statement>>> {
    if let RoutineBody::Sql(text) = &routine.body {
        let text = with_standard_strings(text, syntax)?;
        let statements = parse(&text)?.into_iter();
        return Ok(statements
            .map(|parsed| Sourced { tree: parsed.statement, text: text[parsed.span].into() })
            .collect());
    }
    let statement = |StoredSql { text, .. }: &StoredSql| {
        let tree = match routine.body {
            RoutineBody::Return(_) => {
                Statement::Query(ast::Query::selecting(parse_expression(text)?))
            }
            _ => parse_body_statement(text)?,
        };
        Ok(Sourced { tree, text: text.clone() })
    };
    routine.body.stored_sql().iter().map(statement).collect()
}

/// Checks the names and types in a statement of a routine. Fails like [`plan`](crate::plan()).
pub fn check_query(query: &ast::Query, scope: &Scope<'_>, variables: &dyn Variables) -> Result<()> {
    let mut binder = Binder::new(scope, Parameters::Variables(variables));
    let mut rows = binder.query(query)?;
    variables.result().map_or(Ok(()), |call| shape_result(&mut binder.typer(), &mut rows, call))
}

/// Checks a body in standard SQL, and returns its stored form. The routine's own body is ignored.
///
/// # Errors
/// Those of [`plan`](crate::plan()), and 42P13 if the body does not suit the routine.
pub fn describe_body(
    body: StandardBody<'_>,
    routine: &Routine,
    scope: &Scope<'_>,
) -> Result<RoutineBody> {
    if routine.inputs().any(|input| input.ty.is_polymorphic()) {
        let message = "a function with polymorphic arguments needs its body as a string";
        return Err(error!(INVALID_FUNCTION_DEFINITION, 0, "{message}"));
    }
    let header = Routine { body: RoutineBody::Sql(String::new()), ..routine.clone() };
    let call = Arc::new(RoutineCall::declared(&Arc::new(header)));
    let statements = match body {
        StandardBody::Return(Sourced { tree, text }) => {
            let arguments = Arguments::new(&call, 1);
            let stored =
                describe_statement(&ast::Query::selecting(tree.clone()), text, &arguments, scope);
            return stored.map(|sql| RoutineBody::Return(sql.into()));
        }
        StandardBody::Atomic(statements) => statements,
    };
    let mut arguments = Arguments::new(&call, statements.len());
    let mut stored = Vec::with_capacity(statements.len());
    for Sourced { tree, text } in statements {
        let Statement::Query(query) = tree else {
            let message = "a body with utility statements must be written as a string";
            return Err(error!(FEATURE_NOT_SUPPORTED, 0, "{message}"));
        };
        if arguments.result().is_some() {
            check_final_statement(statements, &call)?;
        }
        stored.push(describe_statement(query, text, &arguments, scope)?);
        arguments.statement += 1;
    }
    check_final_statement(statements, &call).map(|()| RoutineBody::Atomic(stored))
}

fn describe_statement(
    query: &ast::Query,
    text: &str,
    arguments: &Arguments,
    scope: &Scope<'_>,
) -> Result<StoredSql> {
    let name = arguments.label();
    let (mut recording, ()) = record(scope, |binder| {
        binder.text.variables = RoutineVariables::of_statement(Some(arguments));
        let mut rows = binder.query(query)?;
        let shaped = arguments
            .result()
            .map_or(Ok(()), |call| shape_result(&mut binder.typer(), &mut rows, call));
        shaped.map_err(|error| error.within(format_args!("SQL function \"{name}\"")))
    })?;
    recording.sql.routine_name = Some(name.into());
    Ok(recording.store(text))
}
