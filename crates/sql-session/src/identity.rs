//! Whose rights a session has: the login, SET ROLE and SET SESSION AUTHORIZATION.

use std::sync::Arc;

use quorate_sql_catalog::{SqlText, UserAccess};
use quorate_sql_functions::SettingScope;
use quorate_sql_parser::access::Access;
use quorate_sql_parser::ddl::{Ddl, SettingChange};
use quorate_sql_schema::{Catalog, Privileges, Relation, RelationUse, Role, SessionDefault, oids};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::Login;
use crate::environment::Environment;
use crate::functions::denied;
use crate::reads::position_of;
use crate::settings::{
    Context, Definition, MAX_STALENESS, Origin, READ_AT, Values, checked_system_setting,
};

/// The SQLSTATEs of constraints and of WITH CHECK OPTION.
const ROW_ERROR_CLASSES: [&str; 2] = ["23", "44"];
const ROLE: &str = "role";
pub(crate) const AUTHORIZATION: &str = "session_authorization";

/// Whether changing this setting needs the current catalog.
pub(crate) fn names_a_role(setting: &str) -> bool {
    [ROLE, AUTHORIZATION].iter().any(|known| known.eq_ignore_ascii_case(setting))
}

/// The least specific come first.
fn stored_defaults(
    catalog: &Catalog,
    user: Oid,
    database: Oid,
) -> [(Origin, impl Iterator<Item = &SessionDefault>); 4] {
    let of = |object, database| {
        catalog
            .properties(object)
            .settings
            .iter()
            .filter(move |default| default.database == database)
    };
    [
        (Origin::AllRoles, of(oids::PUBLIC, None)),
        (Origin::Database, of(database, Some(database))),
        (Origin::Role, of(user, None)),
        (Origin::RoleInDatabase, of(user, Some(database))),
    ]
}

impl Login {
    /// The bound of stale reads with which its session would begin.
    pub(crate) fn staleness_ms(&self, catalog: &Catalog) -> Option<u64> {
        let (user, database) =
            (catalog.role_named(&self.user)?, catalog.database_named(&self.database)?);
        let stored = stored_defaults(catalog, user.oid, database.oid)
            .into_iter()
            .flat_map(|(_, defaults)| defaults)
            .map(|default| (&default.name, &default.value));
        let all = stored.chain(self.settings.iter().map(|(name, value)| (name, value)));
        let (name, value) =
            all.filter(|(name, _)| name.eq_ignore_ascii_case(MAX_STALENESS)).last()?;
        Definition::find(name)?.number(value).ok().map(i64::unsigned_abs).filter(|&ms| ms > 0)
    }
}

impl Environment {
    /// The role whose rights apply.
    pub(crate) fn user(&self) -> Oid {
        self.roles.current().unwrap_or(self.settings.current.identity.user)
    }

    /// Applies the stored defaults, and then the client's settings.
    pub(crate) fn apply_login(&mut self, requested: &[(String, String)]) -> Result<()> {
        let catalog = Arc::clone(&self.catalog);
        // A stored setting may be the reason for a rescue.
        if !self.login.is_rescue {
            self.settings.adopt_system(&self.service.store);
            for (origin, defaults) in
                stored_defaults(&catalog, self.authenticated, self.path.database)
            {
                for SessionDefault { name, value, .. } in defaults {
                    // A default that no longer applies must not lock its users out.
                    let _ = self.assign(name, Some(value), SettingScope::Session);
                }
                self.settings.settle(origin);
            }
        }
        for (name, value) in requested {
            self.set(name, Some(value), SettingScope::Session)?;
        }
        self.settings.settle(Origin::Client);
        self.follow(catalog);
        Ok(())
    }

    /// SET, or RESET without a value.
    pub(crate) fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        scope: SettingScope,
    ) -> Result<()> {
        self.admit_value(name, value)?;
        self.assign(name, value, scope)
    }

    /// Any user may choose the default of Quorate's own settings, which is the safe value.
    pub(crate) fn admit_value(&self, name: &str, value: Option<&str>) -> Result<()> {
        let Some(setting) = Definition::find(name) else { return Ok(()) };
        // Only the login runs outside a transaction.
        if matches!(setting.context, Context::Login | Context::SuperuserLogin)
            && self.block.is_some()
        {
            let message = format!("parameter \"{name}\" cannot be set after connection start");
            return Err(SqlError::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message));
        }
        let is_safe = setting.context == Context::User
            && value.is_none_or(|value| value.eq_ignore_ascii_case(setting.default));
        if !is_safe && setting.needs_superuser() && !self.rights().is_superuser() {
            return Err(denied(&format!("to set parameter \"{}\"", setting.name), "SUPERUSER"));
        }
        Ok(())
    }

    /// Checks a value for the catalog, and returns the setting's name as SHOW spells it. Whether a user
    /// may take a role is checked when the value applies.
    pub(crate) fn check_stored_setting(&self, name: &str, value: &str) -> Result<String> {
        self.admit_value(name, Some(value))?;
        Values::clone(&self.settings.initial).set(name, value, Origin::Session)?;
        let name = Definition::find(name).map_or(name, |known| known.name);
        if name == ROLE {
            role_named(&self.catalog, value)?;
        }
        Ok(name.into())
    }

    fn assign(&mut self, name: &str, value: Option<&str>, scope: SettingScope) -> Result<()> {
        if let Some(moment) =
            value.filter(|text| name.eq_ignore_ascii_case(READ_AT) && !text.is_empty())
        {
            // An earlier setting of the same request may have changed the time zone.
            self.follow(Arc::clone(&self.catalog));
            let position = position_of(moment, &self.service.store, self)?;
            return self.settings.set(name, Some(&position.to_string()), scope);
        }
        if let Some(qualified) = qualified_value(self.view().sql_text(), name, value)? {
            return self.settings.set(name, Some(&qualified), scope);
        }
        if !names_a_role(name) {
            return self.settings.set(name, value, scope);
        }
        self.roles.admit_setting(name)?;
        let initial = &self.settings.initial.identity;
        let mut identity = self.settings.current.identity.clone();
        let is_role = name.eq_ignore_ascii_case(ROLE);
        match value {
            None if !is_role || identity.session_user == initial.session_user => {
                identity.clone_from(initial);
            }
            None | Some("none") if is_role => identity.clear_role(&self.catalog),
            _ => {
                let role = role_named(&self.catalog, value.unwrap_or_default())?;
                if is_role
                    && self
                        .catalog
                        .rights(identity.session_user, self.path.database)
                        .can_become(role.oid)
                {
                    identity.set_role(role);
                } else if !is_role
                    && (role.oid == self.authenticated
                        || self.catalog.is_superuser(self.authenticated))
                {
                    identity = role.into();
                } else {
                    let message = format!(
                        "permission denied to set {} \"{}\"",
                        name.replace('_', " "),
                        role.name
                    );
                    return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
                }
            }
        }
        self.settings.set_identity(&identity, scope);
        Ok(())
    }

    /// Checks the value in ALTER SYSTEM, ROLE or DATABASE … SET, and spells the name as SHOW does.
    /// `None` for other statements.
    pub(crate) fn with_checked_default(&self, ddl: &Ddl) -> Result<Option<Ddl>> {
        if let Ddl::AlterSystem { setting: Some(name), value } = ddl {
            return checked_system_setting(&self.settings, self.view(), name, value.as_deref());
        }
        let Ddl::Access(access) = ddl else { return Ok(None) };
        let Access::SetDefault(mut default) = Access::clone(access) else { return Ok(None) };
        if let SettingChange::Assign(assignment) = &mut default.change
            && let Some(value) = assignment.text()?
        {
            assignment.name = self.check_stored_setting(&assignment.name, &value)?;
        } else if let SettingChange::FromCurrent(name) = &mut default.change {
            *name = self.check_stored_setting(name, &self.shown_settings().show(name)?)?;
        }
        Ok(Some(Ddl::Access(Access::SetDefault(default).into())))
    }

    /// The error as a client or a handler may see it.
    pub(crate) fn presentable(&self, error: SqlError) -> SqlError {
        if error.is_raised { error } else { redact(self.access(), error).name_types(self) }
    }
}

/// Adds the schema to a value that names an object. `None` for other settings.
pub(crate) fn qualified_value(
    sql_text: SqlText<'_>,
    name: &str,
    value: Option<&str>,
) -> Result<Option<String>> {
    let Some(value) = value.filter(|_| name.eq_ignore_ascii_case("default_text_search_config"))
    else {
        return Ok(None);
    };
    sql_text.qualified_configuration(value).map(Some).ok_or_else(|| {
        let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
        SqlError::invalid_parameter(message)
    })
}

/// Follows `restrict_nonsystem_relation_kind`. With it, pg_dump runs no code of a user who replaces
/// a table by a view.
pub(crate) fn admit_views(
    relations: &[RelationUse],
    settings: &Values,
    catalog: &Catalog,
) -> Result<()> {
    if !settings.restricts_views {
        return Ok(());
    }
    for used in relations {
        if let Some(Relation::View(view)) = catalog.relation(used.oid) {
            let message = format!("access to non-system view \"{}\" is restricted", view.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
    }
    Ok(())
}

/// The detail of a violated constraint quotes a row. Only a reader of all its rows may see that.
fn redact(access: UserAccess<'_>, mut error: SqlError) -> SqlError {
    let catalog = access.catalog();
    let table = || {
        let schema = catalog.schema_named(access.database(), error.schema.as_ref()?)?;
        catalog.relation_named(schema.oid, error.table.as_ref()?)
    };
    let quotes_row =
        ROW_ERROR_CLASSES.iter().any(|class| error.code.to_string().starts_with(class));
    // The detail for a foreign key leaves out hidden values by itself.
    let is_secured = |oid| {
        !matches!(error.code, SqlState::FOREIGN_KEY_VIOLATION | SqlState::RESTRICT_VIOLATION)
            && catalog
                .table(oid)
                .is_some_and(|table| catalog.is_under_policies(access.user(), table))
    };
    let rights = access.rights();
    if quotes_row
        && !table().map_or(rights.is_superuser(), |table| {
            rights.on(table.oid()).contains(Privileges::SELECT) && !is_secured(table.oid())
        })
    {
        let is_exclusion = error.code == SqlState::EXCLUSION_VIOLATION;
        error.detail = is_exclusion.then(|| "Key conflicts with existing key.".into());
    }
    error
}

fn role_named<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Role> {
    let missing = || SqlError::invalid_parameter(format!("role \"{name}\" does not exist"));
    Ok(catalog.role_named(name).ok_or_else(missing)?)
}
