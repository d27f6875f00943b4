//! CREATE DATABASE … TEMPLATE.
//!
//! 1. Lock the template's relations as a reader does, and take a snapshot that fits its descriptors.
//! 2. Draw new OIDs and storages.
//! 3. Copy each storage's keys from the snapshot. No expression, trigger or policy runs.
//! 4. Store the renumbered descriptors, and rewrite the tables whose rows name text search objects.
//!
//! All of that is one transaction, so a failure leaves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_schema::{
    Catalog, Database, Object, ObjectId, Part, Properties, StorageId, StoredObject, oids,
    renumbered_value, stale_oids_warning,
};
use quorate_sql_store::Originals;
use quorate_sql_store::transfer::CopySource;
use quorate_sql_types::{Notice, Oid, Result, SqlState, Value, work};

use crate::Context;

/// How often DDL in the template may send the statement back to step 1.
const ATTEMPTS_MAX: usize = 16;

/// A template at one moment.
struct Original {
    objects: Vec<Object>,
    rows: CopySource,
    catalog: Arc<Catalog>,
}

impl Context<'_> {
    /// Finds a database that the user may copy, and keeps it until the transaction ends.
    pub(crate) async fn open_template(&mut self, name: &str) -> Result<Arc<Database>> {
        let Some(template) = self.catalog().database_named(name).cloned() else {
            return Err(error!(
                INVALID_CATALOG_NAME,
                "template database \"{name}\" does not exist"
            ));
        };
        self.check_copier(template.oid)?;
        self.depend_on(&[template.oid]).await.map(|()| template)
    }

    fn check_copier(&self, template: Oid) -> Result<()> {
        match self.catalog().database(template) {
            Some(own) if !own.is_template && !self.acts_as(own.owner) => Err(error!(
                INSUFFICIENT_PRIVILEGE,
                "permission denied to copy database \"{}\"", own.name
            )),
            _ => Ok(()),
        }
    }

    /// Stores the new database with the contents of the template.
    pub(crate) async fn copy_database(&mut self, template: Oid, new: Database) -> Result<()> {
        let mut original = self.capture(template).await?;
        // The right must hold at the snapshot, which can be long after the first check.
        self.check_copier(template)?;
        let mut numbers = self.draw_oids(&original.objects).await?;
        numbers.insert(template, new.oid);
        let new_oid = |old| numbers.get(&old).copied().unwrap_or(old);
        let storages = self.copy_storages(&mut original, &new_oid).await?;
        let warning = stale_oids_warning(&original.objects, &new_oid);
        self.notices.extend(warning.map(|text| Notice::warning(SqlState::WARNING, text)));
        let mut copies = Vec::new();
        for mut object in original.objects.iter().cloned() {
            object.renumber(&new_oid);
            object.relocate(&storages);
            copies.push(without_own_attributes(object, &new));
            work::yield_now().await;
        }
        let originals = Originals { objects: &original.objects, catalog: &original.catalog };
        self.transaction.put_copies(copies, originals, &new_oid).await
    }

    async fn capture(&mut self, template: Oid) -> Result<Original> {
        let mut objects = contents(self.catalog(), template);
        for _ in 0..ATTEMPTS_MAX {
            let with_data = objects.iter().filter(|object| !object.storages().is_empty());
            let relations =
                Vec::from_iter(with_data.filter_map(|object| Some(object.header()?.oid)));
            self.keep(&relations).await?;
            let rows = self.transaction.open_copy_source().await?;
            // Those locks permit changes such as a new table or label. Descriptors that are equal
            // before and after the snapshot describe its rows.
            self.transaction.confirm_catalog().await?;
            let before = std::mem::replace(&mut objects, contents(self.catalog(), template));
            if definitions(&before).eq(definitions(&objects)) {
                return Ok(Original {
                    objects,
                    rows,
                    catalog: Arc::clone(self.transaction.catalog()),
                });
            }
        }
        let name = self.header(template)?.name;
        Err(error!(OBJECT_IN_USE, "source database \"{name}\" is being accessed by other users")
            .with_detail("Its schema keeps changing."))
    }

    /// The new OIDs keep the order of the old. Roles belong to the cluster, and keep theirs.
    async fn draw_oids(&mut self, objects: &[Object]) -> Result<BTreeMap<Oid, Oid>> {
        let named = BTreeSet::from_iter(objects.iter().flat_map(Object::oids));
        let drawn =
            named.into_iter().filter(|oid| *oid >= oids::FIRST_FREE || *oid == oids::FIRST_PUBLIC);
        let (roles, own): (Vec<_>, Vec<_>) =
            drawn.partition(|oid| self.catalog().role(*oid).is_some());
        self.depend_on(&roles).await?;
        let storage_count = objects.iter().flat_map(Object::storages).count();
        self.transaction.prefetch_oids(own.len() + storage_count).await?;
        let is_type = |object: &&Object| matches!(object, Object::Enum(_) | Object::Domain(_));
        let types = BTreeSet::from_iter(objects.iter().filter(is_type).map(Object::id));
        let mut numbers = BTreeMap::new();
        for old in own {
            let new = match types.contains(&ObjectId::Oid(old)) {
                true => self.new_type_oid().await?,
                false => self.transaction.new_oid().await?,
            };
            numbers.insert(old, new);
        }
        Ok(numbers)
    }

    async fn copy_storages(
        &mut self,
        Original { objects, rows, .. }: &mut Original,
        new_oid: &(dyn Fn(Oid) -> Oid + Sync),
    ) -> Result<BTreeMap<StorageId, StorageId>> {
        let convert: &(dyn Fn(&Value) -> Value + Sync) = &|value| renumbered_value(value, new_oid);
        let mut storages = BTreeMap::new();
        for object in objects.iter() {
            match object {
                // Its position is later than the snapshot, and so beyond every value in the rows.
                Object::Sequence(sequence) => {
                    let position = self.transaction.position(sequence).await?;
                    storages
                        .insert(sequence.storage, self.transaction.new_counter(position).await?);
                }
                Object::Table(table) => {
                    let has_user_type =
                        table.columns.iter().any(|column| column.ty.definition().is_some());
                    for old in BTreeSet::from_iter(object.storages()) {
                        let new = self.transaction.new_storage().await?;
                        self.transaction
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
