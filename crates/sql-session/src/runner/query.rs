//! Plans a query, takes its table locks, and starts it.

use std::sync::Arc;

use quorate_sql_exec::{Execution, LonePlan};
use quorate_sql_parser::utility::Utility;
use quorate_sql_plan::tree::{Action, Kind};
use quorate_sql_plan::{Command, Plan, ResultColumn, Timing};
use quorate_sql_schema::{Relation, RelationUse, TableLock};
use quorate_sql_store::{Begun, Extent, PlanLocks, ReadMode};
use quorate_sql_types::{Result, SqlError, SqlState};

use super::Runner;
use super::plan_locks::is_about_schema;
use super::reply::check_reply;
use super::rows::Rows;
use super::statement::{Invocation, Outcome, Place};
use crate::environment::Environment;
use crate::identity::admit_views;
use crate::routines::Running;
use crate::service::count;

/// The message if DDL has changed the columns of a prepared statement. Drivers then prepare it again.
pub const CHANGED_RESULT_TYPE: &str = "cached plan must not change result type";
/// Plans for one run, while the schema keeps changing.
pub(crate) const PLANS_MAX: u32 = 100;

pub(crate) type Planner<'a> = &'a (dyn Fn(&Environment) -> Result<Arc<Plan>> + Sync);

impl Environment {
    /// Charges a new plan to the running step. A cached one has no charge.
    fn run_planner(&mut self, planner: Planner<'_>) -> Result<Arc<Plan>> {
        let (plan, bytes) = self.service.measure(|| planner(self));
        self.step.plan_memory.resize(bytes, &self.share).and(plan)
    }
}

pub(crate) fn check_columns(described: &[ResultColumn], actual: &[ResultColumn]) -> Result<()> {
    let agree = |(left, right): (&ResultColumn, &ResultColumn)| {
        left.ty == right.ty && left.typmod == right.typmod && left.name == right.name
    };
    if std::ptr::eq(described, actual)
        || (described.len() == actual.len() && described.iter().zip(actual).all(agree))
    {
        return Ok(());
    }
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, CHANGED_RESULT_TYPE))
}

pub(crate) fn schema_keeps_changing() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "the schema keeps changing")
}

/// Unlike `Plan::writes`, this does not count row locks.
pub(crate) fn changes_rows(plan: &Plan) -> bool {
    plan.relations.iter().any(|relation| relation.mode == TableLock::RowExclusive)
}

/// Whether nothing can look for the inserted rows before the statement ends.
fn is_plain_insert(plan: &Plan) -> bool {
    let Kind::Change(change) = &plan.main.root.kind else { return false };
    matches!(change.action, Action::Insert(_, None))
        && !(plan.returns_rows || plan.calls_routines || plan.has_triggers)
        && plan.common_tables.iter().all(|table| table.timing == Timing::OnDemand)
}

impl Runner<'_> {
    /// Plans a second time if the first plan had to do without samples.
    pub(crate) async fn plan_with(&mut self, planner: Planner<'_>) -> Result<Arc<Plan>> {
        let plan = self.plan_on_catalog(planner).await?;
        if self.environment.step.plan_notes.take_lacks_samples()
            && Box::pin(self.load_samples(&plan)).await
        {
            drop(plan);
            return self.environment.run_planner(planner);
        }
        Ok(plan)
    }

    async fn load_samples(&mut self, plan: &Plan) -> bool {
        let relations = Vec::from_iter(plan.relations.iter().map(|relation| relation.oid));
        match self.transaction.as_ref() {
            Some(transaction) => transaction.load_samples(&relations).await,
            None => self.environment.service.store.load_samples(&relations).await,
        }
    }

    /// Plans on the cached catalog. Only the current one can prove an error, or serve as data.
    async fn plan_on_catalog(&mut self, planner: Planner<'_>) -> Result<Arc<Plan>> {
        self.enter_read_mode().await?;
        self.refresh();
        let first = self.environment.run_planner(planner);
        let version = self.environment.catalog.version();
        // The storage confirms the catalog by itself before it reads a virtual table.
        let is_virtual = |used: &RelationUse| {
            matches!(self.environment.catalog.relation(used.oid), Some(Relation::Virtual(_)))
        };
        // The client's statement vouches for the catalog of its routines, which may run for each row.
        let is_nested = !self.environment.calls.is_empty();
        if first.as_ref().is_ok_and(|plan| {
            !plan.reads_catalog || is_nested || plan.relations.iter().any(is_virtual)
        }) {
            return first;
        }
        Box::pin(self.confirm_catalog()).await?;
        if self.environment.catalog.version() == version {
            first
        } else {
            drop(first);
            self.environment.run_planner(planner)
        }
    }

    pub(crate) async fn confirm_catalog(&mut self) -> Result<()> {
        self.enter_read_mode().await?;
        match self.transaction.as_mut().or(self.environment.lock_holder.as_deref_mut()) {
            Some(transaction) => drop(transaction.confirm_catalog().await?),
            None => drop(self.environment.service.store.confirmed_catalog().await?),
        }
        self.refresh();
        Ok(())
    }

    /// Returns a plan whose tables are locked. A wait for such a lock often ends with a new schema.
    pub(crate) async fn begin_statement(
        &mut self,
        planner: Planner<'_>,
        invocation: Option<Invocation<'_>>,
        extent: Extent,
    ) -> Result<Arc<Plan>> {
        self.enter_read_mode().await?;
        self.storage();
        // Bind takes no locks for a read of the past, and none without relations.
        let mut checked = invocation.and_then(|invocation| invocation.checked).filter(|checked| {
            checked.version == self.environment.catalog.version()
                && self.environment.settings.current.read_mode() == ReadMode::Current
        });
        for round in 0..PLANS_MAX {
            let (plan, locks) = match checked.take().map(|checked| Arc::clone(&checked.plan)) {
                Some(plan) if plan.relations.is_empty() => (plan, PlanLocks::Needed),
                Some(plan) => (plan, PlanLocks::Held),
                None => (self.plan_with(planner).await?, PlanLocks::Needed),
            };
            let version = self.environment.catalog.version();
            // Without a table, no range would notice that this node has missed a replaced routine.
            if !plan.routines.is_empty()
                && plan.relations.is_empty()
                && round == 0
                && self.environment.calls.is_empty()
            {
                Box::pin(self.confirm_catalog()).await?;
            }
            if plan.bounds_open_transactions {
                Box::pin(self.storage().prepare_id_bound()).await?;
            }
            if !plan.xmin_tables.is_empty() {
                let tracking = self.storage().track_xmin(&plan.xmin_tables, &plan.relations);
                if Box::pin(tracking).await? == Begun::PlanAgain {
                    self.refresh();
                    continue;
                }
            }
            match self.storage().begin_statement(&plan.relations, version, extent, locks).await? {
                Begun::Ready => {
                    if !plan.leaf_uses.is_empty()
                        && Box::pin(self.lock_leaves(&plan, invocation)).await? == Begun::PlanAgain
                    {
                        continue;
                    }
                    let Environment { settings, catalog, .. } = &*self.environment;
                    admit_views(&plan.relations, &settings.current, catalog)?;
                    if plan.returns_rows && changes_rows(&plan) {
                        self.storage().forget_locked_rows();
                    }
                    if self.storage().has_new_storage() && is_plain_insert(&plan) {
                        self.storage().permit_gathering(&plan.relations);
                    }
                    if self.environment.calls.fixed_view().is_some() {
                        if Box::pin(self.enter_fixed_view(&plan)).await? == Begun::PlanAgain {
                            self.refresh();
                            continue;
                        }
                    } else if plan.needs_early_snapshot() {
                        Box::pin(self.storage().take_snapshot()).await?;
                    }
                    self.environment.calls.running = Running::Query(Arc::clone(&plan));
                    self.environment.snapshot = self.storage().snapshot();
                    return Ok(plan);
                }
                Begun::PlanAgain => {}
            }
        }
        Err(schema_keeps_changing())
    }

    /// The statements of a STABLE or IMMUTABLE routine see what its caller sees.
    async fn enter_fixed_view(&mut self, plan: &Plan) -> Result<Begun> {
        let (Some(view), Some(transaction)) =
            (self.environment.calls.fixed_view(), self.transaction.as_mut())
        else {
            return Ok(Begun::Ready);
        };
        if let Some(view) = view {
            transaction.enter_view(view);
        }
        // A plan may count on being the only read, but the view serves later statements too.
        if !plan.relations.is_empty() || plan.calls_routines {
            transaction.take_snapshot().await?;
        }
        *view = transaction.statement_view();
        transaction.restrict_to_view(&plan.relations).await
    }

    /// Replaces an error that rests on a row whose lock is lost.
    pub(crate) async fn verify_error(&mut self, error: SqlError) -> SqlError {
        match self.transaction.as_mut() {
            Some(transaction) => Box::pin(transaction.verify_error(error)).await,
            None => error,
        }
    }

    pub(crate) async fn begin_query(
        &mut self,
        invocation: Invocation<'_>,
        extent: Extent,
    ) -> Result<Arc<Plan>> {
        let planner = |environment: &Environment| environment.planning().plan_for(invocation);
        let plan = self.begin_after_migrations(invocation, &planner, extent).await?;
        if let Some(prepared) = invocation.prepared {
            let is_custom = self.environment.step.plan_notes.has_custom_plan();
            count(if is_custom { &prepared.custom_plans } else { &prepared.generic_plans });
        }
        Ok(plan)
    }

    /// Like `begin_statement`, but an error waits for the migrations of the statement's tables.
    pub(crate) async fn begin_after_migrations(
        &mut self,
        invocation: Invocation<'_>,
        planner: Planner<'_>,
        extent: Extent,
    ) -> Result<Arc<Plan>> {
        match self.begin_statement(planner, Some(invocation), extent).await {
            Err(error) if is_about_schema(&error) => {
                Box::pin(self.lock_plan(invocation.source, planner)).await?;
                let invocation = Invocation { checked: None, ..invocation };
                Box::pin(self.begin_statement(planner, Some(invocation), extent)).await
            }
            result => result,
        }
    }

    pub(crate) async fn end_statement(&mut self) -> Result<()> {
        self.enforce_constraints().await?;
        self.storage().end_statement().await
    }

    /// Refuses what must not run, also because the transaction is read-only.
    pub(crate) fn admit_plan(&self, plan: &Plan) -> Result<()> {
        if let Some(refusal) = &plan.refusal {
            return Err(refusal.clone());
        }
        if plan.has_feed && !self.environment.calls.is_empty() {
            return Err(SqlError::unsupported("a feed in a routine"));
        }
        let command = match plan.command {
            _ if !plan.writes => return Ok(()),
            Command::Select => "SELECT with locks or changes",
            Command::Insert => "INSERT",
            Command::Update => "UPDATE",
            Command::Delete => "DELETE",
            Command::Merge => "MERGE",
        };
        self.environment.calls.require_volatile(command)?;
        if self.writes_only_temporary(plan) { Ok(()) } else { self.admit_write(command) }
    }

    /// One attempt at DO, CALL or EXECUTE.
    pub(super) async fn attempt_utility(
        &mut self,
        utility: &Utility,
        invocation: Invocation<'_>,
        extent: Extent,
    ) -> Result<Outcome> {
        let mut outcome = match utility {
            Utility::Execute { name, arguments } => {
                let call = self.call(name, arguments).await?;
                let own_extent = if call.may_have_effects { Extent::Part } else { extent };
                match self.attempt_query(call.within(invocation), own_extent).await? {
                    // Its commit belongs to the attempt too. Rows may not have been computed yet.
                    done @ Outcome::Done(_) if own_extent != extent => done,
                    outcome => return Ok(outcome),
                }
            }
            Utility::Do(body) => Box::pin(self.run_block(body, invocation)).await?,
            _ => Box::pin(self.call_procedure(invocation)).await?,
        };
        if extent == Extent::WholeTransaction {
            if let Outcome::Rows(rows) = &mut outcome {
                check_reply(&self.environment.format, rows.columns(), invocation)?;
                Box::pin(self.encode_reply(rows, invocation)).await?;
            }
            self.commit_before_reply(invocation).await?;
        }
        Ok(outcome)
    }

    pub(super) async fn attempt_query(
        &mut self,
        invocation: Invocation<'_>,
        extent: Extent,
    ) -> Result<Outcome> {
        let plan = self.begin_query(invocation, extent).await?;
        self.admit_plan(&plan)?;
        let arguments = invocation.arguments(&plan, self.environment.scope())?;
        // A function may write too. If its rows wait for the commit, a failover can be hidden.
        let may_write = plan.calls_volatile_routines
            && extent == Extent::WholeTransaction
            && invocation.rows_max == u64::MAX
            && !plan.has_feed;
        let runs_to_end = changes_rows(&plan) || may_write;
        let commits = runs_to_end && extent == Extent::WholeTransaction;
        if commits && plan.returns_rows {
            check_reply(&self.environment.format, &plan.columns, invocation)?;
        }
        if commits
            && let Some(lone) = LonePlan::of(&plan)
            && let Some(outcome) = Box::pin(self.change_alone(&plan, lone, &arguments)).await?
        {
            return Ok(outcome);
        }
        let execution = Execution::new(Arc::clone(&plan), arguments);
        let mut rows = Rows::running(Arc::clone(&plan), execution);
        if invocation.place == Place::InRoutine {
            rows.catalog = Some(Arc::clone(&self.environment.catalog));
        }
        if runs_to_end {
            // The client must not get the rows of RETURNING before all constraints are checked.
            self.store_rest(&mut rows).await?;
            if commits {
                if plan.returns_rows {
                    self.encode_reply(&mut rows, invocation).await?;
                }
                self.commit_before_reply(invocation).await?;
            }
        } else if !plan.has_feed {
            self.fill(&mut rows, invocation.rows_max).await?;
        }
        Ok(if plan.returns_rows { Outcome::Rows(rows) } else { Outcome::Done(rows.tag(0)) })
    }
}
