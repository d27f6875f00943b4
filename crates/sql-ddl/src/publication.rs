//! Publications. None of these statements waits for queries: each counts for the later changes of its
//! own transaction, and for all changes of the transactions that commit later.

use std::sync::Arc;

use quorate_sql_exec::Host;
use quorate_sql_parser::ddl::{
    CreatePublication, Parameter, PublicationChange, PublishedObjects, RoleName,
};
use quorate_sql_schema::{Object, Operation, Privileges, Publication, PublishedSchema, Schema};
use quorate_sql_store::Claim;
use quorate_sql_types::text::parse_bool;
use quorate_sql_types::{Oid, Result, split_identifiers};

use crate::access::role::new_owner;
use crate::parts::{Locks, Lookup, Writer};
use crate::table::replication::{
    add_published_tables, remove_published_table, remove_published_tables,
};

pub(crate) async fn create_publication(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    create: &CreatePublication,
) -> Result<()> {
    if create.has_all_tables {
        require_superuser(writer.lookup(), "create FOR ALL TABLES publication")?;
    }
    writer.locks.depend_on(&[writer.database(), writer.user()]).await?;
    reserve_publication(&mut writer.locks, &create.name).await?;
    let mut publication = Publication {
        oid: writer.new_oid().await?,
        database: writer.database(),
        name: create.name.clone(),
        owner: writer.user(),
        has_all_tables: create.has_all_tables,
        operations: Operation::ALL.into(),
        ..Publication::default()
    };
    set_parameters(&mut publication, &create.parameters)?;
    publish(writer, host, &mut publication, &create.objects).await?;
    put_publication(writer, publication)
}

pub(crate) async fn alter_publication(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    name: &str,
    change: &PublicationChange,
) -> Result<()> {
    let mut publication = open_publication(&mut writer.locks, name).await?;
    match change {
        PublicationChange::SetParameters(new) => set_parameters(&mut publication, new)?,
        PublicationChange::SetOwner(new) => {
            give_publication(&mut writer.locks, &mut publication, new).await?;
        }
        PublicationChange::Rename(new) => {
            reserve_publication(&mut writer.locks, new).await?;
            publication.name.clone_from(new);
        }
        _ if publication.has_all_tables => {
            return Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "publication \"{name}\" is defined as FOR ALL TABLES"
            ));
        }
        PublicationChange::Add(objects) => publish(writer, host, &mut publication, objects).await?,
        PublicationChange::Drop(objects) => withdraw(writer, &mut publication, objects).await?,
        PublicationChange::Set(objects) => {
            remove_published_tables(writer, publication.oid).await?;
            publication.schemas.clear();
            publish(writer, host, &mut publication, objects).await?;
        }
    }
    put_publication(writer, publication)
}

/// The filter and the columns of a partitioned table apply only to changes under its own name.
fn put_publication(writer: &mut Writer<'_>, publication: Publication) -> Result<()> {
    let catalog = writer.catalog();
    let narrowed = catalog
        .users_of(publication.oid)
        .filter_map(|user| catalog.table(user.oid()))
        .find(|table| {
            let entry = table.publication_entry(publication.oid).filter(|_| table.is_partitioned());
            entry.is_some_and(|entry| entry.filter.is_some() || !entry.columns.is_empty())
        });
    if let Some(table) = narrowed.filter(|_| !publication.is_via_root) {
        let problem = "needs publish_via_partition_root for a WHERE clause or a column list";
        return Err(error!(
            INVALID_PARAMETER_VALUE,
            "partitioned table \"{}\" {problem}", table.name
        ));
    }
    writer.put(Object::Publication(publication.into()));
    Ok(())
}

pub(crate) async fn drop_publication(writer: &mut Writer<'_>, name: &str) -> Result<()> {
    let oid = open_publication(&mut writer.locks, name).await?.oid;
    remove_publication(writer, oid).await
}

/// The transaction has claimed its definition.
pub(crate) async fn remove_publication(writer: &mut Writer<'_>, oid: Oid) -> Result<()> {
    remove_published_tables(writer, oid).await.map(|()| writer.remove(oid))
}

/// Finds a publication of the user's. Its claim also covers the list of its tables.
async fn open_publication(locks: &mut Locks<'_>, name: &str) -> Result<Publication> {
    let mut claimed = None;
    loop {
        let mut found =
            Publication::clone(locks.catalog().publication_named(locks.database(), name)?);
        locks.lookup().check_owner(found.owner, "publication", name)?;
        if claimed.replace(found.oid) == Some(found.oid) {
            found.schemas.retain(|published| locks.catalog().schema(published.schema).is_some());
            return Ok(found);
        }
        locks.claim(&[Claim::Definition(found.oid)]).await?;
    }
}

async fn reserve_publication(locks: &mut Locks<'_>, name: &str) -> Result<()> {
    locks.lookup().rights().require(locks.database(), Privileges::CREATE)?;
    locks.claim(&[Claim::NameIn(locks.database(), name)]).await?;
    match locks.catalog().publication_named(locks.database(), name) {
        Ok(_) => Err(error!(DUPLICATE_OBJECT, "publication \"{name}\" already exists")),
        Err(_) => Ok(()),
    }
}

async fn give_publication(
    locks: &mut Locks<'_>,
    publication: &mut Publication,
    owner: &RoleName,
) -> Result<()> {
    let owner = new_owner(locks, owner).await?;
    if !locks.lookup().is_superuser() && owner.oid != publication.owner {
        locks
            .catalog()
            .rights(owner.oid, publication.database)
            .require(publication.database, Privileges::CREATE)?;
        if !owner.is_superuser && (publication.has_all_tables || !publication.schemas.is_empty()) {
            require_superuser(locks.lookup(), "own a publication of all tables, or of schemas")?;
        }
    }
    publication.owner = owner.oid;
    Ok(())
}

async fn publish(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    publication: &mut Publication,
    objects: &PublishedObjects,
) -> Result<()> {
    for schema in published_schemas(writer.lookup(), objects)? {
        require_superuser(writer.lookup(), "add or set schemas")?;
        let name = &schema.name;
        if schema.database.is_none() || schema.is_temporary() {
            return Err(error!(
                INVALID_PARAMETER_VALUE,
                "cannot add schema \"{name}\" to publication"
            ));
        }
        if publication.has_schema(schema.oid) {
            return Err(error!(
                DUPLICATE_OBJECT,
                "schema \"{name}\" is already member of publication \"{}\"", publication.name
            ));
        }
        let oid = writer.new_oid().await?;
        publication.schemas.push(PublishedSchema { oid, schema: schema.oid });
    }
    Box::pin(add_published_tables(writer, host, publication, &objects.tables)).await?;
    let catalog = writer.catalog();
    let mut entries = catalog
        .users_of(publication.oid)
        .filter_map(|user| catalog.table(user.oid())?.publication_entry(publication.oid));
    if !publication.schemas.is_empty() && entries.any(|entry| !entry.columns.is_empty()) {
        return Err(error!(
            INVALID_PARAMETER_VALUE,
            "publication \"{}\" cannot have both schemas and column lists", publication.name
        ));
    }
    Ok(())
}

async fn withdraw(
    writer: &mut Writer<'_>,
    publication: &mut Publication,
    objects: &PublishedObjects,
) -> Result<()> {
    for schema in published_schemas(writer.lookup(), objects)? {
        if !publication.has_schema(schema.oid) {
            return Err(error!(
                UNDEFINED_OBJECT,
                "tables from schema \"{}\" are not part of the publication", schema.name
            ));
        }
        publication.schemas.retain(|other| other.schema != schema.oid);
    }
    for table in &objects.tables {
        if table.filter.is_some() || !table.columns.is_empty() {
            return Err(error!(
                SYNTAX_ERROR,
                "name a table without columns and without WHERE to remove it from a publication"
            ));
        }
        let oid = writer.lookup().find(&table.name)?.oid();
        let found = writer.catalog().table(oid);
        if found.and_then(|found| found.publication_entry(publication.oid)).is_none() {
            return Err(error!(
                UNDEFINED_OBJECT,
                "relation \"{}\" is not part of the publication", table.name.name
            ));
        }
        remove_published_table(writer, publication.oid, oid).await?;
    }
    Ok(())
}

fn published_schemas(lookup: Lookup<'_>, objects: &PublishedObjects) -> Result<Vec<Arc<Schema>>> {
    let find = |name: &Option<String>| match name {
        Some(name) => lookup.find_schema(name),
        None => {
            (lookup.path().schemas.first().and_then(|oid| lookup.catalog().schema(*oid)).cloned())
                .ok_or_else(|| error!(INVALID_SCHEMA_NAME, "no schema has been selected"))
        }
    };
    let mut schemas = objects.schemas.iter().map(find).collect::<Result<Vec<_>>>()?;
    schemas.sort_by_key(|schema| schema.oid);
    schemas.dedup();
    Ok(schemas)
}

fn require_superuser(lookup: Lookup<'_>, action: &str) -> Result<()> {
    let refusal = || error!(INSUFFICIENT_PRIVILEGE, "must be superuser to {action}");
    lookup.is_superuser().then_some(()).ok_or_else(refusal)
}

fn set_parameters(publication: &mut Publication, parameters: &[Parameter]) -> Result<()> {
    for (place, Parameter { name, value }) in parameters.iter().enumerate() {
        if parameters[..place].iter().any(|earlier| earlier.name == *name) {
            return Err(error!(SYNTAX_ERROR, "conflicting or redundant options"));
        }
        let invalid = || {
            error!(SYNTAX_ERROR, "invalid value for publication parameter \"{name}\": \"{value}\"")
        };
        match (&**name, &*value.to_ascii_lowercase()) {
            ("publish", _) => {
                let words = split_identifiers(value, ',').ok_or_else(invalid)?;
                if !words
                    .iter()
                    .all(|word| Operation::ALL.iter().any(|operation| operation.name() == word))
                {
                    return Err(invalid().with_hint("List insert, update, delete or truncate."));
                }
                let is_named =
                    |operation: &Operation| words.iter().any(|word| word == operation.name());
                publication.operations = Operation::ALL.into_iter().filter(is_named).collect();
            }
            ("publish_via_partition_root", _) => {
                publication.is_via_root = parse_bool(value).ok_or_else(invalid)?;
            }
            ("publish_generated_columns", word @ ("none" | "stored")) => {
                publication.has_generated_columns = word == "stored";
            }
            ("publish_generated_columns", _) => return Err(invalid()),
            _ => {
                return Err(error!(SYNTAX_ERROR, "unrecognized publication parameter: \"{name}\""));
            }
        }
    }
    Ok(())
}
