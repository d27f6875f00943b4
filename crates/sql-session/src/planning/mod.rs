//! Finds the plan for a statement: a cached one, a new one, or one for the values of its parameters.

pub(crate) mod choice;
mod facts;
mod literals;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use quorate_sql_bind::{Parameters, Scope, Variables, can_wait_for_run, outline};
use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::Utility;
use quorate_sql_plan::{FormatSet, Plan, Rules};
use quorate_sql_schema::{Catalog, SearchPath, UsableDefinitions};
use quorate_sql_store::{Edition, OwnRows, StatisticsView};
use quorate_sql_types::{FormatSettings, Result};

use self::choice::Choice;
pub(crate) use self::facts::{Facts, SessionFacts};
pub(crate) use self::literals::Literals;
use crate::Service;
use crate::cache::PlanSource;
use crate::runner::{Invocation, Prepared, check_columns};
use crate::service::count;
use crate::settings::{PlanCacheMode, Values};

/// A plan for any values, and what it rests on.
pub(crate) struct Generic {
    pub(crate) plan: Arc<Plan>,
    definitions: UsableDefinitions,
    path: SearchPath,
    rules: Rules,
    /// Those of the plan's `formats` that the session had changed.
    changed_formats: FormatSet,
    editions: Vec<Edition>,
    /// Present if a custom plan could be better.
    choice: Option<Choice>,
}

/// Finds the plans of one session. It shares them with other sessions through the node's cache.
pub(crate) struct Planning<'a> {
    pub(crate) service: &'a Service,
    pub(crate) catalog: &'a Catalog,
    pub(crate) path: &'a SearchPath,
    pub(crate) format: &'a FormatSettings,
    pub(crate) settings: &'a Values,
    pub(crate) own_rows: &'a OwnRows,
    pub(crate) notes: &'a PlanNotes,
    pub(crate) session: &'a dyn SessionFacts,
}

/// What planning reports to the running statement. Planning has only shared references, so these are
/// atomic.
#[derive(Default)]
pub(crate) struct PlanNotes {
    lacks_samples: AtomicBool,
    has_custom_plan: AtomicBool,
}

impl PlanNotes {
    /// Whether a plan since the last call was made without a sample that exists.
    pub(crate) fn take_lacks_samples(&mut self) -> bool {
        std::mem::take(self.lacks_samples.get_mut())
    }

    /// Whether the last plan to run was made for its values.
    pub(crate) fn has_custom_plan(&self) -> bool {
        self.has_custom_plan.load(Relaxed)
    }
}

impl Planning<'_> {
    pub(crate) fn scope(&self) -> Scope<'_> {
        Scope { catalog: self.catalog, path: self.path, format: self.session }
    }

    fn statistics(&self) -> StatisticsView<'_> {
        self.service.store.statistics(self.catalog, self.own_rows)
    }

    /// The generic plan.
    pub(crate) fn plan(&self, source: &PlanSource) -> Result<Arc<Plan>> {
        Ok(Arc::clone(&self.generic(source, None)?.plan))
    }

    /// The generic plan, with the types that the client has learned.
    pub(crate) fn plan_as(&self, source: &PlanSource, prepared: &Prepared) -> Result<Arc<Plan>> {
        Ok(Arc::clone(&self.generic_as(source, prepared)?.plan))
    }

    /// For steps that only describe a statement: replaces a plan that has failed on a constant.
    pub(crate) fn or_outline(
        &self,
        planned: Result<Arc<Plan>>,
        source: &PlanSource,
    ) -> Result<Arc<Plan>> {
        match (planned, &*source.statement) {
            (Err(error), Statement::Query(query)) if can_wait_for_run(&error) => {
                let plan = outline(query, &self.scope(), source.parameters())?;
                Ok(Arc::new(self.with_base_types(plan)))
            }
            (planned, _) => planned,
        }
    }

    /// The plan to run.
    pub(crate) fn plan_for(&self, invocation: Invocation<'_>) -> Result<Arc<Plan>> {
        let Invocation { source, prepared, variables, .. } = invocation;
        if let Some(literals) = &source.literals {
            return self.plan_for_literals(invocation, literals);
        }
        let generic = match prepared {
            Some(prepared) => self.generic_as(source, prepared)?,
            None => self.generic(source, variables)?,
        };
        let custom = self.custom(invocation, &generic);
        self.notes.has_custom_plan.store(custom.is_some(), Relaxed);
        Ok(custom.map_or_else(|| Arc::clone(&generic.plan), Arc::new))
    }

    fn generic(
        &self,
        source: &PlanSource,
        variables: Option<&dyn Variables>,
    ) -> Result<Arc<Generic>> {
        if let Some(cached) = source.plan().filter(|cached| self.is_current(cached))
            && variables
                .is_none_or(|now| cached.plan.variables.iter().all(|then| now.still_has(then)))
        {
            return Ok(cached);
        }
        let parameters = variables.map_or_else(|| source.parameters(), Parameters::Variables);
        let (generic, bytes) = self.service.measure(|| self.new_generic(source, parameters));
        let generic = generic?;
        source.keep_plan(&generic, bytes);
        self.service.cache.recount(source);
        Ok(generic)
    }

    fn is_current(&self, generic: &Generic) -> bool {
        let still_holds = |then: &Edition| {
            self.note_edition(then);
            !self.statistics().edition(then.storage).outdates(then)
        };
        generic.definitions == self.catalog.usable_definitions(self.path)
            && generic.path == *self.path
            && generic.rules == self.settings.planning.rules
            && generic.changed_formats == generic.plan.formats.changed_in(self.format)
            && generic.editions.iter().all(still_holds)
    }

    /// Planning cannot wait, so the session loads missing samples afterwards, and plans again.
    fn note_edition(&self, edition: &Edition) {
        if edition.lacks_sample {
            self.notes.lacks_samples.store(true, Relaxed);
        }
    }

    /// The client encodes and decodes by the types that it learned when it prepared the statement,
    /// so a new plan must keep them.
    fn generic_as(&self, source: &PlanSource, prepared: &Prepared) -> Result<Arc<Generic>> {
        let mut generic = self.generic(source, None)?;
        if generic.plan.parameters != prepared.parameters {
            let types = Vec::from_iter(prepared.parameters.iter().copied().map(Some));
            generic = self.new_generic(source, Parameters::Inferred(&types))?;
        }
        if let (Statement::Query(_), Some(columns)) = (&*source.statement, &prepared.columns) {
            check_columns(columns, &generic.plan.columns)?;
        }
        Ok(generic)
    }

    fn new_generic(&self, source: &PlanSource, parameters: Parameters<'_>) -> Result<Arc<Generic>> {
        let facts = Facts::generic(self);
        let plan = self.plan_anew(source, parameters, &facts)?;
        let has_choice = plan.depends_on_values || facts.has_withheld.get();
        let tables = facts.tables.into_inner();
        let samples = tables.iter().filter_map(|table| table.statistics.sample.as_deref());
        Ok(Arc::new(Generic {
            changed_formats: plan.formats.changed_in(self.format),
            plan: Arc::new(plan),
            definitions: self.catalog.usable_definitions(self.path),
            path: self.path.clone(),
            rules: self.settings.planning.rules,
            choice: has_choice.then(|| Choice::new(samples)),
            editions: tables.iter().map(|table| table.edition).collect(),
        }))
    }

    /// `None` if the generic plan should run. That includes any error, because a constant can fail
    /// where a parameter would never be evaluated.
    fn custom(&self, invocation: Invocation<'_>, generic: &Generic) -> Option<Plan> {
        let Invocation { source, variables, .. } = invocation;
        let mode = self.settings.planning.mode;
        if generic.choice.is_none() && !matches!(mode, PlanCacheMode::Custom) {
            return None;
        }
        let values = &invocation.arguments(&generic.plan, self.scope()).ok()?;
        let is_wanted = match mode {
            // A plan for the values may be able to run, as with parameters in the target of ON CONFLICT.
            _ if generic.plan.refusal.is_some() => true,
            PlanCacheMode::Auto => generic.choice.as_ref()?.wants_custom(values),
            PlanCacheMode::Custom => generic.choice.is_some() || !values.is_empty(),
            PlanCacheMode::Generic => false,
        };
        if !is_wanted || values.len() != generic.plan.parameters.len() {
            return None;
        }
        let facts = Facts::custom(self, values);
        let parameters = variables.map_or_else(|| source.parameters(), Parameters::Variables);
        let mut plan = self.plan_anew(source, parameters, &facts).ok()?;
        if plan.parameters != generic.plan.parameters {
            let types = Vec::from_iter(generic.plan.parameters.iter().copied().map(Some));
            plan = self.plan_anew(source, Parameters::Inferred(&types), &facts).ok()?;
        }
        if let Some(choice) = &generic.choice {
            choice.compare(&generic.plan, &plan, values);
        }
        Some(plan)
    }

    fn plan_anew(
        &self,
        source: &PlanSource,
        parameters: Parameters<'_>,
        facts: &Facts<'_>,
    ) -> Result<Plan> {
        count(&self.service.counters.plans);
        if let Statement::Utility(Utility::Call(call)) = &*source.statement {
            return quorate_sql_bind::plan_call(call, &self.scope(), parameters);
        }
        let query = source.query().expect("only a statement with a query is planned");
        let bind = if source.is_for_cursor() {
            quorate_sql_bind::plan_cursor
        } else {
            quorate_sql_bind::plan
        };
        let plan = bind(query, &self.scope(), parameters, facts)?;
        if matches!(parameters, Parameters::Variables(_)) {
            return Ok(plan);
        }
        Ok(self.with_base_types(plan))
    }

    /// As in PostgreSQL, a client sees a column of a domain as its base.
    fn with_base_types(&self, mut plan: Plan) -> Plan {
        for column in Arc::make_mut(&mut plan.columns) {
            (column.ty, column.typmod) = self.catalog.base_type(column.ty, column.typmod);
        }
        plan
    }
}
