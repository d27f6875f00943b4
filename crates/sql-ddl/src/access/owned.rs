//! What keeps a role from being dropped, and the statements that free it.

use quorate_sql_parser::ddl::{Behavior, RoleName};
use quorate_sql_schema::{Address, Catalog, Class, Header, Properties, oids};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result};

use super::large_objects::{drop_large_objects, reassign_large_objects};
use super::membership::{remove_members_without_grantor, remove_memberships};
use super::policy::{policies_naming, remove_from_policies};
use super::role::new_owner;
use super::{claim_properties, put_properties};
use crate::header::set_owner;
use crate::parts::{Locks, Lookup, Statement, Writer};
use crate::publication::remove_publication;
use crate::removal::Removal;

pub(super) async fn reassign_owned(
    writer: &mut Writer<'_>,
    roles: &[RoleName],
    heir: &RoleName,
) -> Result<()> {
    let roles = find_acting_roles(writer.lookup(), roles, "reassign objects")?;
    let heir = new_owner(&mut writer.locks, heir).await?.oid;
    for oid in lock_owned_objects(&mut writer.locks, &roles).await? {
        set_owner(writer, oid, heir)?;
    }
    reassign_large_objects(writer, &roles, heir).await
}

pub(super) async fn drop_owned(
    statement: &mut Statement<'_>,
    roles: &[RoleName],
    behavior: Behavior,
) -> Result<()> {
    let roles = find_acting_roles(statement.lookup(), roles, "drop objects")?;
    let mut targets = Vec::new();
    for oid in lock_owned_objects(statement.locks(), &roles).await? {
        match statement.lookup().header(oid)?.class {
            Class::Database => {}
            Class::Publication => remove_publication(&mut statement.writer, oid).await?,
            _ => targets.push(Address::of(oid)),
        }
    }
    Removal::new(statement).run(&targets, behavior).await?;
    drop_large_objects(&mut statement.writer, &roles).await?;
    for role in roles {
        remove_from_policies(&mut statement.writer, role).await?;
        revoke_everything(&mut statement.writer, role).await?;
    }
    Ok(())
}

/// Removes the role's privileges, and the memberships that it has granted.
async fn revoke_everything(writer: &mut Writer<'_>, role: Oid) -> Result<()> {
    let concerned = writer
        .catalog()
        .all_properties()
        .filter(|properties| mentions_role(writer.catalog(), properties, role));
    for object in Vec::from_iter(
        concerned
            .map(|properties| properties.object)
            .filter(|object| other_database(writer.lookup(), *object).is_none()),
    ) {
        let mut properties = claim_properties(&mut writer.locks, object).await?;
        let owner = writer.lookup().header(object)?.owner;
        let Properties { acl, column_acls, default_acls, .. } = &mut properties;
        let is_local = object == writer.database() || writer.catalog().database(object).is_none();
        default_acls.retain(|default| !is_local || default.creator != role);
        let defaults = default_acls.iter_mut().filter(|_| is_local).map(|default| &mut default.acl);
        for acl in
            acl.iter_mut().filter(|_| role != owner).chain(column_acls.values_mut()).chain(defaults)
        {
            // As with REVOKE, a user takes back only its own grants.
            acl.0.retain(|item| item.grantee != role || !writer.lookup().acts_as(item.grantor));
        }
        default_acls.retain(|default| !default.is_neutral_in(writer.catalog(), object));
        properties.remove_unfounded(owner);
        put_properties(writer, properties);
    }
    let administered =
        writer.lookup().role(role)?.memberships.iter().filter(|membership| membership.is_admin);
    for group in Vec::from_iter(administered.map(|membership| membership.group)) {
        writer.locks.claim(&[Claim::Memberships]).await?;
        remove_memberships(writer, &|membership| {
            membership.group == group && membership.grantor == role
        })
        .await?;
        remove_members_without_grantor(writer, group, Behavior::Cascade).await?;
    }
    Ok(())
}

/// Resolves roles whose privileges the user must have.
pub(super) fn find_acting_roles(
    lookup: Lookup<'_>,
    names: &[RoleName],
    purpose: &str,
) -> Result<Vec<Oid>> {
    let resolve = |name| match lookup.find_role(name)? {
        role if lookup.acts_as(role.oid) => Ok(role.oid),
        role => Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to {purpose}").with_detail(
            format!("The current user needs the privileges of role \"{}\".", role.name),
        )),
    };
    names.iter().map(resolve).collect()
}

/// Locks the databases of these roles, and their objects in this database.
async fn lock_owned_objects(locks: &mut Locks<'_>, roles: &[Oid]) -> Result<Vec<Oid>> {
    if roles.iter().any(|role| *role < oids::FIRST_FREE) {
        return Err(error!(
            DEPENDENT_OBJECTS_STILL_EXIST,
            "the objects of a built-in role are required by the database system"
        ));
    }
    let mut found = owned_objects(locks.catalog(), roles);
    found.retain(|oid| other_database(locks.lookup(), *oid).is_none());
    for &oid in &found {
        match locks.catalog().relation(oid) {
            Some(_) => drop(locks.lock_access_exclusive(oid).await?),
            None => drop(claim_properties(locks, oid).await?),
        }
    }
    found.retain(|oid| {
        locks.lookup().header(*oid).is_ok_and(|header| roles.contains(&header.owner))
    });
    Ok(found)
}

/// The objects of these roles in all databases, without indexes.
fn owned_objects(catalog: &Catalog, roles: &[Oid]) -> Vec<Oid> {
    let owned = catalog.headers().filter(|header| roles.contains(&header.owner));
    let mut all = Vec::from_iter(owned.map(|header| header.oid));
    all.sort_unstable();
    all
}

/// A line for each thing that needs the role. The first role owns the built-in objects.
pub(super) fn role_dependents(lookup: Lookup<'_>, role: Oid) -> Vec<String> {
    let line = |tie: &str, oid| {
        let Header { noun, name, .. } = lookup.catalog().header(oid)?;
        let place = other_database(lookup, oid).map(|name| format!(" in database {name}"));
        Some(format!("{tie} {noun} {name}{}", place.unwrap_or_default()))
    };
    let owned = owned_objects(lookup.catalog(), &[role]);
    let mut lines = Vec::from_iter(owned.iter().filter_map(|oid| line("owner of", *oid)));
    for properties in lookup.catalog().all_properties() {
        if mentions_role(lookup.catalog(), properties, role)
            && owned.binary_search(&properties.object).is_err()
        {
            lines.extend(line("privileges for", properties.object));
        }
    }
    for policy in policies_naming(lookup.catalog(), role) {
        let place =
            other_database(lookup, policy.object).map(|name| format!(" in database {name}"));
        lines.push(format!("target of {}{}", lookup.describe(policy), place.unwrap_or_default()));
    }
    for member in lookup.catalog().roles().filter(|member| member.oid != role) {
        if member.memberships.iter().any(|membership| membership.grantor == role) {
            lines.push(format!("grantor of a membership of role {}", member.name));
        }
    }
    lines
}

fn mentions_role(catalog: &Catalog, properties: &Properties, role: Oid) -> bool {
    let columns =
        catalog.relation(properties.object).map_or(&[][..], |relation| relation.columns());
    let of_columns = columns.iter().filter_map(|column| properties.column_acls.get(&column.id));
    properties.acl.iter().chain(of_columns).any(|acl| acl.names(role))
        || properties
            .default_acls
            .iter()
            .any(|default| default.creator == role || default.acl.names(role))
}

/// The name of the database that contains the object, unless it is the session's.
fn other_database(lookup: Lookup<'_>, object: Oid) -> Option<&str> {
    let other = lookup.catalog().database_with(object).filter(|oid| *oid != lookup.database());
    Some(&lookup.catalog().database(other.filter(|oid| *oid != object)?)?.name)
}
