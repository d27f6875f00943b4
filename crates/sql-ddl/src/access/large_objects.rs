//! The owners, grants and comments of large objects. They are rows, so no statement here changes the catalog.

use quorate_sql_parser::access::{Grant, Verb};
use quorate_sql_parser::ddl::{Behavior, RoleName};
use quorate_sql_schema::{Acl, AclItem, Privileges, Properties, Securable, oids};
use quorate_sql_store::LargeObject;
use quorate_sql_types::{Notice, Oid, Result};

use super::grant::{
    ResolvedGrant, best_grantor, dependent_privileges, privileges_of, resolve_grant, shortfall,
};
use super::role::new_owner;
use crate::parts::{Lookup, Notices, Writer};

/// The objects of each database that the error of DROP ROLE lists.
const LISTED_MAX: usize = 10;

pub(super) async fn change_large_object_privileges(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    grant: &Grant,
    objects: &[Oid],
) -> Result<()> {
    let change = resolve_grant(&mut writer.locks, grant).await?;
    for &oid in objects {
        // A statement that changes nothing takes no lock. Otherwise any reader could hold up the owner.
        let mut warnings = Vec::new();
        let seen = writer.large_objects().latest(oid).await?;
        if after_grant(writer.lookup(), seen.clone(), &change, &mut warnings)? != seen {
            let locked = writer.large_objects().lock(oid).await?;
            warnings.clear();
            let changed = after_grant(writer.lookup(), locked, &change, &mut warnings)?;
            writer.large_objects().save(&changed).await?;
        }
        notices.extend(warnings);
    }
    Ok(())
}

fn after_grant(
    lookup: Lookup<'_>,
    mut object: LargeObject,
    change: &ResolvedGrant<'_>,
    warnings: &mut Vec<Notice>,
) -> Result<LargeObject> {
    let Grant { verb, privileges: named, .. } = change.grant;
    let mut wanted = Privileges::NONE;
    for privilege in named {
        if !privilege.columns.is_empty() {
            return Err(error!(INVALID_GRANT_OPERATION, "a large object has no columns"));
        }
        wanted |= privileges_of(privilege, Securable::LargeObject)?;
    }
    let mut acl = object.grants();
    let AclItem { grantor, privileges, .. } =
        best_grantor(lookup, &Vec::from_iter(&acl.0), object.owner, wanted);
    let name = format!("large object {}", object.oid);
    let applies = |item: &AclItem| item.grantee == oids::PUBLIC || lookup.acts_as(item.grantee);
    if privileges.is_empty() && !acl.0.iter().any(applies) {
        return Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied for {name}"));
    }
    warnings.extend((privileges != wanted).then(|| shortfall(*verb, privileges, &name)));
    if !privileges.is_empty() {
        change.apply(&mut acl, grantor, privileges);
        if set_founded(&mut object, acl) && *verb != Verb::Revoke(Behavior::Cascade) {
            return Err(dependent_privileges());
        }
    }
    Ok(object)
}

/// Stores the grants, except those whose grantor has lost its option. Returns whether there were any.
fn set_founded(object: &mut LargeObject, acl: Acl) -> bool {
    let mut properties = Properties { acl: Some(acl), ..Properties::new(object.oid) };
    let had_unfounded = properties.remove_unfounded(object.owner);
    object.acl = properties.acl;
    had_unfounded
}

pub(super) async fn comment_on_large_object(
    writer: &mut Writer<'_>,
    oid: Oid,
    text: &str,
) -> Result<()> {
    let object = writer.large_objects().lock_owned(oid).await?;
    writer.large_objects().set_comment(&object, text).await
}

pub(super) async fn give_large_object(
    writer: &mut Writer<'_>,
    oid: Oid,
    owner: &RoleName,
) -> Result<()> {
    // As in PostgreSQL, naming the present owner needs no right.
    let named = writer.lookup().find_role(owner)?.oid;
    if writer.large_objects().latest(oid).await?.owner == named {
        return Ok(());
    }
    let object = writer.large_objects().lock_owned(oid).await?;
    let owner = new_owner(&mut writer.locks, owner).await?.oid;
    transfer(writer, object, owner).await
}

async fn transfer(writer: &mut Writer<'_>, mut object: LargeObject, owner: Oid) -> Result<()> {
    let former = std::mem::replace(&mut object.owner, owner);
    object.acl.iter_mut().for_each(|acl| acl.transfer(former, owner));
    writer.large_objects().save(&object).await
}

/// For REASSIGN OWNED.
pub(super) async fn reassign_large_objects(
    writer: &mut Writer<'_>,
    roles: &[Oid],
    heir: Oid,
) -> Result<()> {
    for oid in writer.large_objects().naming(roles, usize::MAX).await? {
        let object = writer.large_objects().lock(oid).await?;
        if roles.contains(&object.owner) {
            transfer(writer, object, heir).await?;
        }
    }
    Ok(())
}

/// For DROP OWNED. It also revokes the roles' privileges on other objects.
pub(super) async fn drop_large_objects(writer: &mut Writer<'_>, roles: &[Oid]) -> Result<()> {
    for oid in writer.large_objects().naming(roles, usize::MAX).await? {
        let mut object = writer.large_objects().lock(oid).await?;
        if roles.contains(&object.owner) {
            writer.large_objects().remove(&object).await?;
            continue;
        }
        let mut acl = object.grants();
        // As with REVOKE, a user takes back only its own grants.
        acl.0.retain(|item| {
            !roles.contains(&item.grantee) || !writer.lookup().acts_as(item.grantor)
        });
        set_founded(&mut object, acl);
        writer.large_objects().save(&object).await?;
    }
    Ok(())
}

/// A line for each of the first large objects that need the role, in all databases.
pub(super) async fn large_objects_needing(
    writer: &mut Writer<'_>,
    role: Oid,
) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for database in Vec::from_iter(writer.catalog().databases().cloned()) {
        let mut objects = writer.large_objects_in(database.oid);
        let found = objects.naming(&[role], LISTED_MAX).await?;
        let line = |oid| format!("rights on large object {oid} in database {}", database.name);
        lines.extend(found.into_iter().map(line));
    }
    Ok(lines)
}
