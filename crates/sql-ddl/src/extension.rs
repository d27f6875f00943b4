//! Extensions. Their functions are built in, so a database only records their names and schemas.

use std::collections::BTreeSet;

use quorate_sql_bind::RoutineSignature;
use quorate_sql_functions::{Entry, entry_with_oid, functions};
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{CreateExtension, ExtensionChange, Persistence};
use quorate_sql_schema::{Extension, Object, Privileges};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Oid, Result, SqlError, Type};

use crate::names::creation_schema;
use crate::parts::{Locks, Lookup, Notices, Writer};
use crate::routine::duplicate_function;
use crate::types::reserve_type_name;

pub(crate) async fn create_extension(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    create: &CreateExtension,
) -> Result<()> {
    let name = &create.name.name;
    let Some(available) = quorate_sql_functions::Extension::named(name) else {
        // A server of PostgreSQL can lack it too, so scripts expect to catch this.
        return Err(SqlError::unsupported_by_postgres(format_args!("extension \"{name}\"")));
    };
    let is_present = |lookup: Lookup<'_>| {
        *name == Extension::always_present().name || lookup.find_extension(name).is_ok()
    };
    if !is_present(writer.lookup()) {
        writer.lookup().rights().require(writer.database(), Privileges::CREATE)?;
        claim_extensions(&mut writer.locks).await?;
    }
    if is_present(writer.lookup()) {
        let taken = error!(DUPLICATE_OBJECT, "extension \"{name}\" already exists");
        if !create.if_not_exists {
            return Err(taken);
        }
        notices.push(Notice::new(taken.code, format!("{}, skipping", taken.message)));
        return Ok(());
    }
    if let Some(other) = create.version.as_ref().filter(|wanted| *wanted != available.version) {
        return Err(SqlError::unsupported(format_args!("version {other} of extension \"{name}\"")));
    }
    let schema = reserve_extension_names(writer, &create.name).await?;
    let oid = writer.new_oid().await?;
    let mut database = writer.lookup().current_database()?;
    database.extensions.push(Extension {
        oid,
        name: name.clone(),
        schema,
        since_level: Some(available.since_level),
    });
    writer.put(Object::Database(database.into()));
    Ok(())
}

pub(crate) async fn alter_extension(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    name: &str,
    change: &ExtensionChange,
) -> Result<()> {
    let is_fixed = name == Extension::always_present().name;
    if is_fixed {
        writer.lookup().check_owner(
            writer.lookup().current_database()?.owner,
            "extension",
            name,
        )?;
    } else {
        open_extension(&mut writer.locks, name).await?;
    }
    match change {
        ExtensionChange::Update(wanted) => {
            let version =
                quorate_sql_functions::Extension::named(name).map_or("", |own| own.version);
            if let Some(other) = wanted.as_ref().filter(|wanted| *wanted != version) {
                return Err(error!(
                    INVALID_PARAMETER_VALUE,
                    "cannot update extension \"{name}\" from version \"{version}\" to \"{other}\""
                )
                .with_detail("Only the installed version exists."));
            }
            notices.notify(format!(
                "version \"{version}\" of extension \"{name}\" is already installed"
            ));
            Ok(())
        }
        ExtensionChange::Schema(_) if is_fixed => {
            Err(error!(FEATURE_NOT_SUPPORTED, "extension \"{name}\" does not support SET SCHEMA"))
        }
        ExtensionChange::Schema(schema) => move_extension(writer, name, schema).await,
    }
}

async fn move_extension(writer: &mut Writer<'_>, name: &str, schema: &str) -> Result<()> {
    let target = writer.lookup().find_schema(schema)?;
    let mut database = writer.lookup().current_database()?;
    if target.is_temporary() {
        return Err(SqlError::unsupported("moving an extension into a temporary schema"));
    }
    writer.lookup().check_creator(writer.user(), target.oid)?;
    let moved = QualifiedName {
        database: None,
        schema: Some(schema.into()),
        name: name.into(),
        position: 0,
    };
    if let Some(extension) = database.extensions.iter_mut().find(|own| own.name == name)
        && extension.schema != target.oid
    {
        extension.schema = reserve_extension_names(writer, &moved).await?;
        writer.put(Object::Database(database.into()));
    }
    Ok(())
}

/// Reserves the names of an extension's types and functions, and returns their schema.
async fn reserve_extension_names(
    writer: &mut Writer<'_>,
    extension: &QualifiedName,
) -> Result<Oid> {
    let schema = match writer.lookup().stated_schema(extension)? {
        Some(built_in) if built_in.database.is_none() => built_in.oid,
        _ => creation_schema(writer, extension, Persistence::Permanent).await?,
    };
    for ty in Type::of_extension(&extension.name) {
        reserve_type_name(&mut writer.locks, schema, ty.name()).await?;
    }
    reserve_functions(&mut writer.locks, schema, &extension.name).await.map(|()| schema)
}

/// No routine of the schema may have the signature of one of the extension's functions.
async fn reserve_functions(locks: &mut Locks<'_>, schema: Oid, extension: &str) -> Result<()> {
    let is_member = |entry: &&Entry| entry.extension().is_some_and(|own| own.name == extension);
    let members = Vec::from_iter(functions().filter(is_member));
    let claims = Vec::from_iter(members.iter().map(|entry| Claim::NameIn(schema, entry.name)));
    locks.claim(&claims).await?;
    let taken = members.iter().find(|entry| {
        let mut present = locks.catalog().routines_named(schema, entry.name);
        present.any(|routine| RoutineSignature::of(routine).inputs == entry.parameters)
    });
    taken.map_or(Ok(()), |entry| Err(duplicate_function(entry.name)))
}

/// Keeps an extension until the transaction ends.
pub(crate) async fn keep_extension(locks: &mut Locks<'_>, name: &str) -> Result<()> {
    locks.depend_on_extensions(&[locks.lookup().find_extension(name)?]).await?;
    // It may have been dropped while we waited.
    locks.lookup().find_extension(name).map(drop)
}

/// Keeps the extensions that these functions belong to, and returns their names.
pub(crate) async fn keep_extensions_of(
    locks: &mut Locks<'_>,
    functions: &[Oid],
) -> Result<Vec<String>> {
    let names = BTreeSet::from_iter(
        functions.iter().filter_map(|oid| Some(entry_with_oid(*oid)?.extension()?.name)),
    );
    for name in &names {
        keep_extension(locks, name).await?;
    }
    Ok(names.into_iter().map(String::from).collect())
}

/// Finds an extension in order to drop it. It belongs to the owner of the database.
pub(crate) async fn open_extension(locks: &mut Locks<'_>, name: &str) -> Result<Oid> {
    if name == Extension::always_present().name {
        return Err(SqlError::unsupported(format_args!("dropping extension \"{name}\"")));
    }
    locks.lookup().find_extension(name)?;
    locks.lookup().check_owner(locks.lookup().current_database()?.owner, "extension", name)?;
    claim_extensions(locks).await?;
    locks.lookup().find_extension(name)
}

/// The list is a part of the database's descriptor.
pub(crate) async fn claim_extensions(locks: &mut Locks<'_>) -> Result<()> {
    let database = locks.lookup().current_database()?;
    locks.claim(&[Claim::DatabaseName(&database.name)]).await
}
