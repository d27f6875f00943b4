//! Finds a routine's program in the session's cache, and keeps it current.

use std::sync::{Arc, Mutex};

use quorate_sql_exec::Firing;
use quorate_sql_plan::RoutineCall;
use quorate_sql_schema::{Routine, RoutineBody};
use quorate_sql_types::{Result, SqlError, Type, work};

use super::bindings::Bindings;
use super::compile::{Occasion, Unit, compile};
use super::error;
use super::program::Program;
use super::trigger::TriggerSite;
use crate::{Runtime, cache};

struct Cached {
    call: Arc<RoutineCall>,
    trigger: Option<TriggerSite>,
    /// `None` until the body has compiled.
    latest: Mutex<Option<Arc<Bindings>>>,
}

/// A program that suits the session's present scope.
pub(super) struct Loaded {
    pub(super) bindings: Arc<Bindings>,
    /// `None` for DO.
    cached: Option<Arc<Cached>>,
}

pub(super) fn text_of(routine: &Routine) -> Result<&str> {
    match &routine.body {
        RoutineBody::PlPgSql(text) => Ok(text),
        _ => Err(SqlError::internal("the routine is not in PL/pgSQL")),
    }
}

impl Cached {
    fn add(
        call: Arc<RoutineCall>,
        trigger: Option<TriggerSite>,
        runtime: &mut dyn Runtime,
    ) -> Result<Arc<Self>> {
        let (oid, text_bytes) = (call.routine.oid, text_of(&call.routine)?.len());
        let cached = Arc::new(Self { call, trigger, latest: Mutex::default() });
        cache::keep(runtime, oid, Arc::clone(&cached), text_bytes);
        Ok(cached)
    }

    fn is_of(&self, routine: &Arc<Routine>) -> bool {
        Arc::ptr_eq(&self.call.routine, routine) || self.call.routine == *routine
    }

    fn load(self: Arc<Self>, runtime: &mut dyn Runtime) -> Result<Loaded> {
        let latest = work::lock(&self.latest).clone().filter(|bindings| {
            bindings.program.string_syntax.is_none_or(|own| own == runtime.scope().string_syntax())
        });
        let is_current = |program: &Program| {
            program.lookups.iter().all(|lookup| lookup.still_holds(&runtime.scope()))
        };
        let program = match latest {
            Some(bindings) if bindings.scope_version == runtime.scope_version() => {
                return Ok(Loaded { bindings, cached: Some(self) });
            }
            Some(bindings) if is_current(&bindings.program) => Arc::clone(&bindings.program),
            _ => {
                let unit = Unit {
                    text: text_of(&self.call.routine)?,
                    call: Some(&self.call),
                    trigger: self.trigger.clone(),
                    occasion: Occasion::run_in(runtime.host()),
                };
                compile(&unit, &runtime.scope())?.program.into()
            }
        };
        let bindings = Arc::new(Bindings::new(program, runtime));
        *work::lock(&self.latest) = Some(Arc::clone(&bindings));
        Ok(Loaded { bindings, cached: Some(self) })
    }
}

impl Loaded {
    pub(super) fn once(bindings: Bindings) -> Self {
        Self { bindings: bindings.into(), cached: None }
    }

    pub(super) fn function(call: &Arc<RoutineCall>, runtime: &mut dyn Runtime) -> Result<Self> {
        if call.result == Type::TRIGGER {
            let message = "only a trigger can call a trigger function";
            return Err(error!(FEATURE_NOT_SUPPORTED, "{message}"));
        }
        let found = runtime.programs().find(call.routine.oid, |cached: &Cached| {
            cached.is_of(&call.routine)
                && cached.call.parameters == call.parameters
                && cached.call.collation == call.collation
        });
        found.map_or_else(|| Cached::add(Arc::clone(call), None, runtime), Ok)?.load(runtime)
    }

    pub(super) fn trigger(
        routine: &Arc<Routine>,
        firing: &Firing<'_>,
        runtime: &mut dyn Runtime,
    ) -> Result<Self> {
        let found = runtime.programs().find(routine.oid, |cached: &Cached| {
            cached.is_of(routine) && cached.trigger.as_ref().is_some_and(|site| site.suits(firing))
        });
        let add = || {
            let call = Arc::new(RoutineCall::declared(routine));
            Cached::add(call, Some(TriggerSite::of(firing)), runtime)
        };
        found.map_or_else(add, Ok)?.load(runtime)
    }

    pub(super) fn call(&self) -> Option<&RoutineCall> {
        self.cached.as_ref().map(|cached| &*cached.call)
    }

    /// Passes what a call has bound to later calls. Under another scope, the program is unchecked.
    pub(super) fn keep(&self, bindings: &Arc<Bindings>) {
        if let Some(cached) = &self.cached
            && !Arc::ptr_eq(bindings, &self.bindings)
            && bindings.scope_version == self.bindings.scope_version
        {
            *work::lock(&cached.latest) = Some(Arc::clone(bindings));
        }
    }
}
