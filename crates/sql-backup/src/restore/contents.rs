//! Chooses the descriptors that a restore brings back. They still have the numbers of the source.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_schema::{Catalog, Object, Properties, Role, StorageId, Table, UnmatchedOids};
use quorate_sql_session::RestoreRequest;
use quorate_sql_types::{NAME_BYTES_MAX, Notice, Oid, SqlState};

use super::placement;
use super::table::{Graft, Origin};
use crate::error::{Result, refusal};

pub(super) struct Contents {
    /// For messages.
    pub(super) subject: String,
    pub(super) is_cluster: bool,
    allows_unmatched_oids: bool,
    pub(super) objects: Vec<Object>,
    /// For one database: the settings that roles have in it.
    pub(super) role_settings: Vec<Properties>,
    /// All that the objects have or name.
    pub(super) oids: BTreeSet<Oid>,
    pub(super) storages: BTreeSet<StorageId>,
    /// The whole catalog of the backup.
    pub(super) source: Catalog,
    /// Present for one table.
    pub(super) graft: Option<Graft>,
}

impl Contents {
    pub(super) fn select(
        mut objects: Vec<Object>,
        origin: Origin,
        request: &RestoreRequest,
        present: &Catalog,
    ) -> Result<Self> {
        let mut source = Catalog::default();
        objects.iter().for_each(|object| source.put(object.clone()));
        let database = chosen_database(&source, request)?;
        let mut graft = None;
        if let Some((table, database)) = request.table.as_ref().zip(database) {
            let planned = Graft::plan(&source, origin, database, table, present)?;
            objects.clone_from(&planned.objects);
            graft = Some(planned);
        }
        source.prepare_copy(&mut objects, database);
        objects.iter_mut().for_each(|object| adapt(object, request));
        let storages = BTreeSet::from_iter(objects.iter().flat_map(Object::storages));
        let oids = BTreeSet::from_iter(objects.iter().flat_map(Object::oids));
        let subject = match (&graft, request.new_name.as_ref().or(request.database.as_ref())) {
            (Some(graft), _) => graft.subject.clone(),
            (None, Some(name)) => format!("database \"{name}\""),
            (None, None) => "the cluster".into(),
        };
        let is_cluster = database.is_none();
        let role_settings = Vec::new();
        let mut contents = Self {
            subject,
            is_cluster,
            allows_unmatched_oids: request.allows_unmatched_oids,
            objects,
            role_settings,
            oids,
            storages,
            source: source.clone(),
            graft,
        };
        if let Some(database) = database {
            contents.add_roles(&source, database);
        }
        Ok(contents)
    }

    /// One database must not bring back a login or a superuser, so its roles have only their names.
    fn add_roles(&mut self, source: &Catalog, database: Oid) {
        for role in source.roles() {
            let mut settings = source.properties(role.oid).settings.clone();
            settings.retain(|setting| setting.database == Some(database));
            if !settings.is_empty() && self.graft.is_none() {
                self.oids.insert(role.oid);
                self.role_settings.push(Properties { settings, ..Properties::new(role.oid) });
            }
            if self.oids.contains(&role.oid) {
                let bare = Role {
                    oid: role.oid,
                    name: role.name.clone(),
                    inherits: true,
                    ..Role::default()
                };
                self.objects.push(Object::Role(bare.into()));
            }
        }
    }

    /// Returns their warnings, if the user has allowed such values.
    pub(super) fn admit(&self, unmatched: &UnmatchedOids) -> Result<Vec<Notice>> {
        let action = format!("restore {}", self.subject);
        let Some(error) = unmatched.refusal(&action).filter(|_| !self.allows_unmatched_oids) else {
            return Ok(unmatched.warnings().collect());
        };
        let hint = "Repeat the command with --allow-unmatched-oids, and update these values afterwards. \
                    Or first create what is missing. A restore of the whole backup into a cluster \
                    that has never had an object keeps all OIDs.";
        Err(error.with_hint(hint).into())
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.objects
            .iter()
            .filter_map(|it| if let Object::Table(table) = it { Some(table) } else { None })
    }
}

fn chosen_database(source: &Catalog, request: &RestoreRequest) -> Result<Option<Oid>> {
    let is_valid = |name: &str| {
        (1..=NAME_BYTES_MAX).contains(&name.len()) && !matches!(name, "template0" | "template1")
    };
    match (&request.database, &request.new_name) {
        (None, _) if request.table.is_some() => Err(refusal(
            SqlState::INVALID_PARAMETER_VALUE,
            "a table needs its database",
            "Name the database that had it.",
        )),
        (None, None) => Ok(None),
        (None, Some(_)) => Err(refusal(
            SqlState::INVALID_PARAMETER_VALUE,
            "only a database can get a new name",
            "Name that database too.",
        )),
        (_, Some(name)) if !is_valid(name) => {
            let hint =
                format!("A name has 1 to {NAME_BYTES_MAX} bytes, and is not that of a template.");
            Err(refusal(
                SqlState::INVALID_NAME,
                format!("a database cannot have the name \"{name}\""),
                &hint,
            ))
        }
        (Some(name), _) => source.database_named(name).map(|it| Some(it.oid)).ok_or_else(|| {
            let names = Vec::from_iter(source.databases().map(|it| it.name.as_str())).join(", ");
            let message = format!("the backup has no database \"{name}\" at that moment");
            refusal(
                SqlState::INVALID_CATALOG_NAME,
                message,
                &format!("It has: {names}. Choose another moment with --at."),
            )
        }),
    }
}

fn adapt(object: &mut Object, request: &RestoreRequest) {
    if !request.keeps_placement {
        placement::remove_rules(object);
    }
    if let (Object::Database(database), Some(name)) = (object, &request.new_name) {
        Arc::make_mut(database).name.clone_from(name);
    }
}
