//! CREATE DATABASE … TEMPLATE.
//!
//! 1. Lock the template's relations as a reader does, and take a snapshot that fits its descriptors.
//! 2. Draw new OIDs and storages.
//! 3. Copy each storage's keys from the snapshot. No expression, trigger or policy runs.
//! 4. Store the renumbered descriptors, and rewrite the tables whose rows name objects.
//!
//! All of that is one transaction, so a failure leaves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_schema::{
    Catalog, Database, Object, ObjectId, Part, Properties, StorageId, StoredObject, oids,
    renumbered_value,
};
use quorate_sql_store::Originals;
use quorate_sql_store::transfer::CopySource;
use quorate_sql_types::{Oid, Result, Value, work};

use crate::parts::{Locks, Lookup, Statement, Writer};
use crate::types::new_type_oid;

/// How often DDL in the template may send the statement back to step 1.
const ATTEMPTS_MAX: usize = 16;

/// A template at one moment.
struct TemplateSnapshot {
    objects: Vec<Object>,
    rows: CopySource,
    catalog: Arc<Catalog>,
}

/// Finds a database that the user may copy, and keeps it until the transaction ends.
pub(crate) async fn open_template(locks: &mut Locks<'_>, name: &str) -> Result<Arc<Database>> {
    let Some(template) = locks.catalog().database_named(name).cloned() else {
        return Err(error!(INVALID_CATALOG_NAME, "template database \"{name}\" does not exist"));
    };
    check_copier(locks.lookup(), template.oid)?;
    locks.depend_on(&[template.oid]).await.map(|()| template)
}

fn check_copier(lookup: Lookup<'_>, template: Oid) -> Result<()> {
    match lookup.catalog().database(template) {
        Some(own) if !own.is_template && !lookup.acts_as(own.owner) => Err(error!(
            INSUFFICIENT_PRIVILEGE,
            "permission denied to copy database \"{}\"", own.name
        )),
        _ => Ok(()),
    }
}

/// Stores the new database with the contents of the template.
pub(crate) async fn copy_database(
    statement: &mut Statement<'_>,
    template: Oid,
    new: Database,
) -> Result<()> {
    let mut original = capture_template(statement, template).await?;
    // The right must hold at the snapshot, which can be long after the first check.
    check_copier(statement.lookup(), template)?;
    let mut numbers = allocate_oids(&mut statement.writer, &original.objects).await?;
    numbers.insert(template, new.oid);
    let new_oid = |old| numbers.get(&old).copied().unwrap_or(old);
    let storages = copy_storages(statement, &mut original, &new_oid).await?;
    let mut copies = Vec::new();
    for mut object in original.objects.iter().cloned() {
        object.renumber(&new_oid);
        object.relocate(&storages);
        copies.push(without_own_attributes(object, &new));
        work::yield_now().await;
    }
    let originals = Originals {
        objects: &original.objects,
        catalog: &original.catalog,
        template: Some(template),
    };
    let unmatched = statement.transaction().put_copies(copies, originals, &new_oid).await?;
    if !statement.inputs.allows_unmatched_oids
        && let Some(error) = unmatched.refusal("copy the template")
    {
        return Err(error.with_hint(
            "Run SET quorate.allow_unmatched_oids = on first, and update these values in the copy.",
        ));
    }
    statement.notices.extend(unmatched.warnings());
    Ok(())
}

async fn capture_template(
    statement: &mut Statement<'_>,
    template: Oid,
) -> Result<TemplateSnapshot> {
    let mut objects = contents(statement.catalog(), template);
    for _ in 0..ATTEMPTS_MAX {
        let with_data = objects.iter().filter(|object| !object.storages().is_empty());
        let relations = Vec::from_iter(with_data.filter_map(|object| Some(object.header()?.oid)));
        statement.locks().keep(&relations).await?;
        let rows = statement.transaction().open_copy_source().await?;
        // Those locks permit changes such as a new table or label. Descriptors that are equal
        // before and after the snapshot describe its rows.
        statement.transaction().confirm_catalog().await?;
        let before = std::mem::replace(&mut objects, contents(statement.catalog(), template));
        if definitions(&before).eq(definitions(&objects)) {
            return Ok(TemplateSnapshot {
                objects,
                rows,
                catalog: Arc::clone(statement.catalog()),
            });
        }
    }
    let name = statement.lookup().header(template)?.name;
    Err(error!(OBJECT_IN_USE, "source database \"{name}\" is being accessed by other users")
        .with_detail("Its schema keeps changing."))
}

/// The new OIDs keep the order of the old. Roles belong to the cluster, and keep theirs.
async fn allocate_oids(writer: &mut Writer<'_>, objects: &[Object]) -> Result<BTreeMap<Oid, Oid>> {
    let named = BTreeSet::from_iter(objects.iter().flat_map(Object::oids));
    let drawn =
        named.into_iter().filter(|oid| *oid >= oids::FIRST_FREE || *oid == oids::FIRST_PUBLIC);
    let (roles, own): (Vec<_>, Vec<_>) =
        drawn.partition(|oid| writer.catalog().role(*oid).is_some());
    writer.locks.depend_on(&roles).await?;
    let storage_count = objects.iter().flat_map(Object::storages).count();
    writer.prefetch_oids(own.len() + storage_count).await?;
    let is_type = |object: &&Object| {
        matches!(object, Object::Enum(_) | Object::Domain(_) | Object::RangeType(_))
    };
    let types = BTreeSet::from_iter(objects.iter().filter(is_type).map(Object::id));
    let mut numbers = BTreeMap::new();
    for old in own {
        let new = match types.contains(&ObjectId::Oid(old)) {
            true => new_type_oid(writer).await?,
            false => writer.new_oid().await?,
        };
        numbers.insert(old, new);
    }
    Ok(numbers)
}

async fn copy_storages(
    statement: &mut Statement<'_>,
    TemplateSnapshot { objects, rows, .. }: &mut TemplateSnapshot,
    new_oid: &(dyn Fn(Oid) -> Oid + Sync),
) -> Result<BTreeMap<StorageId, StorageId>> {
    let convert: &(dyn Fn(&Value) -> Value + Sync) = &|value| renumbered_value(value, new_oid);
    let mut storages = BTreeMap::new();
    for object in objects.iter() {
        match object {
            // Its position is later than the snapshot, and so beyond every value in the rows.
            Object::Sequence(sequence) => {
                let position = statement.writer.position(sequence).await?;
                storages.insert(sequence.storage, statement.writer.new_counter(position).await?);
            }
            Object::Table(table) => {
                let has_user_type =
                    table.columns.iter().any(|column| column.ty.definition().is_some());
                for old in BTreeSet::from_iter(object.storages()) {
                    let new = statement.writer.new_storage().await?;
                    statement
                        .transaction()
                        .copy_storage(rows, old, new, has_user_type.then_some(convert))
                        .await?;
                    storages.insert(old, new);
                }
            }
            _ => {}
        }
    }
    Ok(storages)
}

fn contents(catalog: &Catalog, database: Oid) -> Vec<Object> {
    let inside = catalog.headers().filter(|own| catalog.database_with(own.oid) == Some(database));
    let ids = inside.flat_map(|own| [ObjectId::Oid(own.oid), ObjectId::Properties(own.oid)]);
    let mut objects = Vec::from_iter(ids.filter_map(|id| catalog.object(id)));
    catalog.prepare_copy(&mut objects, Some(database));
    objects
}

fn definitions(objects: &[Object]) -> impl Iterator<Item = StoredObject> {
    objects.iter().filter(|object| !matches!(object, Object::Statistics(_))).map(StoredObject::of)
}

/// The template's own options, grants, settings and comment stay behind, as in PostgreSQL.
fn without_own_attributes(object: Object, new: &Database) -> Object {
    match object {
        Object::Database(template) => Object::Database(
            Database { extensions: template.extensions.clone(), ..new.clone() }.into(),
        ),
        Object::Properties(properties) if properties.object == new.oid => {
            let Properties { mut comments, default_acls, .. } = Arc::unwrap_or_clone(properties);
            comments.remove(&Part::Whole);
            Object::Properties(
                Properties { comments, default_acls, ..Properties::new(new.oid) }.into(),
            )
        }
        other => other,
    }
}
