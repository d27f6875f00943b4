//! Roles, memberships, and the privileges that objects begin with.

use quorate_sql_schema::{Class, Role, Securable, oids};
use quorate_sql_types::{Timestamp, Value};

use crate::{Sink, Viewer, emit};

pub(crate) fn roles(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for role in viewer.catalog.roles() {
        let password = password(role, out);
        emit!(
            out,
            oid = role.oid,
            rolname = &role.name,
            rolsuper = role.is_superuser,
            rolinherit = role.inherits,
            rolcreaterole = role.can_create_roles,
            rolcreatedb = role.can_create_databases,
            rolcanlogin = role.can_login,
            rolreplication = role.can_replicate,
            rolbypassrls = role.bypasses_policies,
            rolconnlimit = role.connection_limit.map_or(-1, i64::from),
            rolpassword = password,
            rolvaliduntil = role.valid_until.map(Timestamp).map(Value::TimestampTz),
            rolconfig = viewer.settings_of(role.oid, None),
        );
    }
}

pub(crate) fn users(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for role in viewer.catalog.roles().filter(|it| it.can_login) {
        let password = password(role, out);
        emit!(
            out,
            usename = &role.name,
            usesysid = role.oid,
            usecreatedb = role.can_create_databases,
            usesuper = role.is_superuser,
            userepl = role.can_replicate,
            usebypassrls = role.bypasses_policies,
            passwd = password,
            valuntil = role.valid_until.map(Timestamp).map(Value::TimestampTz),
            useconfig = viewer.settings_of(role.oid, None),
        );
    }
}

fn password<'a>(role: &'a Role, out: &Sink<'_>) -> Option<&'a str> {
    if out.scan.table.reader == oids::PUBLIC { Some("********") } else { role.verifier.as_deref() }
}

pub(crate) fn groups(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for group in viewer.catalog.roles().filter(|it| !it.can_login) {
        let members = viewer
            .catalog
            .roles()
            .filter(|role| role.memberships.iter().any(|it| it.group == group.oid));
        emit!(
            out,
            groname = &group.name,
            grosysid = group.oid,
            grolist = Value::array(members.map(|it| Value::Oid(it.oid)).collect())
        );
    }
}

pub(crate) fn memberships(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for role in viewer.catalog.roles() {
        for it in &role.memberships {
            emit!(
                out,
                oid = it.oid,
                roleid = it.group,
                member = role.oid,
                grantor = it.grantor,
                admin_option = it.is_admin,
                inherit_option = it.inherits,
                set_option = it.can_set
            );
        }
    }
}

pub(crate) fn default_privileges(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for schema in viewer.schemas().map(|it| Some(it.oid)).chain([None]) {
        for it in &viewer.catalog.properties(schema.unwrap_or(viewer.path.database)).default_acls {
            let letter = match it.kind {
                Securable::Sequence => b'S',
                Securable::Function => b'f',
                Securable::Type => b'T',
                Securable::Schema => b'n',
                _ => b'r',
            };
            emit!(
                out,
                oid = it.oid,
                defaclrole = it.creator,
                defaclnamespace = schema.unwrap_or(0),
                defaclobjtype = letter,
                defaclacl = viewer.acl_value(&it.acl)
            );
        }
    }
}

/// pg_dump writes a GRANT for each built-in object that differs from its row here.
pub(crate) fn initial_privileges(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let tables =
        viewer.catalog.relations_in(oids::PG_CATALOG).map(|it| (Class::Relation, it.oid()));
    for (class, object) in tables.chain([(Class::Schema, oids::PG_CATALOG)]) {
        emit!(
            out,
            objoid = object,
            classoid = class,
            privtype = b'i',
            initprivs = viewer.stored_acl(object)
        );
    }
}
