//! The privileges of future objects, and the settings of future sessions.

use quorate_sql_exec::Host;
use quorate_sql_parser::access::{DefaultPrivileges, SetDefault};
use quorate_sql_parser::ddl::SettingChange;
use quorate_sql_schema::{Acl, DefaultAcl, Privileges, Securable, SessionDefault, oids};
use quorate_sql_types::{Oid, Result};

use super::grant::{privileges_of, resolve_grant, securable};
use super::owned::find_acting_roles;
use super::role::check_manages;
use super::{claim_properties, database_oid, put_properties};
use crate::parts::{Lookup, Writer};

/// The settings of one role or database.
const SETTINGS_MAX: usize = 1000;

pub(super) async fn set_default_privileges(
    writer: &mut Writer<'_>,
    defaults: &DefaultPrivileges,
) -> Result<()> {
    let DefaultPrivileges { creators, schemas, grant } = defaults;
    let kind = securable(grant.class);
    let mut privileges = Privileges::NONE;
    for privilege in &grant.privileges {
        if !privilege.columns.is_empty() {
            return Err(error!(
                INVALID_GRANT_OPERATION,
                "default privileges cannot be set for columns"
            ));
        }
        privileges |= privileges_of(privilege, kind)?;
    }
    let change = resolve_grant(&mut writer.locks, grant).await?;
    let creators = find_acting_roles(writer.lookup(), creators, "change default privileges")?;
    writer.locks.depend_on(&creators).await?;
    for place in default_acl_holders(writer.lookup(), schemas, kind)? {
        let mut properties = claim_properties(&mut writer.locks, place).await?;
        for &creator in &creators {
            let neutral =
                if schemas.is_empty() { Acl::initial(kind, creator) } else { Acl::default() };
            let old = properties
                .default_acls
                .extract_if(.., |default| default.creator == creator && default.kind == kind)
                .next();
            let mut default = match old {
                Some(old) => old,
                None => {
                    DefaultAcl { oid: writer.new_oid().await?, creator, kind, acl: neutral.clone() }
                }
            };
            change.apply(&mut default.acl, creator, privileges);
            default.acl.0.sort();
            properties.default_acls.extend((default.acl != neutral).then_some(default));
        }
        put_properties(writer, properties);
    }
    Ok(())
}

/// These schemas, or else the database.
fn default_acl_holders(
    lookup: Lookup<'_>,
    schemas: &[String],
    kind: Securable,
) -> Result<Vec<Oid>> {
    if schemas.is_empty() {
        return Ok(vec![lookup.database()]);
    }
    let place = |name: &String| match lookup.find_schema(name)? {
        schema
            if schema.database.is_some()
                && !matches!(kind, Securable::Schema | Securable::LargeObject) =>
        {
            Ok(schema.oid)
        }
        _ => Err(error!(INVALID_GRANT_OPERATION, "schema \"{name}\" cannot get such objects")),
    };
    schemas.iter().map(place).collect()
}

/// The session has checked the name and the value.
pub(super) async fn set_session_default(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    default: &SetDefault,
) -> Result<()> {
    let database =
        default.database.as_ref().map(|name| database_oid(writer.catalog(), name)).transpose()?;
    let role = default
        .role
        .as_ref()
        .map(|name| writer.lookup().find_role(name))
        .transpose()?
        .map(|role| role.oid);
    let object = role.or(database).unwrap_or(oids::PUBLIC);
    if object == oids::PUBLIC && !writer.lookup().is_superuser() {
        return Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to alter setting")
            .with_detail("A setting for all roles needs a superuser."));
    }
    let mut properties = claim_properties(&mut writer.locks, object).await?;
    match role {
        Some(role) if role == writer.user() => {}
        Some(role) => check_manages(writer.lookup(), writer.lookup().role(role)?, "alter")?,
        None if object == oids::PUBLIC => {}
        None => writer.lookup().require_ownership(object)?,
    }
    let (name, value) = match &default.change {
        SettingChange::Assign(assignment) => (Some(&assignment.name), assignment.text()?),
        SettingChange::FromCurrent(name) => (Some(name), Some(host.setting(name)?)),
        SettingChange::ResetAll => (None, None),
    };
    if let Some(name) = name {
        host.check_reset(name)?;
    }
    let settings = &mut properties.settings;
    settings.retain(|old| {
        let is_replaced = match name {
            Some(name) => name.eq_ignore_ascii_case(&old.name),
            // RESET ALL keeps the limits that a superuser has set.
            None => host.check_reset(&old.name).is_ok(),
        };
        let is_orphan = old.database.is_some_and(|oid| writer.catalog().database(oid).is_none());
        !(is_orphan || is_replaced && old.database == database)
    });
    if let (Some(name), Some(value)) = (name, value) {
        settings.push(SessionDefault { database, name: name.clone(), value });
    }
    if settings.len() > SETTINGS_MAX {
        return Err(error!(
            PROGRAM_LIMIT_EXCEEDED,
            "a role or database can have at most {SETTINGS_MAX} settings"
        ));
    }
    put_properties(writer, properties);
    Ok(())
}
