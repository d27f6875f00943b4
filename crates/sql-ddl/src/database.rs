//! Databases and schemas.

use std::sync::Arc;
use std::time::Duration;

use quorate_sql_constraints::Enforcer;
use quorate_sql_functions::SessionFunction;
use quorate_sql_parser::access::{Access, Class, Subject};
use quorate_sql_parser::ddl::{
    CreateSchema, Ddl, DropObjects, ObjectKind, Parameter, Renaming, RoleName,
};
use quorate_sql_schema::{Database, Object, Privileges, Properties, Schema, TableLock, Wait, oids};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value, text};

use crate::access::role::new_owner;
use crate::errors::vanished;
use crate::header::set_owner;
use crate::locale::database_locale;
use crate::parts::{Locks, Lookup, Statement, Writer};
use crate::schema_elements::fill_schema;
use crate::template::{copy_database, open_template};

/// DROP DATABASE tries this often, since sessions that have just closed may still be leaving.
const DROP_ATTEMPTS: usize = 50;
const DROP_PAUSE: Duration = Duration::from_millis(100);
/// Both stand for an empty database.
const TEMPLATES: [&str; 2] = ["template0", "template1"];
/// Who may use a database. ALTER DATABASE can change these.
const ACCESS_OPTIONS: [&str; 3] = ["allow_connections", "connection_limit", "is_template"];

/// A session in `template1` can change only what all databases share.
pub(crate) fn check_template_stays_empty(lookup: Lookup<'_>, ddl: &Ddl) -> Result<()> {
    if lookup.database() != oids::TEMPLATE || concerns_cluster(ddl) {
        return Ok(());
    }
    Err(SqlError::unsupported(format_args!("{} in template1", ddl.command()))
        .with_hint("Create a database with IS_TEMPLATE, and name it as the TEMPLATE."))
}

pub(crate) async fn create_database(
    statement: &mut Statement<'_>,
    name: &str,
    options: &[Parameter],
) -> Result<()> {
    options.iter().try_for_each(check_option)?;
    check_database_creator(statement.lookup(), "create")?;
    let owner = options.iter().find(|option| option.name == "owner");
    let owner = owner.map_or(RoleName::Current, |option| RoleName::Named(option.value.clone()));
    let owner = new_owner(statement.locks(), &owner).await?.oid;
    let template = match options.iter().find(|option| option.name == "template") {
        Some(option) if !TEMPLATES.contains(&&*option.value) => {
            Some(open_template(statement.locks(), &option.value).await?)
        }
        _ => None,
    };
    let locale =
        database_locale(&statement.writer, &mut statement.notices, options, template.as_deref())?;
    reserve_database(statement.locks(), name).await?;
    let oid = statement.writer.new_oid().await?;
    let mut database = Database { oid, name: name.into(), owner, locale, ..Database::default() };
    set_access_options(&mut database, options)?;
    if let Some(template) = template {
        return Box::pin(copy_database(statement, template.oid, database)).await;
    }
    statement.writer.put(Object::Database(database.into()));
    let public = put_new_schema(&mut statement.writer, oid, "public", oids::DATABASE_OWNER).await?;
    statement.writer.put(Object::Properties(Properties::of_public_schema(public).into()));
    Ok(())
}

pub(crate) async fn alter_database(
    writer: &mut Writer<'_>,
    name: &str,
    options: &[Parameter],
) -> Result<()> {
    for option @ Parameter { name, .. } in options {
        if name != "tablespace" && !ACCESS_OPTIONS.contains(&&**name) {
            return Err(error!(SYNTAX_ERROR, "option \"{name}\" not recognized"));
        }
        check_option(option)?;
    }
    let before = claim_database(&mut writer.locks, name).await?;
    let mut database = Database::clone(&before);
    set_access_options(&mut database, options)?;
    if database.oid == writer.database()
        && database.refuses_connections
        && !before.refuses_connections
    {
        return Err(error!(
            INVALID_PARAMETER_VALUE,
            "cannot close the session's own database to connections"
        ));
    }
    writer.put(Object::Database(database.into()));
    Ok(())
}

fn set_access_options(database: &mut Database, options: &[Parameter]) -> Result<()> {
    for Parameter { name, value } in options {
        let requires = |kind| error!(SYNTAX_ERROR, "{name} requires {kind} value");
        let flag = || text::parse_bool(value).ok_or_else(|| requires("a Boolean"));
        match &**name {
            "is_template" => database.is_template = flag()?,
            "allow_connections" => database.refuses_connections = !flag()?,
            "connection_limit" => {
                let limit = value.parse::<i32>().map_err(|_| requires("an integer"))?;
                if limit < -1 {
                    return Err(error!(
                        INVALID_PARAMETER_VALUE,
                        "invalid connection limit: {limit}"
                    ));
                }
                database.connection_limit = limit.try_into().ok();
            }
            _ => {}
        }
    }
    Ok(())
}

fn check_database_creator(lookup: Lookup<'_>, verb: &str) -> Result<()> {
    match lookup.catalog().role(lookup.user()) {
        Some(user) if user.is_superuser || user.can_create_databases => Ok(()),
        _ => Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to {verb} database")),
    }
}

async fn reserve_database(locks: &mut Locks<'_>, name: &str) -> Result<()> {
    locks.claim(&[Claim::DatabaseName(name)]).await?;
    if locks.catalog().database_named(name).is_some() || TEMPLATES.contains(&name) {
        return Err(error!(DUPLICATE_DATABASE, "database \"{name}\" already exists"));
    }
    Ok(())
}

pub(crate) async fn rename_database(
    statement: &mut Statement<'_>,
    Renaming { old, new }: &Renaming,
) -> Result<()> {
    let database = claim_database(statement.locks(), old).await?;
    check_database_creator(statement.lookup(), "rename")?;
    reserve_database(statement.locks(), new).await?;
    if database.oid == statement.database() {
        return Err(error!(FEATURE_NOT_SUPPORTED, "current database cannot be renamed"));
    }
    exclude_sessions(statement, database.oid, old).await?;
    statement
        .writer
        .put(Object::Database(Database { name: new.clone(), ..Database::clone(&database) }.into()));
    Ok(())
}

pub(crate) async fn drop_database(
    statement: &mut Statement<'_>,
    name: &str,
    drop: &DropObjects,
) -> Result<()> {
    let Database { oid, is_template, .. } = *claim_database(statement.locks(), name).await?;
    if is_template {
        return Err(error!(WRONG_OBJECT_TYPE, "cannot drop a template database"));
    }
    if oid == statement.database() {
        return Err(error!(OBJECT_IN_USE, "cannot drop the currently open database"));
    }
    if drop.is_forced {
        let Enforcer { transaction, host } = statement.enforcer();
        host.session_function(SessionFunction::TerminateSessions, &[Value::Oid(oid)], transaction)
            .await?;
    }
    exclude_sessions(statement, oid, name).await?;
    // A session can end while its last commit is in doubt. These claims wait for that.
    statement.locks().claim(&[Claim::Existence(oid)]).await?;
    let own = statement.catalog().schemas(oid).filter(|schema| schema.database.is_some());
    let schemas = Vec::from_iter(own.map(|schema| schema.oid));
    statement.locks().claim(&Vec::from_iter(schemas.iter().copied().map(Claim::Existence))).await?;
    let contents = statement.catalog().headers().map(|header| header.oid);
    let is_inside = |object: &Oid| statement.catalog().database_with(*object) == Some(oid);
    for object in Vec::from_iter(contents.filter(is_inside)) {
        if statement.catalog().relation(object).is_some() {
            statement.locks().lock_access_exclusive(object).await?;
        }
        statement.writer.remove(object);
    }
    Ok(())
}

async fn exclude_sessions(statement: &mut Statement<'_>, database: Oid, name: &str) -> Result<()> {
    let before = statement.transaction().savepoint()?;
    for _ in 0..DROP_ATTEMPTS {
        match statement
            .locks()
            .lock_object(database, TableLock::AccessExclusive, Wait::NoWait)
            .await
        {
            Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {}
            result => return result,
        }
        statement.transaction().rollback_to(&before);
        statement.host.sleep(DROP_PAUSE).await?;
    }
    Err(error!(OBJECT_IN_USE, "database \"{name}\" is being accessed by other users"))
}

pub(crate) async fn give_database(
    writer: &mut Writer<'_>,
    name: &str,
    owner: &RoleName,
) -> Result<()> {
    let database = claim_database(&mut writer.locks, name).await?;
    let owner = new_owner(&mut writer.locks, owner).await?.oid;
    set_owner(writer, database.oid, owner)
}

async fn claim_database(locks: &mut Locks<'_>, name: &str) -> Result<Arc<Database>> {
    locks.claim(&[Claim::DatabaseName(name)]).await?;
    let Some(database) = locks.catalog().database_named(name) else {
        return Err(error!(INVALID_CATALOG_NAME, "database \"{name}\" does not exist"));
    };
    locks.lookup().check_owner(database.owner, "database", name)?;
    Ok(database.clone())
}

pub(crate) async fn create_schema(
    statement: &mut Statement<'_>,
    create: &CreateSchema,
) -> Result<()> {
    let owner = new_owner(statement.locks(), &create.owner).await?;
    let name = create.name.as_ref().unwrap_or(&owner.name);
    match reserve_schema(statement.locks(), name).await {
        Ok(()) => {
            let database = statement.database();
            put_new_schema(&mut statement.writer, database, name, owner.oid).await?;
            fill_schema(statement, name, owner.oid, &create.elements).await
        }
        Err(error) if create.if_not_exists => statement.notices.skip(error),
        Err(error) => Err(error),
    }
}

pub(crate) async fn rename_schema(
    writer: &mut Writer<'_>,
    Renaming { old, new }: &Renaming,
) -> Result<()> {
    let schema = open_schema(&mut writer.locks, old).await?;
    if schema.is_temporary() {
        return Err(SqlError::unsupported("renaming a temporary schema"));
    }
    reserve_schema(&mut writer.locks, new).await?;
    writer.put(Object::Schema(Schema { name: new.clone(), ..schema }.into()));
    Ok(())
}

async fn reserve_schema(locks: &mut Locks<'_>, name: &str) -> Result<()> {
    locks.depend_on(&[locks.database()]).await?;
    locks.lookup().rights().require(locks.database(), Privileges::CREATE)?;
    if name.starts_with("pg_") {
        return Err(error!(RESERVED_NAME, "unacceptable schema name \"{name}\"")
            .with_detail("Only the system's schemas can begin with \"pg_\"."));
    }
    if locks.lookup().find_schema(name).is_err() {
        locks.claim(&[Claim::NameIn(locks.database(), name)]).await?;
    }
    if locks.lookup().find_schema(name).is_ok() {
        return Err(error!(DUPLICATE_SCHEMA, "schema \"{name}\" already exists"));
    }
    Ok(())
}

/// The session's temporary schema. The first call creates it.
pub(crate) async fn ensure_temporary_schema(writer: &mut Writer<'_>) -> Result<Oid> {
    writer.lookup().rights().require(writer.database(), Privileges::TEMPORARY)?;
    writer.locks.depend_on(&[writer.database()]).await?;
    match writer.lookup().path().temporary {
        Some(oid) => writer.locks.depend_on(&[oid]).await.map(|()| oid),
        None => {
            let name = writer.locks.temporary_schema();
            put_new_schema(writer, writer.database(), name, oids::FIRST_ROLE).await
        }
    }
}

async fn put_new_schema(
    writer: &mut Writer<'_>,
    database: Oid,
    name: &str,
    owner: Oid,
) -> Result<Oid> {
    let oid = writer.new_oid().await?;
    let schema = Schema::new(oid, Some(database), name, owner);
    writer.put(Object::Schema(schema.into()));
    Ok(oid)
}

pub(crate) async fn give_schema(
    writer: &mut Writer<'_>,
    name: &str,
    owner: &RoleName,
) -> Result<()> {
    let schema = open_schema(&mut writer.locks, name).await?;
    let owner = new_owner(&mut writer.locks, owner).await?.oid;
    set_owner(writer, schema.oid, owner)
}

/// Finds a schema of the user's, in order to change or drop it.
pub(crate) async fn open_schema(locks: &mut Locks<'_>, name: &str) -> Result<Schema> {
    let schema = locks.lookup().find_schema(name)?;
    locks.lookup().check_owner(schema.owner, "schema", name)?;
    if schema.database.is_none() {
        return Err(error!(
            DEPENDENT_OBJECTS_STILL_EXIST,
            "schema {name} is required by the database system"
        ));
    }
    let schema = claim_schema(locks, schema.oid).await?;
    locks.lookup().check_owner(schema.owner, "schema", name).map(|()| schema)
}

async fn claim_schema(locks: &mut Locks<'_>, oid: Oid) -> Result<Schema> {
    locks.claim(&[Claim::Definition(oid)]).await?;
    locks.catalog().schema(oid).map(|schema| Schema::clone(schema)).ok_or_else(|| vanished(oid))
}

fn concerns_cluster(ddl: &Ddl) -> bool {
    match ddl {
        Ddl::CreateDatabase(..)
        | Ddl::AlterDatabase(..)
        | Ddl::AlterOwner(ObjectKind::Database, ..)
        | Ddl::Rename(ObjectKind::Database, _)
        | Ddl::Drop(DropObjects { kind: ObjectKind::Database, .. })
        | Ddl::AlterSystem { .. }
        | Ddl::Checkpoint => true,
        Ddl::Access(access) => match &**access {
            Access::CreateRole(..)
            | Access::AlterRole(..)
            | Access::RenameRole(..)
            | Access::DropRoles { .. }
            | Access::SetDefault(_)
            | Access::Membership(_)
            | Access::Comment(Subject::Role(_) | Subject::Object(Class::Database, _), _) => true,
            Access::Grant(grant, _) => matches!(grant.class, Class::Database),
            _ => false,
        },
        _ => false,
    }
}

/// Accepts a locale, and the values that describe every database.
fn check_option(Parameter { name, value }: &Parameter) -> Result<()> {
    let is_any = |choices: &[&str]| choices.iter().any(|choice| choice.eq_ignore_ascii_case(value));
    let is_supported = match &**name {
        "owner" | "template" => true,
        "encoding" => is_any(&["utf8", "utf-8", "unicode", "6"]),
        // The version names the library that built the source's indexes. Ours are built here.
        "collation_version" => true,
        name if crate::locale::OPTIONS.contains(&name) => true,
        "strategy" => is_any(&["wal_log", "file_copy"]),
        "tablespace" => value == "pg_default",
        name if ACCESS_OPTIONS.contains(&name) => true,
        "icu_rules" | "location" | "oid" => false,
        _ => return Err(error!(SYNTAX_ERROR, "option \"{name}\" not recognized")),
    };
    let refusal = || {
        SqlError::unsupported(format_args!("a database with {name} \"{value}\""))
            .with_hint("Every database has the encoding UTF8.")
    };
    is_supported.then_some(()).ok_or_else(refusal)
}
