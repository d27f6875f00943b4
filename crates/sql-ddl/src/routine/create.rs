//! CREATE FUNCTION and CREATE PROCEDURE.

use std::sync::Arc;

use quorate_sql_bind::{Scope, StandardBody, describe_body};
use quorate_sql_parser::ddl::{BodySource, CreateRoutine, Existing, Persistence, RoutineClass};
use quorate_sql_routines::{ExtraCheck, validate};
use quorate_sql_schema::{Object, Parallel, Routine, RoutineBody, RoutineKind};
use quorate_sql_store::{Claim, FormatLevel};
use quorate_sql_types::{Result, SqlError, Volatility, split_identifiers};

use super::parameters::{check_polymorphism, check_pseudo_types};
use crate::Context;

impl Context<'_> {
    pub(super) async fn create_routine(
        &mut self,
        class: RoutineClass,
        create: &CreateRoutine,
    ) -> Result<()> {
        let kind = if class == RoutineClass::Procedure {
            RoutineKind::Procedure
        } else {
            RoutineKind::Function
        };
        let schema = self.creation_schema(&create.name, Persistence::Permanent).await?;
        let parameters = self.declare_parameters(&create.parameters, kind).await?;
        let mut routine = Routine {
            oid: 0,
            schema,
            name: create.name.name.clone(),
            owner: self.user(),
            kind,
            result: self.result_type(create.result.as_ref(), &parameters, kind)?,
            parameters,
            returns_set: create.returns_set,
            body: RoutineBody::Atomic(Vec::new()),
            volatility: Volatility::Volatile,
            is_strict: false,
            is_security_definer: false,
            is_leakproof: false,
            parallel: Parallel::Unsafe,
            cost: Routine::DEFAULT_COST,
            rows: if create.returns_set { Routine::DEFAULT_ROWS } else { 0.0 },
            settings: Vec::new(),
        };
        self.apply_options(&mut routine, &create.options)?;
        routine.body = self.routine_body(&create.body, &routine).await?;
        check_pseudo_types(&routine)?;
        let routine = self.store_routine(routine, create.existing).await?;
        self.validate_body(&routine)
    }

    /// A body in standard SQL is bound now, like a view, and keeps the objects that it names.
    async fn routine_body(
        &mut self,
        source: &BodySource,
        routine: &Routine,
    ) -> Result<RoutineBody> {
        loop {
            let standard = match source {
                BodySource::PlPgSql(text) => return Ok(RoutineBody::PlPgSql(text.clone())),
                BodySource::Sql(text) => return Ok(RoutineBody::Sql(text.clone())),
                BodySource::Return(expression) => StandardBody::Return(expression),
                BodySource::Atomic(statements) => StandardBody::Atomic(statements),
            };
            let version = self.catalog().version();
            let body = self.bind(|scope| describe_body(standard, routine, scope))?;
            for sql in body.stored_sql() {
                self.keep_needs_of(sql).await?;
            }
            if self.catalog().version() == version {
                return Ok(body);
            }
        }
    }

    /// Gives the routine a new OID, or else the OID and owner of the routine that it replaces.
    pub(crate) async fn store_routine(
        &mut self,
        mut routine: Routine,
        existing: Existing,
    ) -> Result<Arc<Routine>> {
        let command = format!("CREATE {}", routine.kind.noun().to_uppercase());
        self.transaction.require_level(FormatLevel::TWO, &command).await?;
        check_polymorphism(&routine)?;
        for parameter in &routine.parameters {
            self.use_routine_type(parameter.ty).await?;
        }
        self.use_routine_type(routine.result).await?;
        match self.predecessor(&routine, existing).await? {
            Some(old) => {
                self.check_routine_replacement(&old, &routine)?;
                self.check_variadic_change(&old, &routine).await?;
                (routine.oid, routine.owner) = (old.oid, old.owner);
            }
            None => routine.oid = self.transaction.new_oid().await?,
        }
        let routine = Arc::new(routine);
        self.transaction.put(Object::Routine(routine.clone()));
        Ok(routine)
    }

    /// Claims the signature, and the routine that has it. That routine can go during the wait.
    async fn predecessor(
        &mut self,
        routine: &Routine,
        existing: Existing,
    ) -> Result<Option<Arc<Routine>>> {
        let (name, mut claimed) = (&routine.name, None);
        while let Some(oid) = self.claim_signature(routine.schema, name, routine).await? {
            if existing == Existing::Refuse {
                return Err(super::duplicate_function(name));
            }
            let old = self.catalog().routine(oid).cloned();
            let old =
                old.ok_or_else(|| SqlError::unsupported("replacing an extension's function"))?;
            self.check_owner(old.owner, "function", name)?;
            if claimed.replace(oid) == Some(oid) {
                return Ok(Some(old));
            }
            self.transaction.claim(&[Claim::Definition(oid)]).await?;
        }
        Ok(None)
    }

    /// Dumps turn this check off, because a body can name objects that come later.
    fn validate_body(&mut self, routine: &Arc<Routine>) -> Result<()> {
        if self.host.setting("check_function_bodies")? == "off" {
            return Ok(());
        }
        let shadowing = ExtraCheck::named("shadowed_variables", self.host);
        let own = routine.settings.iter().find(|setting| setting.name == "search_path");
        let own = own.and_then(|setting| split_identifiers(&setting.value, ','));
        let names = own.as_deref().unwrap_or(self.search_path);
        let path =
            &self.catalog().search_path(self.database, self.user(), self.temporary_schema, names);
        let warnings =
            self.bind(|scope| validate(routine, &Scope { path, ..*scope }, shadowing))?;
        self.notices.extend(warnings);
        Ok(())
    }
}
