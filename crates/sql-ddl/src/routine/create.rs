//! CREATE FUNCTION and CREATE PROCEDURE.

use std::sync::Arc;

use quorate_sql_bind::{Scope, StandardBody, describe_body};
use quorate_sql_exec::Host;
use quorate_sql_parser::ddl::{BodySource, CreateRoutine, Existing, Persistence, RoutineClass};
use quorate_sql_routines::{ExtraCheck, validate};
use quorate_sql_schema::{Object, Parallel, Routine, RoutineBody, RoutineKind};
use quorate_sql_store::Claim;
use quorate_sql_types::{
    OtherSettings, Result, SqlError, StringSyntax, Volatility, split_identifiers,
};

use super::lookup::claim_signature;
use super::options::apply_options;
use super::parameters::{check_polymorphism, check_pseudo_types, declare_parameters, result_type};
use super::replacement::{check_routine_replacement, check_variadic_change};
use crate::names::creation_schema;
use crate::parts::{Locks, Lookup, Notices, Writer};
use crate::types::use_routine_type;

pub(super) async fn create_routine(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    class: RoutineClass,
    create: &CreateRoutine,
) -> Result<()> {
    let kind = if class == RoutineClass::Procedure {
        RoutineKind::Procedure
    } else {
        RoutineKind::Function
    };
    let schema = creation_schema(writer, &create.name, Persistence::Permanent).await?;
    let parameters =
        declare_parameters(&mut writer.locks, host, notices, &create.parameters, kind).await?;
    let mut routine = Routine {
        oid: 0,
        schema,
        name: create.name.name.clone(),
        owner: writer.user(),
        kind,
        result: result_type(
            writer.lookup(),
            host,
            notices,
            create.result.as_ref(),
            &parameters,
            kind,
        )?,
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
    apply_options(writer.lookup(), host, &mut routine, &create.options)?;
    routine.body = routine_body(&mut writer.locks, host, &create.body, &routine).await?;
    check_pseudo_types(&routine)?;
    let routine = store_routine(writer, host, routine, create.existing).await?;
    validate_body(writer.lookup(), host, notices, &routine)
}

/// A body in standard SQL is bound now, like a view, and keeps the objects that it names.
async fn routine_body(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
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
        let version = locks.catalog().version();
        let body = locks.lookup().bind(host, |scope| describe_body(standard, routine, scope))?;
        for sql in body.stored_sql() {
            locks.keep_needs_of(sql).await?;
        }
        if locks.catalog().version() == version {
            return Ok(body);
        }
    }
}

/// Gives the routine a new OID, or else the OID and owner of the routine that it replaces.
pub(crate) async fn store_routine(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    mut routine: Routine,
    existing: Existing,
) -> Result<Arc<Routine>> {
    check_polymorphism(&routine)?;
    for parameter in &routine.parameters {
        use_routine_type(writer, parameter.ty).await?;
    }
    use_routine_type(writer, routine.result).await?;
    match claim_replaced_routine(&mut writer.locks, host, &routine, existing).await? {
        Some(old) => {
            check_routine_replacement(writer.lookup(), host, &old, &routine)?;
            check_variadic_change(&mut writer.locks, &old, &routine).await?;
            routine.oid = old.oid;
            routine.owner = old.owner;
        }
        None => routine.oid = writer.new_oid().await?,
    }
    let routine = Arc::new(routine);
    writer.put(Object::Routine(routine.clone()));
    Ok(routine)
}

/// Claims the signature, and the routine that has it. That routine can go during the wait.
async fn claim_replaced_routine(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    routine: &Routine,
    existing: Existing,
) -> Result<Option<Arc<Routine>>> {
    let name = &routine.name;
    let mut claimed = None;
    while let Some(oid) = claim_signature(locks, host, routine.schema, name, routine).await? {
        if existing == Existing::Refuse {
            return Err(super::duplicate_function(name));
        }
        let old = locks.catalog().routine(oid).cloned();
        let old = old.ok_or_else(|| SqlError::unsupported("replacing an extension's function"))?;
        locks.lookup().check_owner(old.owner, "function", name)?;
        if claimed.replace(oid) == Some(oid) {
            return Ok(Some(old));
        }
        locks.claim(&[Claim::Definition(oid)]).await?;
    }
    Ok(None)
}

/// Dumps turn this check off, because a body can name objects that come later.
fn validate_body(
    lookup: Lookup<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    routine: &Arc<Routine>,
) -> Result<()> {
    if host.setting("check_function_bodies")? == "off" {
        return Ok(());
    }
    let shadowing = ExtraCheck::named("shadowed_variables", host);
    let own = routine.settings.iter().find(|setting| setting.name == "search_path");
    let own = own.and_then(|setting| split_identifiers(&setting.value, ','));
    let names = own.as_deref().unwrap_or(lookup.search_path());
    let path = &lookup.catalog().search_path(
        lookup.database(),
        lookup.user(),
        lookup.temporary_schema(),
        names,
    );
    let syntax = routine.settings.iter().find(|setting| setting.name == StringSyntax::SETTING);
    let warnings = lookup.bind(host, |scope| {
        let mut settings = scope.format.settings().clone();
        if let Some(setting) = syntax {
            settings.string_syntax = StringSyntax::of_setting(&setting.value);
        }
        let format = OtherSettings { settings, names: scope.format };
        validate(routine, &Scope { catalog: scope.catalog, path, format: &format }, shadowing)
    })?;
    notices.extend(warnings);
    Ok(())
}
