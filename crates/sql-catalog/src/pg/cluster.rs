//! Databases, schemas and extensions.

use std::collections::BTreeSet;

use quorate_sql_functions::EXTENSIONS;
use quorate_sql_schema::{Acl, AclItem, Extension, Locale, Privileges, Securable, oids};
use quorate_sql_types::{Oid, Value};

use crate::{Sink, Viewer, emit, fill};

pub(super) const UTF8: i64 = 6;
pub(crate) const DEFAULT_TABLESPACE: Oid = 1663;
/// CREATE DATABASE accepts these names. Both lack `datallowconn`, so that pg_dumpall skips them.
pub(crate) const TEMPLATES: [(Oid, &str); 2] = [(oids::TEMPLATE, "template1"), (4, "template0")];

pub(crate) fn databases(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let finish = |locale: &Locale, out: &mut Sink<'_>| {
        fill!(out, encoding = UTF8, datlocprovider = locale.provider.letter());
        fill!(
            out,
            datcollate = &locale.collate,
            datctype = &locale.ctype,
            datlocale = locale.name.as_ref()
        );
        emit!(out, dattablespace = DEFAULT_TABLESPACE);
    };
    for it in viewer.catalog.databases() {
        fill!(out, oid = it.oid, datname = &it.name, datdba = it.owner);
        fill!(
            out,
            datistemplate = it.is_template,
            datconnlimit = it.connection_limit.map_or(-1, i64::from)
        );
        fill!(out, datallowconn = !it.refuses_connections, datacl = viewer.stored_acl(it.oid));
        finish(it.locale.as_ref().unwrap_or(&Locale::c()), out);
    }
    let default = viewer.catalog.default_locale();
    let mut acl = Acl::initial(Securable::Database, oids::FIRST_ROLE);
    acl.revoke(AclItem::new(oids::PUBLIC, oids::FIRST_ROLE, Privileges::TEMPORARY));
    for (oid, name) in TEMPLATES {
        fill!(out, oid = oid, datname = name, datdba = oids::FIRST_ROLE);
        fill!(out, datistemplate = true, datconnlimit = -1, datacl = viewer.acl_value(&acl));
        finish(&default, out);
    }
}

pub(crate) fn schemas(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let catalog = viewer.catalog;
    let schemas = match (out.sought("oid"), out.sought("nspname")) {
        (Some(Value::Oid(oid)), _) => Vec::from_iter(catalog.schema(*oid).map(|it| &**it)),
        (_, Some(Value::Text(name))) => {
            Vec::from_iter(catalog.schema_named(viewer.path.database, name).map(|it| &**it))
        }
        _ => viewer.schemas().collect(),
    };
    for it in schemas.into_iter().filter(|it| viewer.is_listed(it.oid)) {
        emit!(
            out,
            oid = it.oid,
            nspname = &it.name,
            nspowner = it.owner,
            nspacl = viewer.stored_acl(it.oid)
        );
    }
}

pub(crate) fn extensions(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for it in [&Extension::always_present()].into_iter().chain(viewer.extensions()) {
        emit!(
            out,
            oid = it.oid,
            extname = &it.name,
            extowner = viewer.catalog.database(viewer.path.database).map(|it| it.owner),
            extnamespace = it.schema,
            extrelocatable = it.name != Extension::always_present().name,
            extversion =
                quorate_sql_functions::Extension::named(&it.name).map(|known| known.version),
        );
    }
}

pub(crate) fn available_extensions(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for &quorate_sql_functions::Extension { name, version, comment, .. } in EXTENSIONS {
        let is_installed = name == Extension::always_present().name
            || viewer.extensions().iter().any(|it| it.name == name);
        // For `pg_available_extension_versions`.
        fill!(out, version = version, installed = is_installed);
        fill!(
            out,
            superuser = true,
            trusted = true,
            relocatable = name != Extension::always_present().name
        );
        emit!(
            out,
            name = name,
            default_version = version,
            installed_version = is_installed.then_some(version),
            comment = comment
        );
    }
}

pub(crate) fn session_defaults(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for properties in viewer.catalog.all_properties() {
        let databases = BTreeSet::from_iter(properties.settings.iter().map(|it| it.database));
        for database in databases
            .into_iter()
            .filter(|it| it.is_none_or(|oid| viewer.catalog.database(oid).is_some()))
        {
            emit!(
                out,
                setdatabase = database.unwrap_or(0),
                setrole = viewer.catalog.role(properties.object).map_or(0, |it| it.oid),
                setconfig = viewer.settings_of(properties.object, database),
            );
        }
    }
}

impl<'a> Viewer<'a> {
    /// The OID and name of each row of `pg_database`.
    pub fn database_names(self) -> impl Iterator<Item = (Oid, &'a str)> {
        self.catalog.databases().map(|database| (database.oid, &*database.name)).chain(TEMPLATES)
    }

    pub(crate) fn extensions(self) -> &'a [Extension] {
        self.catalog.database(self.path.database).map_or(&[], |it| &it.extensions)
    }

    pub(super) fn settings_of(self, object: Oid, database: Option<Oid>) -> Vec<String> {
        let settings =
            self.catalog.properties(object).settings.iter().filter(|it| it.database == database);
        settings.map(|it| format!("{}={}", it.name, it.value)).collect()
    }
}
