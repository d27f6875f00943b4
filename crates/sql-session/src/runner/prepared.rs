//! Prepares and describes statements, and evaluates the arguments of EXECUTE.

use std::borrow::Cow;
use std::sync::Arc;

use quorate_sql_bind::{plan_arguments, resolve_type};
use quorate_sql_parser::utility::Utility;
use quorate_sql_parser::{Expr, Query, Sourced, Statement, TypeName, with_standard_strings};
use quorate_sql_plan::ResultColumn;
use quorate_sql_resources::Reservation;
use quorate_sql_schema::Catalog;
use quorate_sql_store::Extent;
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Value};

use super::plan_locks::Step;
use super::procedure::output_columns;
use super::statement::{Invocation, show_columns};
use super::statements::Prepared;
use super::{Runner, explain};
use crate::cache::{Key, PlanSource};
use crate::environment::Environment;
use crate::output::send_columns;
use crate::{Client, Formats, Parse, Response};

/// A prepared statement with its tree.
pub(crate) struct Loaded {
    pub(crate) prepared: Arc<Prepared>,
    /// `None` if the text has no statement.
    pub(crate) source: Option<Arc<PlanSource>>,
}

/// The statement that EXECUTE names, and its arguments.
pub(crate) struct Call {
    source: Arc<PlanSource>,
    prepared: Arc<Prepared>,
    arguments: Vec<Value>,
    /// That of the arguments.
    catalog: Arc<Catalog>,
    /// The arguments may have left something in the transaction, so the statement is only a part of it.
    pub(super) may_have_effects: bool,
}

impl Call {
    pub(crate) fn within<'a>(&'a self, outer: Invocation<'a>) -> Invocation<'a> {
        Invocation {
            source: &self.source,
            prepared: Some(&self.prepared),
            parameters: &self.arguments,
            parameters_catalog: Some(&self.catalog),
            variables: None,
            ..outer
        }
    }
}

pub(super) fn declared_type(oid: Oid, environment: &Environment) -> Result<Option<Type>> {
    match environment.catalog.type_with_oid(environment.path.database, oid) {
        None if oid != 0 => Err(SqlError::unsupported(format_args!("the type with the OID {oid}"))),
        ty => Ok(ty.filter(|&ty| ty != Type::UNKNOWN)),
    }
}

impl Environment {
    /// A client's text with standard strings. `None` if it needs no change.
    #[inline]
    pub(crate) fn translate_strings(&self, text: &str) -> Result<Option<Arc<String>>> {
        Ok(match with_standard_strings(text, self.settings.current.format.string_syntax)? {
            Cow::Owned(translated) => Some(translated.into()),
            Cow::Borrowed(_) => None,
        })
    }
}

impl Runner<'_> {
    pub(crate) async fn parse(&mut self, Parse { name, mut text, types }: Parse) -> Result<()> {
        if name.is_empty() {
            self.environment.statements.remove("");
        }
        let declared = Some(
            types.iter().map(|oid| declared_type(*oid, self.environment)).collect::<Result<_>>()?,
        );
        if let Some(translated) = self.environment.translate_strings(&text)? {
            text = translated;
        }
        let service = Arc::clone(&self.environment.service);
        let key = Key::of(&text, &declared, &self.environment.path);
        if let Some(source) = key.and_then(|key| service.cache.get(key, &text, &declared)) {
            return self.prepare(name, &source, None).await;
        }
        let (parsed, tree_bytes) = service.measure(|| service.parse(&text));
        let mut parsed = parsed?;
        let Some(only) = parsed.pop() else {
            return self.environment.statements.insert(
                name,
                Prepared::default(),
                &self.environment.share,
            );
        };
        if !parsed.is_empty() {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let source = PlanSource::new(text, only.statement, declared, tree_bytes);
        self.prepare(name, &source, None).await?;
        if let Some(key) = key {
            service.cache.offer(key, &source);
        }
        Ok(())
    }

    pub(crate) async fn prepare_named(
        &mut self,
        name: &str,
        types: &[TypeName],
        query: &Sourced<Query>,
    ) -> Result<()> {
        let resolve = |name| {
            declared_type(resolve_type(name, &self.environment.scope())?.0.oid(), self.environment)
        };
        let declared = Some(types.iter().map(resolve).collect::<Result<_>>()?);
        let (tree, tree_bytes) = self.environment.service.measure(|| query.tree.clone());
        let source =
            PlanSource::new(query.text.clone(), Statement::Query(tree), declared, tree_bytes);
        self.prepare(name.into(), &source, self.environment.query.clone()).await
    }

    async fn prepare(
        &mut self,
        name: String,
        source: &Arc<PlanSource>,
        command: Option<Arc<String>>,
    ) -> Result<()> {
        self.admit(Some(&source.statement))?;
        let (text, declared) = (Some(Arc::clone(&source.text)), source.declared.clone());
        let time = Some(self.environment.statement_time);
        let mut prepared = Prepared { text, declared, command, time, ..Prepared::default() };
        if source.has_plan() {
            let planner = |environment: &Environment| {
                let planning = environment.planning();
                planning.or_outline(planning.plan(source), source)
            };
            let plan = self.lock_plan(source, &planner).await?;
            prepared.parameters.clone_from(&plan.parameters);
            prepared.columns = match &plan.procedure {
                Some(procedure) => {
                    output_columns(&self.environment.catalog, procedure).map(Arc::new)
                }
                None => plan.returns_rows.then(|| plan.columns.clone()),
            };
        } else {
            let types = source.declared.iter().flatten().copied().collect::<Option<_>>();
            let message = "this statement cannot determine the data type of a parameter";
            prepared.parameters =
                types.ok_or_else(|| SqlError::new(SqlState::INDETERMINATE_DATATYPE, message))?;
        }
        if let Statement::Utility(utility) = &*source.statement
            && !matches!(utility, Utility::Call(_))
        {
            prepared.columns = self.columns_of(utility);
        }
        // From here on, the statement has the charge for its plan.
        self.environment.step.plan_memory = Reservation::default();
        self.environment.statements.insert(name, prepared, &self.environment.share)?;
        self.environment.statements.keep_latest(source, &self.environment.share);
        Ok(())
    }

    fn columns_of(&self, utility: &Utility) -> Option<Arc<Vec<ResultColumn>>> {
        match utility {
            Utility::Show(name) => Some(show_columns(name.as_deref()).into()),
            Utility::Explain { options, .. } => Some(explain::columns(options).into()),
            Utility::Execute { name, .. } => {
                self.environment.statements.get(name).ok()?.columns.clone()
            }
            Utility::Fetch(fetch) if fetch.returns_rows => {
                self.environment.portals.get(&fetch.name)?.columns().map(|all| all.to_vec().into())
            }
            _ => None,
        }
    }

    fn source_of(&self, name: &str) -> Result<Option<Arc<PlanSource>>> {
        let Environment { statements, service, path, .. } = &*self.environment;
        statements.source(name, service, path)
    }

    /// A prepared FETCH or EXECUTE follows the object that has its name now.
    pub(crate) fn current_statement(&self, name: &str) -> Result<Loaded> {
        let mut prepared = Arc::clone(self.environment.statements.get(name)?);
        let source = self.source_of(name)?;
        let statement = source.as_ref().map(|source| &*source.statement);
        self.admit(statement)?;
        if let Some(Statement::Utility(utility @ (Utility::Fetch(_) | Utility::Execute { .. }))) =
            statement
        {
            let (parameters, columns) = (prepared.parameters.clone(), self.columns_of(utility));
            prepared = Arc::new(Prepared { parameters, columns, ..Prepared::default() });
        }
        Ok(Loaded { prepared, source })
    }

    pub(crate) async fn describe_statement(
        &mut self,
        name: &str,
        client: &mut dyn Client,
    ) -> Result<()> {
        let (statement, formats) = (self.current_statement(name)?, Formats::default());
        client.send(Response::Parameters(&statement.prepared.parameters));
        let columns = statement.prepared.columns();
        if columns.is_some() {
            self.check_prepared(&statement, Step::Describe).await?;
        }
        match columns {
            Some(columns) => send_columns(&self.environment.format, columns, &formats, client)?,
            None => client.send(Response::NoColumns),
        }
        Ok(())
    }

    /// Evaluates the arguments of EXECUTE.
    pub(crate) async fn call(&mut self, name: &str, arguments: &[Expr]) -> Result<Call> {
        let prepared = Arc::clone(self.environment.statements.get(name)?);
        let source = self.source_of(name)?;
        let source = source.filter(|source| matches!(*source.statement, Statement::Query(_)));
        let source =
            source.ok_or_else(|| SqlError::unsupported("EXECUTE of this kind of statement"))?;
        let (expected, given) = (prepared.parameters.len(), arguments.len());
        if expected != given {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).with_detail(format!(
                "The statement takes {expected} parameters, and EXECUTE gives {given}."
            )));
        }
        let planner = |environment: &Environment| {
            plan_arguments(arguments, &prepared.parameters, &environment.scope()).map(Arc::new)
        };
        let plan = self.begin_statement(&planner, None, Extent::Part).await?;
        let catalog = Arc::clone(&self.environment.catalog);
        let is_active = plan.calls_routines || plan.is_volatile();
        let arguments = self.only_row(plan, Vec::new()).await?;
        // `pg_current_xact_id` is stable, but gives the transaction its ID.
        let may_have_effects = is_active || self.environment.drawn_id.is_some();
        Ok(Call { source, prepared, arguments, catalog, may_have_effects })
    }
}
