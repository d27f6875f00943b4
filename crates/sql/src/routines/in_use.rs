//! Keeps a routine's DDL away from the objects of the statements around it.
//!
//! Locks do not help, since all these statements share one transaction. An outer statement would
//! continue with an outdated descriptor, and for example miss a new index.

use std::sync::Arc;

use quorate_sql_parser::ddl::Ddl;
use quorate_sql_plan::Plan;
use quorate_sql_schema::{Catalog, Relation};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::Running;
use crate::environment::Environment;
use crate::runner::Runner;

impl Runner<'_> {
    /// Follows DDL in a routine. `before` is the catalog without its changes.
    pub(crate) fn check_nested_ddl(
        &self,
        ddl: &Ddl,
        changed: &[Oid],
        before: &Catalog,
    ) -> Result<()> {
        let (environment, command) = (&*self.environment, ddl.command());
        let is_written = |oid| self.transaction.as_ref().is_some_and(|open| open.is_in_use(oid));
        // A statement on a partitioned table relies on the whole tree below it.
        let trees = [before, &*environment.catalog].map(|catalog| {
            changed
                .iter()
                .filter_map(|oid| catalog.table(*oid))
                .flat_map(|table| catalog.ancestors(table))
        });
        let ancestors = trees.into_iter().flatten().map(|table| table.oid);
        for oid in changed.iter().copied().chain(ancestors) {
            if environment.is_temporary(oid, &environment.catalog) {
                environment.roles.refuse_if_restricted("create temporary objects")?;
            }
            let Some(header) = before.header(oid) else { continue };
            // A query keeps the triggers with which it began.
            let disturbs_queries =
                matches!(before.relation(oid), Some(Relation::Table(_) | Relation::View(_)))
                    && !command.ends_with("TRIGGER");
            if (disturbs_queries && (is_written(oid) || environment.is_queried(oid)))
                || environment.may_be_under_ddl(oid)
            {
                let message = format!(
                    "cannot {command} \"{}\" because it is being used by active queries in this session",
                    header.name
                );
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
            }
        }
        Ok(())
    }
}

impl Environment {
    fn is_queried(&self, relation: Oid) -> bool {
        let uses = |plan: &Arc<Plan>| plan.relations.iter().any(|used| used.oid == relation);
        self.calls
            .frames
            .iter()
            .any(|frame| matches!(&frame.caller, Running::Query(plan) if uses(plan)))
            || self.calls.loops.running_plans().any(|plan| uses(&plan))
            || self.portals.values().filter_map(|portal| portal.running_plan()).any(uses)
    }

    /// DDL has no list of its objects. So its routines may change only temporary objects, and their own.
    fn may_be_under_ddl(&self, object: Oid) -> bool {
        self.calls.frames.iter().any(|frame| {
            matches!(&frame.caller, Running::Ddl(Some(catalog))
                if catalog.header(object).is_some() && !self.is_temporary(object, catalog))
        })
    }

    fn is_temporary(&self, object: Oid, catalog: &Catalog) -> bool {
        self.path.temporary.is_some()
            && catalog.header(object).is_some_and(|header| header.parent == self.path.temporary)
    }
}
