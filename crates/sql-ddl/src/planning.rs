//! Plans and begins a query within DDL, as for CREATE TABLE AS or a materialized view.

use quorate_sql_bind::Scope;
use quorate_sql_exec::Host;
use quorate_sql_plan::expr::Expr;
use quorate_sql_plan::{Plan, PlanContext, Rules};
use quorate_sql_schema::{CatalogVersion, Table, TableStatistics};
use quorate_sql_store::{Begun, Extent, PlanLocks, SqlTransaction};
use quorate_sql_types::{Result, Value};

use crate::parts::{Inputs, Lookup, Statement};
use crate::types::keep_type;

/// What the planner may ask while it plans one query.
struct PlannerInputs<'a> {
    transaction: &'a SqlTransaction,
    host: &'a dyn Host,
    rules: Rules,
    /// `None` for a plan that must work with any values of its parameters.
    values: Option<&'a [Value]>,
}

impl PlanContext for PlannerInputs<'_> {
    fn statistics(&self, table: &Table) -> TableStatistics {
        self.transaction.statistics(&self.transaction.own_rows()).of(table)
    }

    fn rules(&self) -> Rules {
        self.rules
    }

    fn parameters(&self) -> Option<&[Value]> {
        self.values
    }

    fn preview(&self, expr: &Expr) -> Option<Value> {
        expr.preview(&mut self.host.settings().clone())
    }
}

/// The values of a plan's parameters.
pub(crate) fn plan_arguments(
    lookup: Lookup<'_>,
    host: &dyn Host,
    inputs: &Inputs<'_>,
    plan: &Plan,
) -> Result<Vec<Value>> {
    match inputs.variables {
        Some(variables) => lookup.bind(host, |scope| variables.arguments(plan, scope)),
        None => Ok(inputs.parameters.iter().map(|(_, value)| value.clone()).collect()),
    }
}

/// What a query's result columns are for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResultTypes {
    /// They may become the columns of a new table, so their definitions must not change meanwhile.
    Keep,
    /// A table already depends on them.
    InUse,
}

/// Turns the statement into an ordinary one, which reads at the transaction's isolation level. Returns a
/// plan whose relations are locked. A wait for such a lock often ends with a new schema, and a new plan.
pub(crate) async fn begin_plan(
    statement: &mut Statement<'_>,
    result_types: ResultTypes,
    planner: impl Fn(&Scope<'_>, &dyn PlanContext) -> Result<Plan>,
) -> Result<Plan> {
    loop {
        let version = statement.catalog().version();
        let plan = plan_query(statement, &planner).await?;
        if result_types == ResultTypes::Keep {
            // A type that changes during this wait brings a new version too.
            for column in &*plan.columns {
                keep_type(statement.locks(), column.ty).await?;
            }
        }
        if lock_plan(statement.transaction(), &plan, version).await? == Begun::Ready {
            return statement.host.check_plan(&plan).map(|()| plan);
        }
    }
}

/// Locks the relations of a plan, and the partitions that it is sure to scan.
async fn lock_plan(
    transaction: &mut SqlTransaction,
    plan: &Plan,
    planned: CatalogVersion,
) -> Result<Begun> {
    if !plan.xmin_tables.is_empty() {
        let tracking = transaction.track_xmin(&plan.xmin_tables, &plan.relations);
        if Box::pin(tracking).await? == Begun::PlanAgain {
            return Ok(Begun::PlanAgain);
        }
    }
    let mut begun = transaction
        .begin_statement(&plan.relations, planned, Extent::Part, PlanLocks::Needed)
        .await?;
    for used in &plan.leaf_uses {
        if begun == Begun::Ready {
            begun = transaction.lock_leaves(used.fixed(), used.mode).await?;
        }
    }
    Ok(begun)
}

/// Plans without the values of the parameters, which shows the tables. Plans again if those have
/// new samples, or if the values matter.
async fn plan_query(
    statement: &mut Statement<'_>,
    planner: &impl Fn(&Scope<'_>, &dyn PlanContext) -> Result<Plan>,
) -> Result<Plan> {
    let generic = plan_once(statement, planner, None)?;
    let relations = Vec::from_iter(generic.relations.iter().map(|relation| relation.oid));
    if !statement.transaction().load_samples(&relations).await && !generic.depends_on_values {
        return Ok(generic);
    }
    let values = plan_arguments(statement.lookup(), statement.host, &statement.inputs, &generic)?;

    // A constant can fail where a parameter would never be evaluated.
    Ok(plan_once(statement, planner, Some(&values)).unwrap_or(generic))
}

fn plan_once(
    statement: &Statement<'_>,
    planner: &impl Fn(&Scope<'_>, &dyn PlanContext) -> Result<Plan>,
    values: Option<&[Value]>,
) -> Result<Plan> {
    let inputs = PlannerInputs {
        transaction: statement.transaction_ref(),
        host: statement.host,
        rules: statement.inputs.rules,
        values,
    };
    statement.bind(|scope| planner(scope, &inputs))
}
