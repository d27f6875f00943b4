//! All descriptors at one moment, in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use immutable_chunkmap::map::MapS;
use immutable_chunkmap::set::SetS;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::DependencyKind;
use crate::callables::Callables;
use crate::definition_versions::DefinitionVersions;
use crate::directory::{Directory, Edit};
use crate::partition::Layouts;
use crate::references::Reference;
use crate::sizes::Sizes;
use crate::{
    Database, ForeignKey, Object, ObjectId, Relation, Role, Schema, Sequence, Settings, Statistics,
};
use crate::{
    Enum, Partitions, Privileges, Properties, Publication, Securable, StorageId, Table,
    VirtualTable, XminTracking, ZoneVersion, oids,
};

/// On one node, catalogs with equal versions are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CatalogVersion {
    /// Counts the cluster's commits that changed the catalog.
    pub committed: u64,
    /// Zero, unless the catalog belongs to one transaction.
    pub private: u64,
}

/// The objects of all databases. Lists ascend by OID.
///
/// Each change works on a copy, so the copies share the maps that grow with the number of tables.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    version: CatalogVersion,
    pub(crate) definition_versions: DefinitionVersions,
    databases: BTreeMap<Oid, Arc<Database>>,
    roles: BTreeMap<Oid, Arc<Role>>,
    schemas: MapS<Oid, Arc<Schema>>,
    pub(crate) relations: MapS<Oid, Relation>,
    /// The objects in schemas that are neither relations nor routines.
    members: MapS<Oid, Object>,
    pub(crate) callables: Callables,
    publications: BTreeMap<Oid, Arc<Publication>>,
    properties: MapS<Oid, Arc<Properties>>,
    /// Pairs of an object, and another that needs it.
    users: SetS<(Oid, Oid)>,
    /// Pairs of a table, and another with a foreign key to it.
    referrers: SetS<(Oid, Oid)>,
    /// By the partitioned table.
    pub(crate) partitions: BTreeMap<Oid, Arc<Partitions>>,
    pub(crate) layouts: Layouts,
    pub(crate) statistics: MapS<StorageId, Statistics>,
    settings: Arc<Settings>,
    pub(crate) tracked: MapS<Oid, XminTracking>,
    zone_version: Arc<ZoneVersion>,
    pub(crate) directory: Directory,
    pub(crate) sizes: Sizes,
    /// All copies share it.
    visits: Arc<AtomicUsize>,
}

/// Where a session looks for names, in one version of the catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SearchPath {
    /// The session's database.
    pub database: Oid,
    /// The schemas of `search_path` that exist. New objects go into the first.
    pub schemas: Vec<Oid>,
    /// The session's temporary schema, once it exists.
    pub temporary: Option<Oid>,
    /// The role whose policies apply, and which needs USAGE on the schema of a qualified name.
    /// `None` for a superuser.
    pub user: Option<Oid>,
    /// The setting `row_security` is off: a statement fails if a policy would apply to it.
    pub refuses_policies: bool,
}

impl SearchPath {
    /// The schemas in the order of a search. The temporary one and `pg_catalog` come first, unless
    /// the path names them.
    pub fn searched(&self) -> impl Iterator<Item = Oid> {
        let implicit = self.temporary.into_iter().chain([oids::PG_CATALOG]);
        implicit.filter(|schema| !self.schemas.contains(schema)).chain(self.schemas.iter().copied())
    }
}

impl Catalog {
    /// Only the built-in schemas and roles, and these tables, which are never stored.
    pub fn built_in(tables: Vec<VirtualTable>) -> Self {
        let mut catalog = Self::default();
        let readable = |oid, kind, reader| {
            Object::Properties(Properties::readable(oid, kind, oids::FIRST_ROLE, reader).into())
        };
        for (oid, name) in [
            (oids::PG_CATALOG, "pg_catalog"),
            (oids::INFORMATION_SCHEMA, "information_schema"),
            (oids::QUORATE, "quorate"),
        ] {
            let schema = Schema::new(oid, None, name, oids::FIRST_ROLE);
            catalog.put(Object::Schema(schema.into()));
            catalog.put(readable(oid, Securable::Schema, oids::PUBLIC));
        }
        for table in tables {
            catalog.put(readable(table.oid, Securable::Table, table.reader));
            catalog.add_relation(Relation::Virtual(table.into()));
        }
        Role::predefined().into_iter().for_each(|role| catalog.put(Object::Role(role.into())));
        catalog
    }

    /// The stored objects of a new cluster.
    pub fn first_objects() -> [Object; 4] {
        let (owner, database) = (oids::FIRST_ROLE, oids::FIRST_DATABASE);
        let public =
            Schema::new(oids::FIRST_PUBLIC, Some(database), "public", oids::DATABASE_OWNER);
        let database =
            Database { oid: database, name: "postgres".into(), owner, ..Database::default() };
        [
            Object::Role(Role::first().into()),
            Object::Database(database.into()),
            Object::Schema(public.into()),
            Object::Properties(Properties::of_public_schema(oids::FIRST_PUBLIC).into()),
        ]
    }

    /// A plan is valid for the version that it was made from.
    pub fn version(&self) -> CatalogVersion {
        self.version
    }

    /// Whether it has the stored objects, and not only the built-in ones.
    pub fn is_loaded(&self) -> bool {
        self.version.committed > 0
    }

    /// How many objects its copies have changed, found by a name, or listed among all of a kind.
    /// Tests check that this does not grow with the objects that an operation leaves alone.
    pub fn visits(&self) -> usize {
        self.visits.load(Ordering::Relaxed)
    }

    pub(crate) fn count_visits(&self, objects: usize) {
        self.visits.fetch_add(objects, Ordering::Relaxed);
    }

    fn walk<'a, V: Clone>(
        &self,
        map: &'a MapS<Oid, V>,
    ) -> impl Iterator<Item = &'a V> + use<'a, V> {
        self.count_visits(map.len());
        map.into_iter().map(|(_, value)| value)
    }

    pub fn databases(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.databases.values()
    }

    /// A database by its OID, also [`oids::TEMPLATE`].
    pub fn database(&self, oid: Oid) -> Option<&Arc<Database>> {
        static TEMPLATE: LazyLock<Arc<Database>> = LazyLock::new(|| {
            let (oid, owner) = (oids::TEMPLATE, oids::FIRST_ROLE);
            Database { oid, name: "template1".into(), owner, ..Database::default() }.into()
        });
        self.databases.get(&oid).or_else(|| (oid == oids::TEMPLATE).then(|| &*TEMPLATE))
    }

    /// The database that a login names.
    pub fn database_for_login(&self, name: &str) -> Option<&Arc<Database>> {
        self.databases().chain(self.database(oids::TEMPLATE)).find(|database| database.name == name)
    }

    /// A stored database by its name.
    pub fn database_named(&self, name: &str) -> Option<&Arc<Database>> {
        self.databases().find(|database| database.name == name)
    }

    pub fn roles(&self) -> impl Iterator<Item = &Arc<Role>> {
        self.roles.values()
    }

    pub fn role(&self, oid: Oid) -> Option<&Arc<Role>> {
        self.roles.get(&oid)
    }

    pub fn role_named(&self, name: &str) -> Option<&Arc<Role>> {
        self.roles().find(|role| role.name == name)
    }

    /// The schemas of a database, with the built-in ones.
    pub fn schemas(&self, database: Oid) -> impl Iterator<Item = &Arc<Schema>> {
        self.all_schemas().filter(move |schema| schema.database.is_none_or(|it| it == database))
    }

    pub fn all_schemas(&self) -> impl Iterator<Item = &Arc<Schema>> {
        self.walk(&self.schemas)
    }

    /// A schema of any database.
    pub fn schema(&self, oid: Oid) -> Option<&Arc<Schema>> {
        self.schemas.get(&oid)
    }

    /// The relations of a database, with the virtual ones.
    pub fn relations(&self, database: Oid) -> impl Iterator<Item = &Relation> {
        self.all_relations().filter(move |relation| self.is_in_database(relation, database))
    }

    pub fn all_relations(&self) -> impl Iterator<Item = &Relation> {
        self.walk(&self.relations)
    }

    /// Whether the sessions of a database see the relation.
    pub fn is_in_database(&self, relation: &Relation, database: Oid) -> bool {
        let schema = self.schema(relation.schema());
        schema.is_some_and(|schema| schema.database.is_none_or(|it| it == database))
    }

    /// A relation of any database.
    pub fn relation(&self, oid: Oid) -> Option<&Relation> {
        self.relations.get(&oid)
    }

    pub fn table(&self, oid: Oid) -> Option<&Arc<Table>> {
        if let Relation::Table(table) = self.relation(oid)? { Some(table) } else { None }
    }

    pub fn sequence(&self, oid: Oid) -> Option<&Arc<Sequence>> {
        if let Relation::Sequence(sequence) = self.relation(oid)? { Some(sequence) } else { None }
    }

    /// The objects in the schemas of all databases that are neither relations nor routines.
    pub fn members(&self) -> impl Iterator<Item = &Object> {
        self.walk(&self.members)
    }

    /// One of those.
    pub fn member(&self, oid: Oid) -> Option<&Object> {
        self.members.get(&oid)
    }

    pub fn enums(&self) -> impl Iterator<Item = &Arc<Enum>> {
        self.members().filter_map(|member| match member {
            Object::Enum(definition) => Some(definition),
            _ => None,
        })
    }

    /// An enum of any database.
    pub fn enum_type(&self, oid: Oid) -> Option<&Arc<Enum>> {
        if let Object::Enum(definition) = self.member(oid)? { Some(definition) } else { None }
    }

    pub fn all_publications(&self) -> impl Iterator<Item = &Arc<Publication>> {
        self.publications.values()
    }

    /// A publication of any database.
    pub fn publication(&self, oid: Oid) -> Option<&Arc<Publication>> {
        self.publications.get(&oid)
    }

    /// The properties of an object. If it has none, they name no object.
    pub fn properties(&self, object: Oid) -> &Properties {
        static NONE: Properties = Properties::new(0);
        self.properties.get(&object).map_or(&NONE, |it| it)
    }

    /// The properties of all objects that have some.
    pub fn all_properties(&self) -> impl Iterator<Item = &Arc<Properties>> {
        self.walk(&self.properties)
    }

    /// Whether the schema exists, and belongs to a session.
    pub fn is_temporary(&self, schema: Oid) -> bool {
        self.schema(schema).is_some_and(|it| it.is_temporary())
    }

    /// Whether the schema exists, and stores large objects.
    pub fn is_hidden(&self, schema: Oid) -> bool {
        self.schema(schema).is_some_and(|schema| schema.is_hidden())
    }

    /// Resolves the names in the setting `search_path`, and leaves out what the user may not use.
    /// `temporary` is the name of the session's own schema.
    pub fn search_path(
        &self,
        database: Oid,
        user: Oid,
        temporary: &str,
        names: &[String],
    ) -> SearchPath {
        let mut path = SearchPath {
            database,
            schemas: Vec::new(),
            temporary: self.schema_named(database, temporary).map(|schema| schema.oid),
            user: Some(user).filter(|user| !self.is_superuser(*user)),
            refuses_policies: false,
        };
        for name in names {
            let own = self.role(user).filter(|_| name == "$user");
            if let Ok(Some(schema)) = self.usable_schema(&path, own.map_or(name, |it| &it.name))
                && !path.schemas.contains(&schema.oid)
            {
                path.schemas.push(schema.oid);
            }
        }
        path
    }

    /// The schema of a qualified name. `pg_temp` is the session's own.
    ///
    /// # Errors
    /// 42501 without USAGE, and 0A000 for the schema of another session.
    pub fn usable_schema(&self, path: &SearchPath, name: &str) -> Result<Option<&Arc<Schema>>> {
        let schema = match name {
            "pg_temp" => path.temporary.and_then(|oid| self.schema(oid)),
            _ => self.schema_named(path.database, name),
        };
        if let Some(other) = schema.filter(|it| Some(it.oid) != path.temporary) {
            if other.is_temporary() {
                let message = "cannot access temporary tables of other sessions";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            if let Some(user) = path.user {
                self.rights(user, path.database).require(other.oid, Privileges::USAGE)?;
            }
        }
        Ok(schema)
    }

    /// Divides a name into its schema, if it has one, and its last part.
    ///
    /// # Errors
    /// 0A000 if it names another database, and 42601 if it has more than three parts.
    pub fn split_name<'a>(
        &self,
        database: Oid,
        name: &'a [String],
    ) -> Result<(Option<&'a str>, &'a str)> {
        match name {
            [last] => Ok((None, last)),
            [schema, last] => Ok((Some(schema), last)),
            [first, schema, last]
                if self.database(database).is_some_and(|it| it.name == *first) =>
            {
                Ok((Some(schema), last))
            }
            [_, _, _] => Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cross-database references are not implemented: \"{}\"", name.join(".")),
            )),
            _ => Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("the name has too many parts: {}", name.join(".")),
            )),
        }
    }

    /// The first relation with this name in the path.
    pub fn search(&self, path: &SearchPath, name: &str) -> Option<&Relation> {
        path.searched().find_map(|schema| self.relation_named(schema, name))
    }

    /// The relation that a name of one to three parts stands for.
    ///
    /// # Errors
    /// 42P01, and those of [`split_name`](Self::split_name) and
    /// [`usable_schema`](Self::usable_schema).
    pub fn resolve(&self, path: &SearchPath, name: &[String]) -> Result<&Relation> {
        let found = match self.split_name(path.database, name)? {
            (None, last) => self.search(path, last),
            (Some(schema), last) => self
                .usable_schema(path, schema)?
                .and_then(|schema| self.relation_named(schema.oid, last)),
        };
        found.ok_or_else(|| {
            let name = name[name.len().saturating_sub(2)..].join(".");
            SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
        })
    }

    /// The relations that need an object, or a part of it.
    pub fn users_of(&self, object: Oid) -> impl Iterator<Item = &Relation> {
        self.user_oids(object).filter_map(|user| self.relation(user))
    }

    /// All objects that need it. An object can need itself, as with a foreign key.
    pub fn user_oids(&self, object: Oid) -> impl Iterator<Item = Oid> {
        self.users.range((object, 0)..=(object, Oid::MAX)).map(|(_, user)| *user)
    }

    /// The foreign keys that reference a table, each with its child.
    pub fn references_to(&self, parent: Oid) -> impl Iterator<Item = (&Arc<Table>, &ForeignKey)> {
        let pairs = self.referrers.range((parent, 0)..=(parent, Oid::MAX));
        let children = pairs.filter_map(|(_, child)| self.table(*child));
        let keys =
            children.flat_map(|child| child.foreign_keys.iter().map(move |key| (child, key)));
        keys.filter(move |(_, key)| key.parent == parent)
    }

    /// About how many rows a table has. `None` for a new or very small table.
    pub fn row_count(&self, table: &Table) -> Option<u64> {
        self.statistics(table.storage).map(|statistics| statistics.rows)
    }

    /// The statistics of the table with this storage.
    pub fn statistics(&self, storage: StorageId) -> Option<Statistics> {
        self.statistics.get(&storage).copied()
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn zone_version(&self) -> &ZoneVersion {
        &self.zone_version
    }

    /// A stored object.
    pub fn object(&self, id: ObjectId) -> Option<Object> {
        let oid = match id {
            ObjectId::Oid(oid) => oid,
            ObjectId::Statistics(storage) => {
                return self.statistics(storage).map(Object::Statistics);
            }
            ObjectId::Properties(oid) => {
                return self.properties.get(&oid).cloned().map(Object::Properties);
            }
            ObjectId::Settings => return Some(Object::Settings(self.settings.clone())),
            ObjectId::XminTracking(table) => {
                return self.xmin_tracking(table).map(Object::XminTracking);
            }
            ObjectId::ZoneVersion => return Some(Object::ZoneVersion(self.zone_version.clone())),
        };
        match self.relation(oid) {
            Some(relation) => relation.is_stored().then(|| relation.clone().into_object())?,
            None => (self.schema(oid).cloned().map(Object::Schema))
                .or_else(|| self.member(oid).or_else(|| self.callables.get(oid)).cloned())
                .or_else(|| self.publication(oid).cloned().map(Object::Publication))
                .or_else(|| self.role(oid).cloned().map(Object::Role))
                .or_else(|| self.database(oid).cloned().map(Object::Database)),
        }
    }

    /// Names the result of changes.
    pub fn set_version(&mut self, version: CatalogVersion) {
        self.version = version;
        self.name_changes(version);
    }

    /// A version since which only statistics have changed.
    pub fn definitions_version(&self) -> CatalogVersion {
        self.definition_versions.all.unwrap_or(self.version)
    }

    /// Adds or replaces an object. The changes of one commit can come in any order.
    pub fn put(&mut self, object: Object) {
        self.remove(object.id());
        self.note_change(&object);
        self.sizes.add(&object);
        for pair in needs_of(&object) {
            self.users.insert_cow(pair);
        }
        match object {
            Object::Database(database) => drop(self.databases.insert(database.oid, database)),
            Object::Role(role) => drop(self.roles.insert(role.oid, role)),
            Object::Schema(ref schema) => {
                self.directory.edit_object(Edit::Add, &object);
                self.schemas.insert_cow(schema.oid, Arc::clone(schema));
            }
            Object::Publication(it) => drop(self.publications.insert(it.oid, it)),
            Object::Enum(ref member) => self.add_member(member.oid, object),
            Object::RangeType(ref member) => self.add_member(member.oid, object),
            Object::Domain(ref member) => self.add_member(member.oid, object),
            Object::StatisticsObject(ref member) => self.add_member(member.oid, object),
            Object::Composite(composite) => self.add_relation(Relation::Composite(composite)),
            Object::SearchConfiguration(ref member) => self.add_member(member.oid, object),
            Object::SearchDictionary(ref member) => self.add_member(member.oid, object),
            Object::NamedCollation(ref member) => self.add_member(member.oid, object),
            Object::Routine(routine) => self.callables.add_routine(routine),
            Object::Cast(cast) => self.callables.add_cast(cast),
            Object::Properties(it) => drop(self.properties.insert_cow(it.object, it)),
            Object::Table(table) => {
                for place in 0..table.indexes.len() {
                    self.add_relation(Relation::Index(table.clone(), place));
                }
                self.add_relation(Relation::Table(table));
            }
            Object::View(view) => self.add_relation(Relation::View(view)),
            Object::Sequence(sequence) => self.add_relation(Relation::Sequence(sequence)),
            Object::Statistics(statistics) => {
                self.statistics.insert_cow(statistics.storage, statistics);
            }
            Object::Settings(settings) => self.settings = settings,
            Object::XminTracking(tracking) => {
                self.tracked.insert_cow(tracking.table, tracking);
            }
            Object::ZoneVersion(version) => self.zone_version = version,
        }
    }

    pub fn remove(&mut self, id: ObjectId) {
        self.count_visits(1);
        let removed = self.object(id);
        removed.iter().for_each(|object| self.note_change(object));
        if !matches!(id, ObjectId::Statistics(_)) {
            self.definition_versions.all = None;
            self.sizes.remove(id);
        }
        match id {
            ObjectId::Oid(oid) => {
                for pair in removed.iter().flat_map(needs_of) {
                    self.users.remove_cow(&pair);
                }
                self.databases.remove(&oid);
                self.roles.remove(&oid);
                let schema = self.schemas.remove_cow(&oid).map(Object::Schema);
                if let Some(object) = schema.or_else(|| self.members.remove_cow(&oid)) {
                    self.directory.edit_object(Edit::Remove, &object);
                }
                self.callables.remove(oid);
                self.publications.remove(&oid);
                self.remove_relation(oid);
            }
            ObjectId::Statistics(storage) => drop(self.statistics.remove_cow(&storage)),
            ObjectId::Properties(oid) => drop(self.properties.remove_cow(&oid)),
            ObjectId::Settings => self.settings = Arc::default(),
            ObjectId::XminTracking(table) => drop(self.tracked.remove_cow(&table)),
            ObjectId::ZoneVersion => self.zone_version = Arc::default(),
        }
    }

    fn add_member(&mut self, oid: Oid, member: Object) {
        self.directory.edit_object(Edit::Add, &member);
        self.members.insert_cow(oid, member);
    }

    fn add_relation(&mut self, relation: Relation) {
        self.directory.edit_relation(Edit::Add, &relation);
        if let Relation::Table(table) = &relation {
            self.add_partition(table);
            for key in &table.foreign_keys {
                self.referrers.insert_cow((key.parent, table.oid));
            }
        }
        self.relations.insert_cow(relation.oid(), relation);
    }

    fn remove_relation(&mut self, oid: Oid) {
        let Some(relation) = self.relations.remove_cow(&oid) else { return };
        self.directory.edit_relation(Edit::Remove, &relation);
        if let Relation::Table(table) = relation {
            self.remove_partition(&table);
            for key in &table.foreign_keys {
                self.referrers.remove_cow(&(key.parent, oid));
            }
            table.indexes.iter().for_each(|index| self.remove_relation(index.oid));
        }
    }
}

impl Object {
    /// The objects that its definition uses.
    pub fn needs(&self) -> impl Iterator<Item = Oid> {
        needs_of(self).into_iter().map(|(needed, _)| needed)
    }
}

/// The object's pairs in [`Catalog::users`]. Its parts all go with it, so those ties need none.
fn needs_of(object: &Object) -> BTreeSet<(Oid, Oid)> {
    let ObjectId::Oid(user) = object.id() else { return BTreeSet::new() };
    let pair = |reference: &Reference| {
        let needed = reference.object()?;
        (needed != user || reference.kind == DependencyKind::Normal).then_some((needed, user))
    };
    object.references().iter().filter_map(pair).collect()
}
