//! Keeps a routine's DDL away from the objects of the statements around it.
//!
//! Locks do not help, since all these statements share one transaction. An outer statement would
//! continue with an outdated descriptor, and for example miss a new index.

use std::sync::Arc;

use quorate_sql_parser::ddl::Ddl;
use quorate_sql_plan::{LeafUse, Plan};
use quorate_sql_schema::{Catalog, Relation, SearchPath};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::{CallStack, Running};
use crate::environment::Environment;
use crate::runner::{Portals, Runner};

impl Runner<'_> {
    /// Follows DDL in a routine. `before` is the catalog without its changes.
    pub(crate) fn check_nested_ddl(
        &self,
        ddl: &Ddl,
        changed: &[Oid],
        before: &Catalog,
    ) -> Result<()> {
        let environment = &*self.environment;
        let open = OpenQueries::of(environment);
        let command = ddl.command();
        let is_written =
            |oid| self.transaction.as_ref().is_some_and(|transaction| transaction.is_in_use(oid));
        // A change of a partitioned table relies on the whole tree below it.
        let trees = [before, &*environment.catalog].map(|catalog| {
            changed
                .iter()
                .filter_map(|oid| catalog.table(*oid))
                .flat_map(|table| catalog.ancestors(table))
        });
        let ancestors = trees.into_iter().flatten().map(|table| table.oid);
        for oid in changed.iter().copied().chain(ancestors) {
            if is_temporary(&environment.path, oid, &environment.catalog) {
                environment.roles.refuse_if_restricted("create temporary objects")?;
            }
            let Some(header) = before.header(oid) else { continue };
            // A query keeps the triggers with which it began.
            let disturbs_queries =
                matches!(before.relation(oid), Some(Relation::Table(_) | Relation::View(_)))
                    && !command.ends_with("TRIGGER");
            if disturbs_queries
                && changed.contains(&oid)
                && (is_written(oid) || open.is_queried(oid))
            {
                return Err(in_use(ddl, header.name));
            }
            // PostgreSQL protects only the relation that a query uses itself.
            if disturbs_queries && is_written(oid) || open.may_be_under_ddl(oid, &environment.path)
            {
                return Err(in_use(ddl, header.name).only_in_quorate());
            }
        }
        Ok(())
    }
}

fn in_use(ddl: &Ddl, name: &str) -> SqlError {
    let reason = "a running query or an open cursor of this session uses it";
    let message = format!("cannot {} \"{name}\" because {reason}", ddl.command());
    SqlError::new(SqlState::OBJECT_IN_USE, message)
}

/// The statements that have begun and not ended: the callers of routines, loops and cursors.
pub(crate) struct OpenQueries<'a> {
    calls: &'a CallStack,
    portals: &'a Portals,
}

impl<'a> OpenQueries<'a> {
    pub(crate) fn of(Environment { calls, portals, .. }: &'a Environment) -> Self {
        Self { calls, portals }
    }

    /// Also follows a client's DDL. A scan opens each partition late, with its descriptor of that moment.
    pub(crate) fn check_unscanned(
        &self,
        ddl: &Ddl,
        changed: &[Oid],
        before: &Catalog,
    ) -> Result<()> {
        if ddl.command().ends_with("TRIGGER") {
            return Ok(());
        }
        for table in changed.iter().filter_map(|oid| before.table(*oid)) {
            let reads = |uses: &[LeafUse]| uses.iter().any(|used| used.may_read(table.oid));
            if self.runs_plan(|plan| reads(&plan.leaf_uses))
                || self.portals.values().any(|portal| reads(portal.leaf_uses()))
            {
                return Err(in_use(ddl, &table.name));
            }
        }
        Ok(())
    }

    fn is_queried(&self, relation: Oid) -> bool {
        self.runs_plan(|plan| plan.relations.iter().any(|used| used.oid == relation))
    }

    fn runs_plan(&self, test: impl Fn(&Arc<Plan>) -> bool) -> bool {
        self.calls
            .frames
            .iter()
            .any(|frame| matches!(&frame.caller, Running::Query(plan) if test(plan)))
            || self.calls.loops.running_plans().any(|plan| test(&plan))
            || self.portals.values().filter_map(|portal| portal.running_plan()).any(test)
    }

    /// DDL has no list of its objects. So its routines may change only temporary objects, and their own.
    fn may_be_under_ddl(&self, object: Oid, path: &SearchPath) -> bool {
        self.calls.frames.iter().any(|frame| {
            matches!(&frame.caller, Running::Ddl(Some(catalog))
                if catalog.header(object).is_some() && !is_temporary(path, object, catalog))
        })
    }
}

fn is_temporary(path: &SearchPath, object: Oid, catalog: &Catalog) -> bool {
    path.temporary.is_some()
        && catalog.header(object).is_some_and(|header| header.parent == path.temporary)
}
