//! CREATE and ALTER COLLATION, and the clause COLLATE in other definitions.

use std::collections::BTreeMap;

use quorate_sql_bind::resolve_collation;
use quorate_sql_exec::Host;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{CollationChange, CollationSource, CreateCollation, Parameter};
use quorate_sql_schema::{Catalog, Locale, NamedCollation, Object, Provider, oids};
use quorate_sql_store::Claim;
use quorate_sql_types::text::parse_bool;
use quorate_sql_types::{CollationId, Notice, Oid, Result, SqlError, SqlState, Type};

use crate::errors::vanished;
use crate::header::{give_object, move_object, rename_object};
use crate::locale::warn_of_unknown_language;
use crate::names::creation_schema;
use crate::parts::{Locks, Lookup, Notices, Writer};

const OPTIONS: [&str; 7] =
    ["deterministic", "lc_collate", "lc_ctype", "locale", "provider", "rules", "version"];

pub(crate) async fn create_collation(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    create: &CreateCollation,
) -> Result<()> {
    let name = &create.name.name;
    let schema = creation_schema(writer, name, create.name.persistence).await?;
    let locale = match &create.source {
        CollationSource::Options(options) => locale_of(options)?,
        CollationSource::Copy(original) => match find_collation(writer.lookup(), host, original)? {
            CollationId::DEFAULT => {
                let message = "collation \"default\" cannot be copied";
                return Err(error!(INVALID_OBJECT_DEFINITION, "{message}"));
            }
            id => writer.catalog().collation(id).ok_or_else(|| vanished(id.0))?.locale.clone(),
        },
    };
    warn_of_unknown_language(notices, &locale);
    match reserve_collation_name(&mut writer.locks, schema, &name.name).await {
        Err(error) if create.name.if_not_exists && error.code == SqlState::DUPLICATE_OBJECT => {
            notices.push(Notice::new(error.code, format!("{}, skipping", error.message)));
            return Ok(());
        }
        result => result?,
    }
    let oid = writer.new_oid().await?;
    let owner = writer.user();
    let new = NamedCollation { oid, schema, name: name.name.clone(), owner, locale };
    writer.put(Object::NamedCollation(new.into()));
    Ok(())
}

pub(crate) async fn reserve_collation_name(
    locks: &mut Locks<'_>,
    schema: Oid,
    name: &str,
) -> Result<()> {
    locks.claim(&[Claim::NameIn(schema, name)]).await?;
    match locks.catalog().collation_named(schema, name) {
        Some(_) => Err(error!(DUPLICATE_OBJECT, "collation \"{name}\" already exists")),
        None => Ok(()),
    }
}

pub(crate) async fn alter_collation(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    name: &QualifiedName,
    change: &CollationChange,
) -> Result<()> {
    if let CollationChange::RefreshVersion = change {
        // The rules of a collation never change.
        find_collation(writer.lookup(), host, name)?;
        notices.notify("version has not changed".into());
        return Ok(());
    }
    let oid = open_collation(&mut writer.locks, host, name).await?;
    match change {
        CollationChange::Rename(new) => rename_object(writer, host, oid, new).await,
        CollationChange::Owner(role) => give_object(writer, oid, role).await,
        CollationChange::Schema(new) => move_object(writer, host, oid, new).await,
        CollationChange::RefreshVersion => unreachable!("handled above"),
    }
}

pub(crate) fn find_collation(
    lookup: Lookup<'_>,
    host: &dyn Host,
    name: &QualifiedName,
) -> Result<CollationId> {
    lookup.bind(host, |scope| resolve_collation(name, Type::TEXT, scope))
}

/// Finds a collation of the user's.
pub(crate) fn find_owned_collation(
    lookup: Lookup<'_>,
    host: &dyn Host,
    name: &QualifiedName,
) -> Result<Oid> {
    let id = find_collation(lookup, host, name).map_err(|mut error| {
        error.position = None;
        error
    })?;
    let found = lookup.catalog().collation(id).ok_or_else(|| vanished(id.0))?;
    lookup.check_owner(found.owner, "collation", &found.name)?;
    if found.schema == oids::PG_CATALOG {
        let problem = "is built in";
        return Err(error!(DEPENDENT_OBJECTS_STILL_EXIST, "collation \"{name}\" {problem}"));
    }
    Ok(id.0)
}

/// The same, and claims its definition.
pub(crate) async fn open_collation(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    name: &QualifiedName,
) -> Result<Oid> {
    let mut claimed = None;
    loop {
        let oid = find_owned_collation(locks.lookup(), host, name)?;
        if claimed.replace(oid) == Some(oid) {
            return Ok(oid);
        }
        locks.claim(&[Claim::Definition(oid)]).await?;
    }
}

/// What a column of this type stores for the clause COLLATE. `None` is the type's own collation.
pub(crate) fn declared_collation(
    lookup: Lookup<'_>,
    host: &dyn Host,
    ty: Type,
    name: Option<&QualifiedName>,
) -> Result<Option<CollationId>> {
    let Some(name) = name else { return Ok(None) };
    let id = lookup.bind(host, |scope| resolve_collation(name, ty, scope))?;
    Ok(Some(id).filter(|id| *id != CollationId::of_type(ty)))
}

/// Keeps a collation until the transaction ends.
pub(crate) async fn use_collation(writer: &mut Writer<'_>, id: Option<CollationId>) -> Result<()> {
    match id {
        Some(id) if id.0 >= oids::FIRST_FREE => writer.locks.keep(&[id.0]).await,
        _ => Ok(()),
    }
}

/// An index holds the fields of a row as bytes, so it cannot find fields that are equal otherwise.
/// PostgreSQL accepts a field without an order, but fails the first write that has to compare it.
pub(crate) fn check_indexable_fields(lookup: Lookup<'_>, ty: Type) -> Result<()> {
    let catalog = lookup.catalog();
    let within = catalog.definitions_within(ty);
    let mut rows = within.into_iter().filter_map(|oid| catalog.relation(oid));
    rows.try_for_each(|row| {
        for field in row.columns() {
            let problem = if !field.ty.is_ordered() {
                "has no order"
            } else if !lookup.order_of(field.ty, field.collation)?.is_deterministic() {
                "does not compare by bytes"
            } else {
                continue;
            };
            return Err(SqlError::missing_feature(format!(
                "type {ty} cannot be the key of an index"
            ))
            .with_detail(format!("Its field \"{}\" {problem}.", field.name))
            .with_hint("Index the fields instead."));
        }
        Ok(())
    })
}

/// The name with which another definition would name it.
pub(crate) fn name_of_collation(catalog: &Catalog, id: CollationId) -> Result<QualifiedName> {
    let found = catalog.collation(id).ok_or_else(|| vanished(id.0))?;
    let schema = catalog.schema(found.schema).map(|schema| schema.name.clone());
    Ok(QualifiedName { database: None, schema, name: found.name.clone(), position: 0 })
}

fn locale_of(options: &[Parameter]) -> Result<Locale> {
    let redundant = || error!(SYNTAX_ERROR, "conflicting or redundant options");
    let mut given = BTreeMap::new();
    for Parameter { name, value } in options {
        if !OPTIONS.contains(&&**name) {
            return Err(error!(SYNTAX_ERROR, "collation attribute \"{name}\" not recognized"));
        }
        if given.insert(&**name, &**value).is_some() {
            return Err(redundant());
        }
    }
    let get = |name| given.get(name).copied();
    if get("locale").is_some() && get("lc_collate").or(get("lc_ctype")).is_some() {
        return Err(redundant());
    }
    let required = |name| {
        let missing =
            || error!(INVALID_OBJECT_DEFINITION, "parameter \"{name}\" must be specified");
        get(name).or(get("locale")).ok_or_else(missing)
    };
    let word = get("provider").unwrap_or("libc");
    let unknown = || error!(INVALID_OBJECT_DEFINITION, "unrecognized collation provider: {word}");
    let provider = Provider::parse(word).ok_or_else(unknown)?;
    if get("rules").is_some() {
        return Err(SqlError::unsupported("a collation with RULES"));
    }
    // VERSION names the library that built the source's indexes. Ours are built here.
    let mut locale = match provider {
        Provider::Libc => Locale::libc(required("lc_collate")?, required("lc_ctype")?)?,
        Provider::Builtin => Locale::builtin(required("locale")?)?,
        Provider::Icu => Locale::icu(required("locale")?)?,
    };
    match (get("deterministic").map_or(Some(true), parse_bool), provider) {
        (None, _) => return Err(error!(SYNTAX_ERROR, "deterministic requires a Boolean value")),
        (Some(true), _) => {}
        (Some(false), Provider::Icu) => locale.rules = locale.rules.nondeterministic(),
        (Some(false), _) => {
            let message = "this provider has only deterministic collations";
            return Err(error!(FEATURE_NOT_SUPPORTED, "{message}"));
        }
    }
    Ok(locale)
}
