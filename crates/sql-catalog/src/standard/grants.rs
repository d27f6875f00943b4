//! The user's roles, and the grants to and from them.

use quorate_sql_schema::{Acl, Privileges, Relation, Securable, oids};
use quorate_sql_types::Result;

use super::yes_no;
use crate::{Sink, Viewer, emit};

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
        list(viewer, relation, None, &viewer.catalog.acl(relation.oid()), out);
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
        list(viewer, relation, Some(&column.name), &acl, out);
    }
    Ok(())
}

fn list(
    viewer: Viewer<'_>,
    relation: &Relation,
    column: Option<&str>,
    acl: &Acl,
    out: &mut Sink<'_>,
) {
    let (rights, lists_public) = (viewer.rights(), !out.scan.table.name.starts_with("role_"));
    let standard =
        column.map_or(Securable::Table, |_| Securable::Column).all() - Privileges::MAINTAIN;
    for item in &acl.0 {
        let is_public = item.grantee == oids::PUBLIC;
        if !(rights.acts_as(item.grantor)
            || rights.acts_as(item.grantee)
            || is_public && lists_public)
        {
            continue;
        }
        let is_owner =
            viewer.catalog.rights(item.grantee, viewer.path.database).acts_as(relation.owner());
        for privilege in (item.privileges & standard).each() {
            viewer.name_table(relation, out);
            emit!(
                out,
                grantor = viewer.role_name(item.grantor),
                grantee = if is_public { "PUBLIC".into() } else { viewer.role_name(item.grantee) },
                column_name = column,
                privilege_type = privilege.name(),
                is_grantable = yes_no(is_owner || item.grantable.contains(privilege)),
                with_hierarchy = yes_no(privilege == Privileges::SELECT),
            );
        }
    }
}
