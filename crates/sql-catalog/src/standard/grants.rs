//! The user's roles, and the grants to and from them.

use quorate_sql_schema::{Acl, AclItem, Privileges, Relation, Routine, Securable, oids};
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
    let lists_all = out.scan.table.name == "applicable_roles";
    for role in viewer.catalog.roles().filter(|it| rights.acts_as(it.oid)) {
        for it in role.memberships.iter().filter(|own| lists_all || own.is_admin) {
            emit!(
                out,
                grantee = &role.name,
                role_name = viewer.role_name(it.group),
                is_grantable = yes_no(it.is_admin)
            );
        }
        if lists_all
            && viewer.catalog.database(viewer.path.database).is_some_and(|it| it.owner == role.oid)
        {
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

/// Of domains, sequences and collations.
pub(crate) fn usage_privileges(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let name = |kind: &str, schema: Oid, name: &str, out: &mut Sink<'_>| {
        fill!(out, object_catalog = viewer.database_name(), object_type = kind);
        fill!(out, object_schema = viewer.schema_name(schema), object_name = name);
    };
    let sequences = viewer.relations().filter(|relation| matches!(relation, Relation::Sequence(_)));
    let sequences = sequences.map(|sequence| ("SEQUENCE", sequence.oid()));
    for (kind, oid) in viewer.domains().map(|domain| ("DOMAIN", domain.oid)).chain(sequences) {
        let Some(header) = viewer.catalog.header(oid) else { continue };
        // USAGE is the only privilege of a type.
        list(viewer, header.owner, Securable::Type, &viewer.catalog.acl(oid), out, |out| {
            name(kind, header.parent.unwrap_or(0), header.name, out);
        });
    }
    for collation in viewer.collations(out, "object_name") {
        let acl = Acl(vec![AclItem::new(oids::PUBLIC, collation.owner, Privileges::USAGE)]);
        list(viewer, collation.owner, Securable::Type, &acl, out, |out| {
            name("COLLATION", collation.schema, &collation.name, out);
        });
    }
}

pub(crate) fn row_type_privileges(
    viewer: Viewer<'_>,
    relation: &Relation,
    out: &mut Sink<'_>,
) -> Result<()> {
    let acl = match relation {
        Relation::Index(..) | Relation::Sequence(_) => return Ok(()),
        Relation::Composite(composite) => viewer.catalog.acl(composite.oid),
        _ => Acl::initial(Securable::Type, relation.owner()),
    };
    list(viewer, relation.owner(), Securable::Type, &acl, out, |out| {
        fill!(
            out,
            udt_catalog = viewer.database_name(),
            udt_schema = viewer.schema_name(relation.schema()),
            udt_name = relation.name(),
            privilege_type = "TYPE USAGE"
        );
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
            fill!(out, privilege_type = privilege.name());
            name_object(out);
            emit!(
                out,
                grantor = viewer.role_name(item.grantor),
                grantee = if is_public { "PUBLIC".into() } else { viewer.role_name(item.grantee) },
                is_grantable = yes_no(is_owner || item.grantable.contains(privilege)),
                with_hierarchy = yes_no(privilege == Privileges::SELECT),
            );
        }
    }
}
