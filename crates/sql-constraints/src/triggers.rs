//! The triggers that fire outside a plan: after a statement, and around TRUNCATE.

use quorate_sql_bind::plan_trigger_condition;
use quorate_sql_exec::Firing;
use quorate_sql_schema::{Operation, Relation, Storage, Trigger, TriggerTiming};
use quorate_sql_store::QueuedTrigger;
use quorate_sql_types::{Oid, Result};

use crate::Enforcer;
use crate::expressions::bind;

impl Enforcer<'_> {
    pub(crate) async fn fire_queued(&mut self, queued: &QueuedTrigger) -> Result<()> {
        // A statement with a duplicate fires no AFTER trigger.
        self.transaction.check_keys().await?;
        match self.transaction.catalog().relation(queued.event.relation).cloned() {
            Some(relation) => {
                self.context().fire_queued(&queued.event, &relation, queued.role).await
            }
            None => Ok(()),
        }
    }

    /// Fires the triggers of locked tables, before or after TRUNCATE has emptied all of them.
    pub async fn fire_on_truncate(&mut self, tables: &[Oid], timing: TriggerTiming) -> Result<()> {
        let catalog = self.transaction.catalog().clone();
        let relations = tables.iter().filter_map(|table| catalog.relation(*table));
        if relations.clone().any(|relation| !relation.triggers().is_empty()) {
            tables.iter().for_each(|table| self.transaction.mark_in_use(*table));
        }
        for relation in relations {
            for trigger in relation.triggers() {
                if trigger.timing == timing
                    && trigger.operations.contains(&Operation::Truncate)
                    && self.transaction.is_enabled(trigger.enabled)
                    && self.meets_condition(trigger, relation).await?
                {
                    self.context()
                        .fire(Firing::new(trigger, relation, Operation::Truncate))
                        .await?;
                }
            }
        }
        Ok(())
    }

    async fn meets_condition(&mut self, trigger: &Trigger, relation: &Relation) -> Result<bool> {
        let Some(sql) = &trigger.condition else { return Ok(true) };
        let catalog = self.transaction.catalog();
        let plan = bind(catalog, |scope| plan_trigger_condition(sql, relation, scope))?;
        Ok(self.only_value(plan.into()).await?.as_bool() == Some(true))
    }
}
