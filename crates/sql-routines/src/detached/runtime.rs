//! The statements of a routine in an index: queries that read no relation.

use std::sync::{Arc, Mutex};

use quorate_sql_bind::{Parameters, Scope, Variables};
use quorate_sql_exec::{Context, Execution, Host};
use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::{Chain, Distance, Scroll};
use quorate_sql_plan::{Plan, RoutineCall};
use quorate_sql_schema::{Catalog, Pending, Row};
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState, Value, work};

use super::{Detached, NoStorage, is_missing_name, refusal, refused};
use crate::{Ending, PreparedStatement, Programs, Results, Runtime, Subtransaction};

/// Starting a call or a statement costs about this many simple operations.
const START_STEPS: usize = 20;

struct Prepared {
    statement: Statement,
    latest: Mutex<Option<Planned>>,
}

#[derive(Clone)]
struct Planned {
    scope_version: u64,
    plan: Arc<Plan>,
}

struct Running {
    execution: Execution,
    batch: std::vec::IntoIter<Row>,
}

impl Detached {
    fn plan(
        &mut self,
        prepared: &PreparedStatement,
        variables: &dyn Variables,
    ) -> Result<Arc<Plan>> {
        let Some(Prepared { statement: Statement::Query(query), latest }) =
            prepared.0.downcast_ref()
        else {
            return Err(refusal("a statement other than a query"));
        };
        let (known, scope_version) = (work::lock(latest).clone(), self.scope_version());
        if let Some(known) = known.filter(|known| known.scope_version == scope_version)
            && known.plan.variables.iter().all(|variable| variables.still_has(variable))
        {
            return Ok(known.plan);
        }
        let parameters = Parameters::Variables(variables);
        let plan =
            Arc::new(quorate_sql_bind::plan(query, &self.scope(), parameters, &*self.catalog)?);
        if !plan.relations.is_empty() {
            return Err(refusal("a relation"));
        }
        self.catalog.check_execute(self.owner, &plan.routines)?;
        plan.routines.iter().try_for_each(|routine| self.check_followed(*routine))?;
        self.plan_bytes += plan.size;
        *work::lock(latest) = Some(Planned { scope_version, plan: Arc::clone(&plan) });
        Ok(plan)
    }
}

/// Whether a session might not have had this error. A handler would hide that, and the index would
/// get another value than a query computes.
fn comes_from_detachment(error: &SqlError) -> bool {
    const CODES: [SqlState; 6] = [
        SqlState::INVALID_SCHEMA_NAME,
        SqlState::FEATURE_NOT_SUPPORTED,
        SqlState::UNDEFINED_TABLE,
        SqlState::INSUFFICIENT_PRIVILEGE,
        SqlState::OUT_OF_MEMORY,
        SqlState::STATEMENT_TOO_COMPLEX,
    ];
    is_missing_name(error) || !error.is_raised && CODES.contains(&error.code)
}

impl Runtime for Detached {
    fn scope(&self) -> Scope<'_> {
        Scope { catalog: &self.catalog, path: &self.present().path, format: self }
    }

    fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    fn scope_version(&self) -> u64 {
        self.settings_place() as u64
    }

    fn host(&mut self) -> &mut dyn Host {
        self
    }

    fn programs(&mut self) -> &mut Programs {
        &mut self.programs
    }

    fn check_execute(&self, routines: &[Oid]) -> Result<()> {
        self.catalog.check_execute(self.owner, routines)
    }

    fn call<'a>(
        &'a mut self,
        call: &'a Arc<RoutineCall>,
        arguments: Vec<Value>,
    ) -> Pending<'a, Value> {
        Box::pin(async move {
            work::spend(START_STEPS);
            self.enter(&call.routine)?;
            let value = crate::call(call, arguments, self).await;
            self.calls.pop();
            value
        })
    }

    fn prepare(&self, _text: &str, statement: Statement) -> PreparedStatement {
        PreparedStatement(Arc::new(Prepared { statement, latest: Mutex::default() }))
    }

    fn run<'a>(
        &'a mut self,
        statement: &'a PreparedStatement,
        variables: &'a dyn Variables,
        _rows_wanted: u64,
    ) -> Pending<'a, Results> {
        Box::pin(async move {
            work::spend(START_STEPS);
            let plan = self.plan(statement, variables)?;
            let execution =
                Execution::new(Arc::clone(&plan), variables.arguments(&plan, &self.scope())?);
            let running = Box::new(Running { execution, batch: Vec::new().into_iter() });
            Ok(Results { plan: Some(plan), rest: Some(running), ..Results::default() })
        })
    }

    fn next_row<'a>(
        &'a mut self,
        results: &'a mut Results,
        rows_wanted: u64,
    ) -> Pending<'a, Option<Row>> {
        Box::pin(async move {
            let rest = results.rest.as_mut().and_then(|rest| rest.downcast_mut());
            let Some(Running { execution, batch }) = rest else { return Ok(None) };
            if batch.len() == 0 {
                execution.set_batch_rows(usize::try_from(rows_wanted).unwrap_or(0));
                let context = &mut Context { storage: &mut NoStorage::default(), host: self };
                *batch = execution.next(context).await?.unwrap_or_default().into_iter();
            }
            Ok(batch.next().inspect(|_| results.row_count += 1))
        })
    }

    fn open_cursor<'a>(
        &'a mut self,
        _: Option<&'a str>,
        _: Scroll,
        _: &'a PreparedStatement,
        _: &'a dyn Variables,
    ) -> Pending<'a, String> {
        refused("a cursor")
    }

    fn fetch<'a>(&'a mut self, _: &'a str, _: Distance) -> Pending<'a, Results> {
        refused("a cursor")
    }

    fn close_cursor(&mut self, _: &str) -> Result<()> {
        Err(refusal("a cursor"))
    }

    fn pin_cursor(&mut self, _: &str) {}

    fn unpin_cursor(&mut self, _: &str) {}

    /// Nothing can change here, so a handler has nothing to undo.
    fn begin_subtransaction(&mut self) -> Pending<'_, Subtransaction> {
        Box::pin(async { Ok(Subtransaction(0)) })
    }

    fn release(&mut self, _: Subtransaction) {}

    fn catch(&mut self, _: Subtransaction, error: SqlError) -> Pending<'_, SqlError> {
        let caught =
            if comes_from_detachment(&error) { Err(error) } else { Ok(error.name_types(self)) };
        Box::pin(async { caught })
    }

    fn end_transaction(&mut self, _: Ending, _: Chain) -> Pending<'_, ()> {
        refused("COMMIT or ROLLBACK")
    }

    /// A key is derived any number of times, and not always for a client.
    fn notice(&mut self, _: Notice) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn drops_notices(&self) -> bool {
        true
    }
}
