//! Users' types: what enums, domains and composite types have in common.

pub(crate) mod composite;
pub(crate) mod domain;
pub(crate) mod enums;
pub(crate) mod range;
pub(crate) mod stored_values;

use std::collections::BTreeSet;

use self::composite::change_attributes;
use self::enums::change_labels;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{ObjectKind, Persistence, TypeChange};
use quorate_sql_schema::{Address, Catalog, Privileges, Relation, Securable};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result, SqlError, Type};

use crate::drop::check_droppable;
use crate::errors::vanished;
use crate::extension::keep_extension;
use crate::header::alter_header;
use crate::names::creation_schema;
use crate::parts::{Locks, Lookup, Statement, Writer};
use crate::rename::rename_column;

/// The longest chain of domains and row types within each other. Code on values recurses over it.
const NESTING_MAX: usize = 30;

/// Reserves the name of a new type, and returns its schema.
async fn reserve_new_type(writer: &mut Writer<'_>, name: &QualifiedName) -> Result<Oid> {
    let schema = creation_schema(writer, name, Persistence::Permanent).await?;
    reserve_type_name(&mut writer.locks, schema, &name.name).await.map(|()| schema)
}

/// Tables and views are types too.
pub(crate) async fn reserve_type_name(
    locks: &mut Locks<'_>,
    schema: Oid,
    name: &str,
) -> Result<()> {
    locks.claim(&[Claim::NameIn(schema, name)]).await?;
    let of_extension = || locks.catalog().extension_type_named(locks.database(), schema, name);
    locks
        .catalog()
        .type_named(schema, name)
        .or_else(of_extension)
        .map_or(Ok(()), |_| Err(duplicate_type(name)))
}

/// An even OID, whose successor is ours too. OIDs come in batches, so this takes few draws.
pub(crate) async fn new_type_oid(writer: &mut Writer<'_>) -> Result<Oid> {
    loop {
        let oid = writer.new_oid().await?;
        if oid % 2 == 0 && writer.new_oid().await? == oid + 1 {
            return Ok(oid);
        }
    }
}

/// `kind` is TYPE, or DOMAIN, which accepts no other type.
pub(crate) fn find_type(
    lookup: Lookup<'_>,
    kind: ObjectKind,
    name: &QualifiedName,
) -> Result<Type> {
    lookup.stated_schema(name)?;
    let ty = lookup.catalog().resolve_type(&lookup.path(), name.schema.as_deref(), &name.name)?;
    if kind == ObjectKind::Domain && !ty.is_domain() {
        return Err(error!(WRONG_OBJECT_TYPE, "{ty} is not a domain"));
    }
    Ok(ty)
}

/// The enum, domain or composite type that a handle stands for.
pub(crate) fn definition_of_type(lookup: Lookup<'_>, ty: Type) -> Result<Oid> {
    let own = ty.definition().filter(|oid| {
        !ty.is_array() && lookup.header(*oid).is_ok_and(|own| own.kind == Some(Securable::Type))
    });
    own.ok_or_else(|| {
        error!(WRONG_OBJECT_TYPE, "{ty} is not an enum, a domain, a range type or a composite type")
    })
}

/// Finds a type of the user's, and excludes other changes of it. Returns its definition.
async fn open_type(locks: &mut Locks<'_>, kind: ObjectKind, name: &QualifiedName) -> Result<Oid> {
    let mut claimed = None;
    loop {
        let oid = definition_of_type(locks.lookup(), find_type(locks.lookup(), kind, name)?)?;
        locks
            .lookup()
            .header(oid)
            .and_then(|own| locks.lookup().check_owner(own.owner, own.noun, own.name))?;
        if claimed.replace(oid) == Some(oid) {
            return Ok(oid);
        }
        match locks.catalog().relation(oid) {
            Some(_) => drop(locks.lock_access_exclusive(oid).await?),
            None => locks.claim(&[Claim::Definition(oid)]).await?,
        }
    }
}

pub(crate) async fn type_to_drop(
    locks: &mut Locks<'_>,
    kind: ObjectKind,
    name: &QualifiedName,
) -> Result<Address> {
    let ty = find_type(locks.lookup(), kind, name)?;
    match Address::of_type(ty) {
        _ if definition_of_type(locks.lookup(), ty).is_ok() => {}
        Some(part) if locks.catalog().database_with(part.object).is_some() => {
            check_droppable(locks.lookup(), part)?;
        }
        _ => {
            let reason = ty
                .extension()
                .map_or("it is built in".into(), |name| format!("extension {name} requires it"));
            return Err(error!(
                DEPENDENT_OBJECTS_STILL_EXIST,
                "cannot drop type {ty} because {reason}"
            ));
        }
    }
    open_type(locks, kind, name).await.map(Address::of)
}

pub(crate) async fn alter_type(
    statement: &mut Statement<'_>,
    name: &QualifiedName,
    change: &TypeChange,
) -> Result<()> {
    let oid = open_type(statement.locks(), ObjectKind::Type, name).await?;
    match (change, statement.catalog().relation(oid).cloned()) {
        (TypeChange::Header(change), _) => {
            alter_header(&mut statement.writer, statement.host, oid, change).await
        }
        (TypeChange::AddLabel { .. } | TypeChange::RenameLabel(..), _) => {
            change_labels(&mut statement.writer, &mut statement.notices, oid, change).await
        }
        (TypeChange::RenameAttribute(names), Some(relation @ Relation::Composite(_))) => {
            rename_column(&mut statement.writer, relation, names)
        }
        (TypeChange::Attributes(changes), Some(_)) => {
            change_attributes(statement, oid, changes).await
        }
        _ => Err(error!(UNDEFINED_TABLE, "relation \"{name}\" does not exist")),
    }
}

/// Checks USAGE on a type, and keeps its extension. Returns its definition, if it has one.
async fn admit_type(writer: &mut Writer<'_>, ty: Type) -> Result<Option<Oid>> {
    writer.require_level(ty.since_level(), &format!("type {ty}")).await?;
    if let Some(extension) = ty.extension() {
        keep_extension(&mut writer.locks, extension).await?;
    }
    let Some(definition) = ty.definition() else { return Ok(None) };
    if writer.lookup().header(definition)?.kind == Some(Securable::Type) {
        writer.lookup().rights().require(definition, Privileges::USAGE)?;
    }
    Ok(Some(definition))
}

/// Prepares a type for the signature of a routine or a cast.
pub(crate) async fn use_routine_type(writer: &mut Writer<'_>, ty: Type) -> Result<()> {
    let Some(definition) = admit_type(writer, ty).await? else { return Ok(()) };
    keep_type(&mut writer.locks, ty).await?;
    writer.lookup().header(definition).map(drop)
}

/// Prepares a type to become a part of `container`: a relation's column, or a domain's base.
pub(crate) async fn use_type(writer: &mut Writer<'_>, ty: Type, container: Oid) -> Result<()> {
    let Some(definition) = admit_type(writer, ty).await? else { return Ok(()) };
    if keep_type(&mut writer.locks, ty).await?.contains(&container) {
        let own = Type::of_row(container);
        return Err(error!(INVALID_TABLE_DEFINITION, "composite type {own} would contain itself"));
    }
    writer.catalog().header(definition).ok_or_else(|| vanished(definition))?;
    check_nesting(writer.catalog(), definition, container)
}

/// Keeps every definition inside a type until the transaction ends, and returns them. So a
/// transaction that adds a constraint or an attribute to one either waits for us, or sees the new use.
pub(crate) async fn keep_type(locks: &mut Locks<'_>, ty: Type) -> Result<BTreeSet<Oid>> {
    let mut kept = BTreeSet::new();
    loop {
        let inner = locks.catalog().definitions_within(ty);
        if inner.is_subset(&kept) {
            return Ok(inner);
        }
        let is_stored = |oid: &Oid| locks.catalog().database_with(*oid).is_some();
        locks.keep(&Vec::from_iter(inner.iter().copied().filter(is_stored))).await?;
        kept.extend(inner);
    }
}

fn check_nesting(catalog: &Catalog, part: Oid, container: Oid) -> Result<()> {
    let longest_chain = |start: Oid, next: &dyn Fn(Oid) -> Vec<Oid>| {
        let step = |level: &BTreeSet<Oid>| Some(level.iter().flat_map(|oid| next(*oid)).collect());
        let levels = std::iter::successors(Some(BTreeSet::from([start])), step);
        levels.take(NESTING_MAX + 1).take_while(|level| !level.is_empty()).count()
    };
    let below =
        longest_chain(part, &|oid| catalog.type_parts(oid).filter_map(Type::definition).collect());
    let above = longest_chain(container, &|oid| catalog.type_containers(oid).collect());
    if below + above > NESTING_MAX {
        return Err(error!(
            PROGRAM_LIMIT_EXCEEDED,
            "types can nest at most {NESTING_MAX} levels deep"
        ));
    }
    Ok(())
}

pub(crate) fn duplicate_type(name: &str) -> SqlError {
    error!(DUPLICATE_OBJECT, "type \"{name}\" already exists")
}
