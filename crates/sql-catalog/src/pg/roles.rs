//! Roles, memberships, and the privileges that objects begin with.

use quorate_sql_schema::{Class, Role, Securable, oids};
use quorate_sql_types::{Timestamp, Value};

use crate::{Objects, Sink, emit};

pub(crate) fn roles(objects: Objects<'_>, out: &mut Sink<'_>) {
    for role in objects.catalog.roles() {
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
            rolconfig = objects.settings_of(role.oid, None),
        );
    }
}

pub(crate) fn users(objects: Objects<'_>, out: &mut Sink<'_>) {
    for role in objects.catalog.roles().filter(|role| role.can_login) {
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
            useconfig = objects.settings_of(role.oid, None),
        );
    }
}

fn password<'a>(role: &'a Role, out: &Sink<'_>) -> Option<&'a str> {
    if out.scan.table.reader == oids::PUBLIC { Some("********") } else { role.verifier.as_deref() }
}

pub(crate) fn groups(objects: Objects<'_>, out: &mut Sink<'_>) {
    for group in objects.catalog.roles().filter(|role| !role.can_login) {
        let members = objects
            .catalog
            .roles()
            .filter(|role| role.memberships.iter().any(|membership| membership.group == group.oid));
        emit!(
            out,
            groname = &group.name,
            grosysid = group.oid,
            grolist = Value::array(members.map(|member| Value::Oid(member.oid)).collect())
        );
    }
}

pub(crate) fn memberships(objects: Objects<'_>, out: &mut Sink<'_>) {
    for role in objects.catalog.roles() {
        for membership in &role.memberships {
            emit!(
                out,
                oid = membership.oid,
                roleid = membership.group,
                member = role.oid,
                grantor = membership.grantor,
                admin_option = membership.is_admin,
                inherit_option = membership.inherits,
                set_option = membership.can_set
            );
        }
    }
}

pub(crate) fn default_privileges(objects: Objects<'_>, out: &mut Sink<'_>) {
    for schema in objects.schemas().map(|schema| Some(schema.oid)).chain([None]) {
        for default in &objects.catalog.properties(schema.unwrap_or(objects.database)).default_acls
        {
            let letter = match default.kind {
                Securable::Sequence => b'S',
                Securable::Function => b'f',
                Securable::Type => b'T',
                Securable::Schema => b'n',
                Securable::LargeObject => b'L',
                _ => b'r',
            };
            emit!(
                out,
                oid = default.oid,
                defaclrole = default.creator,
                defaclnamespace = schema.unwrap_or(0),
                defaclobjtype = letter,
                defaclacl = objects.acl_value(&default.acl)
            );
        }
    }
}

/// pg_dump writes a GRANT for each built-in object that differs from its row here.
pub(crate) fn initial_privileges(objects: Objects<'_>, out: &mut Sink<'_>) {
    let tables = objects
        .catalog
        .relations_in(oids::PG_CATALOG)
        .map(|relation| (Class::Relation, relation.oid()));
    for (class, object) in tables.chain([(Class::Schema, oids::PG_CATALOG)]) {
        emit!(
            out,
            objoid = object,
            classoid = class,
            privtype = b'i',
            initprivs = objects.stored_acl(object)
        );
    }
}
