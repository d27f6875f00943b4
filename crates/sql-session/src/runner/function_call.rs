//! The message FunctionCall, with which libpq and JDBC use large objects.
//!
//! It runs as the statement `SELECT schema.name($1, …)`, whose parameters have the function's own types.
//! So it has the rights, the transaction, the limits and the log of any other call.

use std::sync::Arc;

use quorate_sql_functions::{Class, Home, entry_with_oid};
use quorate_sql_schema::{ParameterMode, Pending, RoutineKind, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, quote_identifier};

use super::Runner;
use super::prepared::declared_type;
use super::statement::{Invocation, Outcome, Place};
use crate::cache::{Key, PlanSource};
use crate::environment::Environment;
use crate::{Client, FunctionCall, Response};

/// What a statement needs to call a function.
struct Callee<'a> {
    schema: Oid,
    name: &'a str,
    parameters: Vec<Oid>,
    is_variadic: bool,
    /// False for a procedure, an aggregate, or a function that returns a set.
    returns_one_value: bool,
}

impl<'a> Callee<'a> {
    fn find(environment: &'a Environment, oid: Oid) -> Option<Self> {
        let (catalog, database) = (&environment.catalog, environment.path.database);
        if let Some(routine) = catalog.routine(oid) {
            return (catalog.database_with(oid) == Some(database)).then(|| Self {
                schema: routine.schema,
                name: &routine.name,
                parameters: routine.inputs().map(|parameter| parameter.ty.oid()).collect(),
                is_variadic: routine.inputs().any(|input| input.mode == ParameterMode::Variadic),
                returns_one_value: routine.kind == RoutineKind::Function && !routine.returns_set,
            });
        }
        let entry = entry_with_oid(oid).filter(|entry| entry.is_listed_function())?;
        let schema = match entry.home {
            Home::Catalog => oids::PG_CATALOG,
            Home::InformationSchema => oids::INFORMATION_SCHEMA,
            Home::Extension(extension) => {
                let installed = &catalog.database(database)?.extensions;
                installed.iter().find(|own| own.name == extension.name)?.schema
            }
        };
        Some(Self {
            schema,
            name: entry.name,
            parameters: entry.parameters.clone(),
            is_variadic: entry.is_variadic,
            returns_one_value: entry.class == Class::Function,
        })
    }

    fn statement(&self, environment: &Environment) -> String {
        let schema = environment.catalog.schema(self.schema).map_or("", |schema| &schema.name);
        let count = self.parameters.len();
        let arguments = (1..=count).map(|number| match self.is_variadic && number == count {
            true => format!("VARIADIC ${number}"),
            false => format!("${number}"),
        });
        let [schema, name] = [schema, self.name].map(quote_identifier);
        format!("SELECT {schema}.{name}({})", Vec::from_iter(arguments).join(", "))
    }
}

impl Runner<'_> {
    pub(crate) async fn call_function(
        &mut self,
        call: Box<FunctionCall>,
        client: &mut dyn Client,
    ) -> Result<()> {
        self.admit(None)?;
        if Callee::find(self.environment, call.function).is_none() {
            self.confirm_catalog().await?;
        }
        let (source, types) = source_of(self.environment, &call)?;
        self.environment.log_query(&source);
        let parameters = self.decode_parameters(&call.arguments, &types)?;
        let catalog = Arc::clone(&self.environment.catalog);
        let invocation = Invocation {
            parameters: &parameters,
            parameters_catalog: types.iter().any(|ty| ty.is_user_defined()).then_some(&catalog),
            // The statement must not commit before its result has been encoded.
            ..Invocation::new(&source, Place::InPipeline)
        };
        let measurement = self.report_start(&source);
        let mut result = KeptRow::default();
        if let Outcome::Rows(mut rows) = self.run(invocation, client).await? {
            self.send_rows(&mut rows, &call.arguments.result_formats, u64::MAX, &mut result)
                .await?;
        }
        // No tag follows, so clients take the result as the report of the commit.
        self.commit_if_implicit().await?;
        self.report_success(&source, measurement, "SELECT 1");
        self.environment.outbox.send(client);
        let field = result.0.get(size_of::<u16>()..);
        let field = field.ok_or_else(|| SqlError::internal("a function has returned no row"))?;
        client.send(Response::FunctionResult(field));
        Ok(())
    }
}

/// The statement for a call, and the types of its parameters.
fn source_of(
    environment: &Environment,
    FunctionCall { function, arguments }: &FunctionCall,
) -> Result<(Arc<PlanSource>, Vec<Type>)> {
    let Some(callee) = Callee::find(environment, *function) else {
        let message = format!("function with OID {function} does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
    };
    let refusal = || SqlError::unsupported(format_args!("a FunctionCall of {}", callee.name));
    if !callee.returns_one_value {
        return Err(refusal());
    }
    let (given, needed) = (arguments.parameters.len(), callee.parameters.len());
    if given != needed || !arguments.parameter_formats.fit(needed) {
        let message = format!(
            "function call message has {given} arguments or the wrong number of formats, but {} \
             requires {needed}",
            callee.name
        );
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    }
    let concrete = |oid: &Oid| {
        declared_type(*oid, environment)?.filter(|ty| !ty.is_polymorphic()).ok_or_else(refusal)
    };
    let types: Vec<_> = callee.parameters.iter().map(concrete).collect::<Result<_>>()?;

    let (service, text) = (&environment.service, Arc::new(callee.statement(environment)));
    let declared = Some(types.iter().copied().map(Some).collect());
    let key = Key::of_any_length(&text, &declared, &environment.path);
    if let Some(source) = service.cache.get(key, &text, &declared) {
        return Ok((source, types));
    }
    let (parsed, tree_bytes) = service.measure(|| service.parse(&text));
    let statement = parsed?.pop().expect("the text is a statement").statement;
    let source = PlanSource::new(text, statement, declared, tree_bytes);
    service.cache.keep(key, &source);
    Ok((source, types))
}

/// Takes the only row of a result in place of the client.
#[derive(Default)]
struct KeptRow(Vec<u8>);

impl Client for KeptRow {
    fn send(&mut self, response: Response<'_>) {
        if let Response::Row(row) = response {
            self.0 = row.to_vec();
        }
    }

    fn is_full(&self) -> bool {
        false
    }

    fn flush(&mut self) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn copy_data(&mut self) -> Pending<'_, Option<bytes::Bytes>> {
        Box::pin(async { Ok(None) })
    }
}
