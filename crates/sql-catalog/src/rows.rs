//! Chooses the source of a table's rows, and lists databases, schemas and roles.

use quorate_sql_schema::{Column, Role, VirtualTable, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type, Value};

use crate::{Viewer, constraints, fixed, relations};

/// Receives a row as named values.
pub(crate) type Sink<'a> = dyn FnMut(&[(&str, Value)]) + 'a;

const UTF8: i64 = 6;
const DEFAULT_TABLESPACE: Oid = 1663;

/// No statement can create the objects that these tables list.
const EMPTY: &[&str] = &[
    "pg_auth_members",
    "pg_db_role_setting",
    "pg_default_acl",
    "pg_description",
    "pg_enum",
    "pg_event_trigger",
    "pg_extension",
    "pg_foreign_data_wrapper",
    "pg_foreign_server",
    "pg_foreign_table",
    "pg_inherits",
    "pg_matviews",
    "pg_partitioned_table",
    "pg_policies",
    "pg_policy",
    "pg_prepared_xacts",
    "pg_publication",
    "pg_publication_namespace",
    "pg_publication_rel",
    "pg_range",
    "pg_seclabel",
    "pg_shdescription",
    "pg_statistic_ext",
    "pg_trigger",
];

/// A row from named values. Other columns are NULL, or zero if they are NOT NULL.
pub fn row(table: &VirtualTable, values: &[(&str, Value)]) -> Vec<Value> {
    let mut row: Vec<_> = table.columns.iter().map(blank).collect();
    for (name, value) in values {
        let place = table.columns.iter().position(|column| column.name == *name);
        row[place.unwrap_or_else(|| panic!("{} has no column {name}", table.name))] = value.clone();
    }
    row
}

fn blank(column: &Column) -> Value {
    match column.ty {
        _ if column.not_null.is_none() => Value::Null,
        Type::BOOL => false.into(),
        Type::CHAR => Value::Char(0),
        ty if ty.holds_oid() => Value::Oid(0),
        ty if ty.is_integer() => Value::Int(0),
        _ => Value::Null,
    }
}

impl Viewer<'_> {
    /// All rows of one of [`crate::virtual_tables`], except `pg_settings`.
    ///
    /// # Errors
    /// 0A000 if Quorate does not fill the table. 42501 if it holds secrets and the user is not a
    /// superuser, even within a superuser's view.
    pub fn rows(&self, table: &VirtualTable) -> Result<Vec<Vec<Value>>> {
        let name = table.name.as_str();
        if table.reader != 0 && !self.catalog.is_superuser(self.user) {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied for table {name}"),
            ));
        }
        let mut rows = Vec::new();
        let out: &mut Sink<'_> = &mut |values| rows.push(row(table, values));
        let password = |role: &Role| {
            Value::from(if table.reader != 0 { role.verifier.as_deref() } else { Some("********") })
        };
        match name {
            "pg_database" => self.database_rows(out),
            "pg_namespace" => self.catalog.schemas(self.path.database).for_each(|schema| {
                out(&[
                    ("oid", Value::Oid(schema.oid)),
                    ("nspname", Value::text(&schema.name)),
                    ("nspowner", Value::Oid(schema.owner)),
                ]);
            }),
            "pg_authid" | "pg_roles" => {
                self.catalog.roles().for_each(|role| role_row(role, password(role), out));
            }
            "pg_shadow" | "pg_user" => self
                .catalog
                .roles()
                .filter(|role| role.can_login)
                .for_each(|role| user_row(role, password(role), out)),
            "pg_class" => self.relations().for_each(|relation| self.class_row(relation, out)),
            "pg_attribute" => {
                self.relations().for_each(|relation| relations::attribute_rows(relation, out));
            }
            "pg_attrdef" => self.default_rows(out),
            "pg_sequence" => {
                self.relations().for_each(|relation| relations::sequence_row(relation, out));
            }
            "pg_tables" | "pg_views" | "pg_indexes" => {
                self.relations().for_each(|relation| self.summary_row(name, relation, out));
            }
            "pg_index" => self.tables().for_each(|table| constraints::index_rows(table, out)),
            "pg_constraint" => {
                self.tables().for_each(|table| constraints::constraint_rows(table, out));
            }
            _ if EMPTY.contains(&name) => {}
            _ => {
                let missing = || {
                    SqlError::unsupported(format_args!("{}.{name}", self.schema_name(table.schema)))
                };
                fixed::ROWS
                    .get(name)
                    .ok_or_else(missing)?
                    .iter()
                    .for_each(|row| out(&Vec::from_iter(row.clone())));
            }
        }
        Ok(rows)
    }

    fn database_rows(&self, out: &mut Sink<'_>) {
        for database in self.catalog.databases() {
            out(&[
                ("oid", Value::Oid(database.oid)),
                ("datname", Value::text(&database.name)),
                ("datdba", Value::Oid(database.owner)),
                ("encoding", UTF8.into()),
                ("datlocprovider", Value::Char(b'c')),
                ("datallowconn", true.into()),
                ("datconnlimit", Value::Int(-1)),
                ("dattablespace", Value::Oid(DEFAULT_TABLESPACE)),
                ("datcollate", "C".into()),
                ("datctype", "C".into()),
            ]);
        }
    }
}

/// As in PostgreSQL, the first role has every attribute.
fn has_all_attributes(role: &Role) -> Value {
    (role.oid == oids::FIRST_ROLE).into()
}

fn role_row(role: &Role, password: Value, out: &mut Sink<'_>) {
    out(&[
        ("oid", Value::Oid(role.oid)),
        ("rolname", Value::text(&role.name)),
        ("rolsuper", role.is_superuser.into()),
        ("rolinherit", true.into()),
        ("rolcreaterole", has_all_attributes(role)),
        ("rolcreatedb", role.can_create_databases.into()),
        ("rolcanlogin", role.can_login.into()),
        ("rolreplication", has_all_attributes(role)),
        ("rolbypassrls", has_all_attributes(role)),
        ("rolconnlimit", Value::Int(-1)),
        ("rolpassword", password),
    ]);
}

fn user_row(role: &Role, password: Value, out: &mut Sink<'_>) {
    out(&[
        ("usename", Value::text(&role.name)),
        ("usesysid", Value::Oid(role.oid)),
        ("usecreatedb", role.can_create_databases.into()),
        ("usesuper", role.is_superuser.into()),
        ("userepl", has_all_attributes(role)),
        ("usebypassrls", has_all_attributes(role)),
        ("passwd", password),
    ]);
}
