//! Plans the queries of CREATE TABLE AS and of materialized views.

use quorate_sql_bind::Scope;
use quorate_sql_plan::expr::Expr;
use quorate_sql_plan::{Plan, PlanContext, Rules};
use quorate_sql_schema::{Table, TableStatistics};
use quorate_sql_types::{Result, Value};

use crate::Context;

struct Facts<'a, 'b> {
    context: &'a Context<'b>,
    values: Option<&'a [Value]>,
}

impl PlanContext for Facts<'_, '_> {
    fn statistics(&self, table: &Table) -> TableStatistics {
        let transaction = &self.context.transaction;
        transaction.statistics(&transaction.own_rows()).of(table)
    }

    fn rules(&self) -> Rules {
        self.context.rules
    }

    fn parameters(&self) -> Option<&[Value]> {
        self.values
    }

    fn preview(&self, expr: &Expr) -> Option<Value> {
        expr.preview(&mut self.context.host.settings().clone())
    }
}

impl Context<'_> {
    /// The values of a plan's parameters.
    pub(crate) fn arguments(&self, plan: &Plan) -> Result<Vec<Value>> {
        match self.variables {
            Some(variables) => self.bind(|scope| variables.arguments(plan, scope)),
            None => Ok(self.parameters.iter().map(|(_, value)| value.clone()).collect()),
        }
    }

    pub(crate) async fn plan(
        &mut self,
        planner: impl Fn(&Scope<'_>, &dyn PlanContext) -> Result<Plan>,
    ) -> Result<Plan> {
        let generic = self.bind(|scope| planner(scope, &Facts { context: self, values: None }))?;
        let relations = Vec::from_iter(generic.relations.iter().map(|relation| relation.oid));
        if !self.transaction.load_samples(&relations).await && !generic.depends_on_values {
            return Ok(generic);
        }
        let values = self.arguments(&generic)?;
        let facts = Facts { context: self, values: Some(&values) };
        // A constant can fail where a parameter would never be evaluated.
        Ok(self.bind(|scope| planner(scope, &facts)).unwrap_or(generic))
    }
}
