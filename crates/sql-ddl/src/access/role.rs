//! CREATE, ALTER and DROP ROLE.

use std::sync::Arc;

use quorate_sql_exec::Host;
use quorate_sql_parser::access::{MembershipChange, RoleOptions};
use quorate_sql_parser::ddl::RoleName;
use quorate_sql_schema::{Membership, Object, Role, oids};
use quorate_sql_scram::{ITERATIONS, Verifier, prepare};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState, Type, Typmod, Value, text};

use super::large_objects::large_objects_needing;
use super::membership::{change_memberships, remove_memberships};
use super::owned::role_dependents;
use crate::parts::{Inputs, Locks, Lookup, Notices, Writer};
use crate::removal::object_list;

pub(super) async fn create_role(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    inputs: &Inputs<'_>,
    name: &str,
    options: &RoleOptions,
    changes: &[MembershipChange],
) -> Result<()> {
    require_attribute(writer.lookup(), "create", "CREATEROLE", |user| user.can_create_roles)?;
    check_attributes(writer.lookup(), "create", options, |option| option == Some(true))?;
    reserve_role_name(&mut writer.locks, name).await?;
    let oid = writer.new_oid().await?;
    put_role(
        writer,
        host,
        notices,
        inputs,
        Role { oid, name: name.into(), inherits: true, ..Role::default() },
        options,
    )?;
    // This membership is what lets the creator manage the role.
    if !writer.lookup().is_superuser() {
        writer.locks.claim(&[Claim::Memberships]).await?;
        let user = writer.user();
        let mut creator = claim_role(&mut writer.locks, user).await?;
        creator.memberships.push(Membership {
            oid: writer.new_oid().await?,
            group: oid,
            grantor: oids::FIRST_ROLE,
            is_admin: true,
            inherits: false,
            can_set: false,
        });
        writer.put(Object::Role(creator.into()));
    }
    for change in changes {
        change_memberships(writer, notices, change).await?;
    }
    Ok(())
}

pub(super) async fn alter_role(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    inputs: &Inputs<'_>,
    name: &RoleName,
    options: &RoleOptions,
) -> Result<()> {
    let oid = writer.lookup().find_role(name)?.oid;
    let role = claim_role(&mut writer.locks, oid).await?;
    let others = RoleOptions { password: None, ..options.clone() };
    if role.oid != writer.user() || others != RoleOptions::default() {
        check_manages(writer.lookup(), &role, "alter")?;
        check_attributes(writer.lookup(), "alter", options, |option| option.is_some())?;
    }
    if role.oid == oids::FIRST_ROLE && options.is_superuser == Some(false) {
        return Err(error!(FEATURE_NOT_SUPPORTED, "permission denied to alter role")
            .with_detail("The first role of a cluster always stays a superuser."));
    }
    put_role(writer, host, notices, inputs, role, options)
}

pub(super) async fn rename_role(writer: &mut Writer<'_>, old: &RoleName, name: &str) -> Result<()> {
    let oid = writer.lookup().find_role(old)?.oid;
    let role = claim_role(&mut writer.locks, oid).await?;
    // The way into a new cluster goes by the first role's name, so no other role may take it.
    if [writer.user(), writer.lookup().session_user(), oids::FIRST_ROLE].contains(&role.oid) {
        return Err(error!(FEATURE_NOT_SUPPORTED, "role \"{}\" cannot be renamed", role.name)
            .with_detail("It is the first superuser, or a user of this session."));
    }
    check_manages(writer.lookup(), &role, "rename")?;
    reserve_role_name(&mut writer.locks, name).await?;
    writer.put(Object::Role(Role { name: name.into(), ..role }.into()));
    Ok(())
}

async fn reserve_role_name(locks: &mut Locks<'_>, name: &str) -> Result<()> {
    check_unreserved(name)?;
    locks.claim(&[Claim::RoleName(name)]).await?;
    match locks.catalog().role_named(name) {
        Some(_) => Err(error!(DUPLICATE_OBJECT, "role \"{name}\" already exists")),
        None => Ok(()),
    }
}

fn put_role(
    writer: &mut Writer<'_>,
    host: &dyn Host,
    notices: &mut Notices<'_>,
    inputs: &Inputs<'_>,
    mut role: Role,
    options: &RoleOptions,
) -> Result<()> {
    for (attribute, option) in [
        (&mut role.is_superuser, options.is_superuser),
        (&mut role.can_create_databases, options.can_create_databases),
        (&mut role.can_create_roles, options.can_create_roles),
        (&mut role.can_login, options.can_login),
        (&mut role.inherits, options.inherits),
        (&mut role.can_replicate, options.can_replicate),
        (&mut role.bypasses_policies, options.bypasses_policies),
    ] {
        *attribute = option.unwrap_or(*attribute);
    }
    if let Some(limit) = options.connection_limit {
        if !(-1..=i32::MAX.into()).contains(&limit) {
            return Err(error!(INVALID_PARAMETER_VALUE, "invalid connection limit: {limit}"));
        }
        role.connection_limit = limit.try_into().ok();
    }
    if let Some(time) = &options.valid_until
        && let Value::TimestampTz(time) = text::input(time, Type::TIMESTAMPTZ, Typmod::NONE, host)?
    {
        role.valid_until = Some(time.0);
    }
    role.verifier = match options.password.as_ref().map(Option::as_deref) {
        None => role.verifier,
        Some(None) => None,
        Some(Some(password)) => verifier_of(notices, inputs, password)?,
    };
    writer.put(Object::Role(role.into()));
    Ok(())
}

/// A password that is already a verifier stays as it is. psql's `\password` sends those.
fn verifier_of(
    notices: &mut Notices<'_>,
    inputs: &Inputs<'_>,
    password: &str,
) -> Result<Option<String>> {
    let is_md5 = |hash: &str| hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    if password.strip_prefix("md5").is_some_and(is_md5) {
        return Err(SqlError::unsupported("an MD5 password"));
    }
    let given = Verifier::parse(password);
    if given.as_ref().map_or(password.is_empty(), |verifier| verifier.accepts("")) {
        let message = "the password is empty, so the role now has none";
        notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
        return Ok(None);
    }
    Ok(Some(match given {
        Some(_) => password.into(),
        None => Verifier::derive(&prepare(password), &inputs.salt, ITERATIONS).to_string(),
    }))
}

pub(super) async fn drop_role(writer: &mut Writer<'_>, name: &RoleName) -> Result<()> {
    require_attribute(writer.lookup(), "drop", "CREATEROLE", |user| user.can_create_roles)?;
    let oid = writer.lookup().find_role(name)?.oid;
    if [writer.user(), writer.lookup().session_user()].contains(&oid) {
        return Err(error!(OBJECT_IN_USE, "current user cannot be dropped"));
    }
    writer.locks.claim(&[Claim::Memberships]).await?;
    let role = claim_role(&mut writer.locks, oid).await?;
    check_manages(writer.lookup(), &role, "drop")?;
    writer.locks.claim(&[Claim::Existence(oid)]).await?;
    let mut ties = role_dependents(writer.lookup(), oid);
    ties.extend(large_objects_needing(writer, oid).await?);
    if !ties.is_empty() {
        let error = error!(
            DEPENDENT_OBJECTS_STILL_EXIST,
            "role \"{}\" cannot be dropped because some objects depend on it", role.name
        );
        return Err(error
            .with_detail(object_list(&ties))
            .with_hint("Run REASSIGN OWNED and then DROP OWNED in each database."));
    }
    remove_memberships(writer, &|membership| membership.group == oid).await?;
    writer.remove(oid);
    Ok(())
}

/// Returns a stored role, in order to replace it.
pub(super) async fn claim_role(locks: &mut Locks<'_>, oid: Oid) -> Result<Role> {
    locks.claim(&[Claim::Definition(oid)]).await?;
    let role = locks.lookup().role(oid)?;
    check_unreserved(&role.name).map(|()| Role::clone(role))
}

/// A role to which the user may give an object. It stays until the transaction ends.
pub(crate) async fn new_owner(locks: &mut Locks<'_>, name: &RoleName) -> Result<Arc<Role>> {
    let role = locks.lookup().find_role(name)?.clone();
    if !locks.lookup().rights().can_become(role.oid) {
        return Err(error!(INSUFFICIENT_PRIVILEGE, "must be able to SET ROLE \"{}\"", role.name));
    }
    locks.depend_on(&[role.oid]).await?;
    Ok(role)
}

/// Checks that the user may change or drop the role.
pub(super) fn check_manages(lookup: Lookup<'_>, role: &Role, verb: &str) -> Result<()> {
    if role.is_superuser {
        return require_attribute(lookup, verb, "SUPERUSER", |_| false);
    }
    let is_admin = lookup.rights().administrator_of(role.oid).is_some();
    let needed = format!("CREATEROLE, and the ADMIN option on role \"{}\"", role.name);
    require_attribute(lookup, verb, &needed, |user| user.can_create_roles && is_admin)
}

/// A user can pass on only its own attributes.
fn check_attributes(
    lookup: Lookup<'_>,
    verb: &str,
    options: &RoleOptions,
    counts: fn(Option<bool>) -> bool,
) -> Result<()> {
    let check = |option, name, has: fn(&Role) -> bool| {
        require_attribute(lookup, verb, name, |user| !counts(option) || has(user))
    };
    check(options.is_superuser, "SUPERUSER", |_| false)?;
    check(options.can_create_databases, "CREATEDB", |user| user.can_create_databases)?;
    check(options.can_replicate, "REPLICATION", |user| user.can_replicate)?;
    check(options.bypasses_policies, "BYPASSRLS", |user| user.bypasses_policies)
}

fn require_attribute(
    lookup: Lookup<'_>,
    verb: &str,
    needed: &str,
    has: impl Fn(&Role) -> bool,
) -> Result<()> {
    if lookup.is_superuser() || has(lookup.role(lookup.user())?) {
        return Ok(());
    }
    Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to {verb} role")
        .with_detail(format!("The current user needs {needed}.")))
}

fn check_unreserved(name: &str) -> Result<()> {
    match name.starts_with("pg_") || matches!(name, "public" | "none") {
        true => Err(error!(RESERVED_NAME, "role name \"{name}\" is reserved")),
        false => Ok(()),
    }
}
