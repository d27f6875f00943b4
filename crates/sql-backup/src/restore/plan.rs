//! Fits restored descriptors into the cluster's catalog. Does no IO.
//!
//! A role, or an empty database, with the same name keeps its OID. So open sessions continue, among
//! them the restoring session.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_range_placement::Roster;
use quorate_sql_schema::{
    Catalog, Database, Locale, Object, Properties, Role, Schema, Settings, oids,
};
use quorate_sql_store::{Claim, ClusterSetting, check_rule_count};
use quorate_sql_types::{Notice, Oid, SqlState};

use super::contents::Contents;
use super::numbering::Numbering;
use super::placement;
use crate::error::{Result, refusal};
use crate::words::warning;

#[derive(Default)]
pub(super) struct Plan {
    /// The replaced databases and their schemas. They go first.
    pub(super) removed: Vec<Oid>,
    pub(super) objects: Vec<Object>,
    pub(super) warnings: Vec<Notice>,
    pub(super) namesakes: Namesakes,
}

/// The present OID of each role, database and schema of the source that has a namesake.
#[derive(Default)]
pub(super) struct Namesakes(BTreeMap<Oid, Oid>);

impl Namesakes {
    pub(super) fn new_oid(&self, old: Oid, numbering: &Numbering) -> Oid {
        self.0.get(&old).copied().unwrap_or_else(|| numbering.oid(old))
    }
}

fn lasting_schemas(catalog: &Catalog, database: Oid) -> impl Iterator<Item = &Arc<Schema>> {
    catalog.schemas(database).filter(|schema| schema.database.is_some() && !schema.is_temporary())
}

fn is_empty(catalog: &Catalog, database: Oid) -> bool {
    catalog.publications(database).next().is_none()
        && catalog.user_casts(database).next().is_none()
        && lasting_schemas(catalog, database).all(|schema| {
            schema.name == "public"
                && catalog.headers().all(|header| header.parent != Some(schema.oid))
        })
}

pub(super) fn first_used_database(catalog: &Catalog) -> Option<&Arc<Database>> {
    catalog.databases().find(|database| !is_empty(catalog, database.oid))
}

/// What must stay as it is between a plan and its commit.
pub(super) fn claims<'a>(contents: &'a Contents, catalog: &Catalog) -> Vec<Claim<'a>> {
    // DROP ROLE needs this claim too.
    let mut claims = vec![Claim::Memberships];
    for object in &contents.objects {
        match object {
            Object::Settings(_) => claims.push(Claim::Settings),
            Object::Role(role) => {
                claims.push(Claim::RoleName(&role.name));
                claims.extend(catalog.role_named(&role.name).map(|it| Claim::Definition(it.oid)));
            }
            Object::Database(database) => {
                claims.push(Claim::DatabaseName(&database.name));
                let Some(present) = catalog.database_named(&database.name) else { continue };
                for oid in
                    lasting_schemas(catalog, present.oid).map(|it| it.oid).chain([present.oid])
                {
                    claims.extend([Claim::Definition(oid), Claim::Existence(oid)]);
                }
            }
            _ => {}
        }
    }
    claims
}

impl Plan {
    /// Fails if the restore would replace any data.
    pub(super) fn new(
        contents: &Contents,
        numbering: &Numbering,
        catalog: &Catalog,
        roster: &Roster,
    ) -> Result<Self> {
        if let Some(used) = first_used_database(catalog).filter(|_| contents.is_cluster) {
            return Err(refusal(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("the cluster is not empty: database \"{}\" has objects", used.name),
                "Restore into a new cluster, or restore one database with --database.",
            ));
        }
        let mut plan = Self::default();
        if let Some(graft) = &contents.graft {
            plan.warnings.extend(graft.notices.iter().cloned());
            plan.warnings.extend(contents.admit(&graft.unmatched)?);
        }
        let namesakes = plan.match_names(contents, catalog)?;
        let new_oid = |old| namesakes.new_oid(old, numbering);
        for mut object in contents.objects.iter().cloned() {
            object.renumber(&new_oid);
            object.relocate(&numbering.storages);
            match object {
                Object::Role(role) => plan.add_role(Arc::unwrap_or_clone(role), contents, catalog),
                Object::Settings(settings) => {
                    plan.add_settings(Arc::unwrap_or_clone(settings), catalog);
                }
                other => plan.objects.push(other),
            }
        }
        for mut restored in contents.role_settings.iter().cloned() {
            restored.renumber(&new_oid);
            let Properties { object, settings, .. } = restored;
            let mut merged = Properties { object, ..catalog.properties(object).clone() };
            merged.settings.retain(|it| it.database != settings[0].database);
            merged.settings.extend(settings);
            plan.objects.push(Object::Properties(merged.into()));
        }
        let mut result = catalog.clone();
        plan.objects.iter().for_each(|object| result.put(object.clone()));
        check_rule_count(&result)
            .map_err(|error| error.with_hint("Restore with --no-placement."))?;
        plan.warnings.extend(placement::warnings(&plan.objects, &result, roster));
        Ok(Self { namesakes, ..plan })
    }

    fn match_names(&mut self, contents: &Contents, catalog: &Catalog) -> Result<Namesakes> {
        let mut namesakes = BTreeMap::new();
        // All roles of the source, because a row can name any of them.
        for role in contents.source.roles().filter(|role| role.oid != oids::FIRST_ROLE) {
            namesakes.extend(catalog.role_named(&role.name).map(|it| (role.oid, it.oid)));
        }
        for object in &contents.objects {
            let Object::Database(database) = object else { continue };
            let Some(present) = catalog.database_named(&database.name) else { continue };
            if !is_empty(catalog, present.oid) {
                return Err(refusal(
                    SqlState::DUPLICATE_DATABASE,
                    format!("database \"{}\" already exists, and is not empty", present.name),
                    "Restore it under another name with --as.",
                ));
            }
            namesakes.insert(database.oid, present.oid);
            self.removed.extend(
                lasting_schemas(catalog, present.oid).map(|it| it.oid).chain([present.oid]),
            );
        }
        for object in &contents.objects {
            if let Object::Schema(schema) = object
                && let Some(database) = schema.database.and_then(|it| namesakes.get(&it))
                && let Some(present) = catalog.schema_named(*database, &schema.name)
            {
                namesakes.insert(schema.oid, present.oid);
            }
        }
        Ok(Namesakes(namesakes))
    }

    fn add_role(&mut self, mut role: Role, contents: &Contents, catalog: &Catalog) {
        match (catalog.role(role.oid), contents.is_cluster) {
            // The operator has just set this password, and may not know the former one.
            (Some(present), true) if present.verifier.is_some() => {
                (role.verifier, role.valid_until) = (present.verifier.clone(), present.valid_until);
            }
            (_, true) => {}
            (Some(_), false) => return,
            (None, false) => self.warnings.push(warning(format!(
                "role \"{}\" is missing: the restore creates it without LOGIN, password or groups",
                role.name
            ))),
        }
        self.objects.push(Object::Role(role.into()));
    }

    /// The cluster's own values win. A copy for a test must not write to the source's location.
    fn add_settings(&mut self, mut settings: Settings, catalog: &Catalog) {
        let schedule = ClusterSetting::BackupTo;
        if settings.0.remove(schedule.name()).is_some() && schedule.stored(catalog).is_none() {
            self.warnings.push(warning(format!(
                "this cluster makes no backups until you set {}",
                schedule.name()
            )));
        }
        let locale = settings.0.get(Locale::SETTING).cloned();
        settings.0.extend(catalog.settings().0.clone());
        // The founding stores this value even if the operator has not chosen it.
        if let (Some(own), Some(locale)) = (settings.0.get_mut(Locale::SETTING), locale)
            && own == Locale::FOUNDING
        {
            *own = locale;
        }
        self.objects.push(Object::Settings(settings.into()));
    }
}
