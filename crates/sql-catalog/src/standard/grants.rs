//! The user's roles, and the grants to and from them.

use quorate_sql_schema::{Acl, Privileges, Relation, Routine, Securable, oids};
use quorate_sql_types::{Oid, Result};

use super::yes_no;
use crate::{Sink, Viewer, emit, fill};

pub(crate) fn enabled_roles(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let rights = viewer.rights();
    for role in viewer.catalog.roles().filter(|it| rights.acts_as(it.oid)) {
        emit!(out, role_name = &role.name);
    }
}

pub(crate) fn applicable_roles(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let rights = viewer.rights();
    for role in viewer.catalog.roles().filter(|it| rights.acts_as(it.oid)) {
        for it in &role.memberships {
            emit!(
                out,
                grantee = &role.name,
                role_name = viewer.role_name(it.group),
                is_grantable = yes_no(it.is_admin)
            );
        }
        if viewer.catalog.database(viewer.path.database).is_some_and(|it| it.owner == role.oid) {
            emit!(
                out,
                grantee = &role.name,
                role_name = viewer.role_name(oids::DATABASE_OWNER),
                is_grantable = "NO"
            );
        }
    }
}

pub(crate) fn table_privileges(
    viewer: Viewer<'_>,
    relation: &Relation,
    out: &mut Sink<'_>,
) -> Result<()> {
    if matches!(relation.noun(), "table" | "view") {
        let acl = viewer.catalog.acl(relation.oid());
        list(viewer, relation.owner(), Securable::Table, &acl, out, |out| {
            viewer.name_table(relation, out);
        });
    }
    Ok(())
}

pub(crate) fn column_privileges(
    viewer: Viewer<'_>,
    relation: &Relation,
    out: &mut Sink<'_>,
) -> Result<()> {
    for column in relation.columns().iter().filter(|_| matches!(relation.noun(), "table" | "view"))
    {
        let mut acl = viewer.catalog.acl(relation.oid());
        let own = viewer.catalog.properties(relation.oid()).column_acls.get(&column.id);
        own.iter().flat_map(|it| &it.0).for_each(|item| acl.grant(*item));
        list(viewer, relation.owner(), Securable::Column, &acl, out, |out| {
            viewer.name_table(relation, out);
            fill!(out, column_name = &column.name);
        });
    }
    Ok(())
}

pub(crate) fn routine_privileges(
    viewer: Viewer<'_>,
    routine: &Routine,
    out: &mut Sink<'_>,
) -> Result<()> {
    let acl = viewer.catalog.acl(routine.oid);
    list(viewer, routine.owner, Securable::Function, &acl, out, |out| {
        viewer.name_routine(routine, out);
    });
    Ok(())
}

/// `name_object` fills the columns that name the object, in each row.
fn list(
    viewer: Viewer<'_>,
    owner: Oid,
    kind: Securable,
    acl: &Acl,
    out: &mut Sink<'_>,
    name_object: impl Fn(&mut Sink<'_>),
) {
    let (rights, lists_public) = (viewer.rights(), !out.scan.table.name.starts_with("role_"));
    let standard = kind.all() - Privileges::MAINTAIN;
    for item in &acl.0 {
        let is_public = item.grantee == oids::PUBLIC;
        if !(rights.acts_as(item.grantor)
            || rights.acts_as(item.grantee)
            || is_public && lists_public)
        {
            continue;
        }
        let is_owner = viewer.catalog.rights(item.grantee, viewer.path.database).acts_as(owner);
        for privilege in (item.privileges & standard).each() {
            name_object(out);
            emit!(
                out,
                grantor = viewer.role_name(item.grantor),
                grantee = if is_public { "PUBLIC".into() } else { viewer.role_name(item.grantee) },
                privilege_type = privilege.name(),
                is_grantable = yes_no(is_owner || item.grantable.contains(privilege)),
                with_hierarchy = yes_no(privilege == Privileges::SELECT),
            );
        }
    }
}
