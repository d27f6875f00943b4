//! CREATE and ALTER TEXT SEARCH CONFIGURATION and DICTIONARY.

mod configuration;
mod dictionary;
pub(crate) mod indexes;

use std::sync::Arc;

use self::configuration::{change_mappings, first_mappings};
use self::dictionary::dictionary_settings;
use self::indexes::rebuild_search_indexes;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{
    ObjectKind, Persistence, SearchAction, SearchOption, SearchStatement,
};
use quorate_sql_schema::{Object, ObjectId, SearchConfiguration};
use quorate_sql_schema::{SearchDictionary, SearchKind, UNACCENT, oids};
use quorate_sql_search::built_in::{UNACCENT_DICTIONARY, UNACCENT_TEMPLATE};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::errors::vanished;
use crate::header::alter_header;
use crate::names::creation_schema;
use crate::parts::{Locks, Lookup, Statement, Writer};

fn kind_of(kind: ObjectKind) -> SearchKind {
    if kind == ObjectKind::SearchDictionary {
        SearchKind::Dictionary
    } else {
        SearchKind::Configuration
    }
}

fn value_of(SearchOption { name, value }: &SearchOption) -> Result<&QualifiedName> {
    value.as_ref().ok_or_else(|| error!(SYNTAX_ERROR, "{name} requires a parameter"))
}

pub(crate) async fn search_statement(
    statement: &mut Statement<'_>,
    written: &SearchStatement,
) -> Result<()> {
    let SearchStatement { kind, name, action } = written;
    if let SearchAction::Create(options) = action {
        return create_search_object(&mut statement.writer, kind_of(*kind), name, options).await;
    }
    let oid = open_search_object(statement.locks(), *kind, name).await?;
    let mut object = statement.catalog().object(ObjectId::Oid(oid)).ok_or_else(|| vanished(oid))?;
    match (action, &mut object) {
        (SearchAction::Header(change), _) => {
            return alter_header(&mut statement.writer, statement.host, oid, change).await;
        }
        (SearchAction::Options(options), Object::SearchDictionary(own)) => {
            dictionary::change_options(&mut Arc::make_mut(own).settings, options)?;
        }
        (SearchAction::Mapping(token_types, change), Object::SearchConfiguration(own)) => {
            change_mappings(
                &mut statement.writer.locks,
                &mut statement.notices,
                &mut Arc::make_mut(own).mappings,
                token_types,
                change,
            )
            .await?;
        }
        _ => unreachable!("the parser pairs each action with its kind"),
    }
    statement.writer.put(object);
    rebuild_search_indexes(statement, oid).await
}

async fn create_search_object(
    writer: &mut Writer<'_>,
    kind: SearchKind,
    name: &QualifiedName,
    options: &[SearchOption],
) -> Result<()> {
    let schema = creation_schema(writer, name, Persistence::Permanent).await?;
    // The end of a session could not refuse to drop it while indexed rows name it.
    if writer.catalog().is_temporary(schema) {
        return Err(SqlError::unsupported(format_args!("a temporary {}", kind.noun())));
    }
    // PostgreSQL leaves this check to a unique index of its catalog, and migrations catch that code.
    reserve_search_name(&mut writer.locks, kind, schema, &name.name).await.map_err(|error| {
        match error.code {
            SqlState::DUPLICATE_OBJECT => error!(UNIQUE_VIOLATION, "{}", error.message),
            _ => error,
        }
    })?;
    let oid = writer.new_oid().await?;
    let name = name.name.clone();
    let owner = writer.user();
    let object = match kind {
        SearchKind::Configuration => {
            let mappings = first_mappings(&mut writer.locks, options).await?;
            Object::SearchConfiguration(
                SearchConfiguration { oid, schema, name, owner, mappings }.into(),
            )
        }
        SearchKind::Dictionary => {
            let settings = dictionary_settings(writer.lookup(), options)?;
            keep_search_object(&mut writer.locks, settings.template).await?;
            Object::SearchDictionary(SearchDictionary { oid, schema, name, owner, settings }.into())
        }
    };
    writer.put(object);
    Ok(())
}

pub(crate) async fn reserve_search_name(
    locks: &mut Locks<'_>,
    kind: SearchKind,
    schema: Oid,
    name: &str,
) -> Result<()> {
    locks.claim(&[Claim::NameIn(schema, name)]).await?;
    if locks.catalog().search_object_named(locks.database(), kind, schema, name).is_none() {
        return Ok(());
    }
    let noun = kind.noun();
    let schema = locks.lookup().header(schema)?.name;
    Err(error!(DUPLICATE_OBJECT, "{noun} \"{name}\" already exists in schema \"{schema}\""))
}

fn find_search_object(lookup: Lookup<'_>, kind: SearchKind, name: &QualifiedName) -> Result<Oid> {
    lookup.stated_schema(name)?;
    lookup.catalog().resolve_search_object(&lookup.path(), kind, name.schema.as_deref(), &name.name)
}

/// Finds a configuration or a dictionary of the user's.
pub(crate) fn find_owned_search_object(
    lookup: Lookup<'_>,
    kind: ObjectKind,
    name: &QualifiedName,
) -> Result<Oid> {
    let noun = kind.noun();
    let oid = find_search_object(lookup, kind_of(kind), name)?;
    let found = lookup.catalog().search_object(lookup.database(), kind_of(kind), oid);
    lookup.check_owner(found.ok_or_else(|| vanished(oid))?.owner, noun, &name.name)?;
    if oid < oids::FIRST_FREE {
        return Err(SqlError::unsupported(format_args!("changing the built-in {noun} \"{name}\""))
            .with_hint("Create your own, and change that."));
    }
    Ok(oid)
}

/// The same, and claims its definition.
pub(crate) async fn open_search_object(
    locks: &mut Locks<'_>,
    kind: ObjectKind,
    name: &QualifiedName,
) -> Result<Oid> {
    let mut claimed = None;
    loop {
        let oid = find_owned_search_object(locks.lookup(), kind, name)?;
        if claimed.replace(oid) == Some(oid) {
            return Ok(oid);
        }
        locks.claim(&[Claim::Definition(oid)]).await?;
    }
}

/// Keeps a dictionary or a template until the transaction ends.
async fn keep_search_object(locks: &mut Locks<'_>, oid: Oid) -> Result<()> {
    match oid {
        UNACCENT_DICTIONARY | UNACCENT_TEMPLATE => {
            let extension = locks.lookup().find_extension(UNACCENT)?;
            locks.depend_on_extensions(&[extension]).await
        }
        oids::FIRST_FREE.. => locks.keep(&[oid]).await,
        _ => Ok(()),
    }
}
