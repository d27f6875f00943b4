//! The privileges of future objects, and the settings of future sessions.

use quorate_sql_parser::access::{DefaultPrivileges, SetDefault};
use quorate_sql_parser::ddl::SettingChange;
use quorate_sql_schema::{Acl, DefaultAcl, Privileges, Securable, SessionDefault, oids};
use quorate_sql_store::FormatLevel;
use quorate_sql_types::{Oid, Result};

use super::grant::{privileges_of, securable};
use crate::Context;

/// The settings of one role or database.
const SETTINGS_MAX: usize = 1000;

impl Context<'_> {
    pub(super) async fn set_default_privileges(
        &mut self,
        defaults: &DefaultPrivileges,
    ) -> Result<()> {
        let DefaultPrivileges { creators, schemas, grant } = defaults;
        let (kind, mut privileges) = (securable(grant.class), Privileges::NONE);
        for privilege in &grant.privileges {
            if !privilege.columns.is_empty() {
                return Err(error!(
                    INVALID_GRANT_OPERATION,
                    "default privileges cannot be set for columns"
                ));
            }
            privileges |= privileges_of(privilege, kind)?;
        }
        let change = self.resolve_grant(grant).await?;
        let creators = self.own_roles(creators, "change default privileges")?;
        self.depend_on(&creators).await?;
        for place in self.places(schemas, kind)? {
            let mut properties = self.claim_properties(place).await?;
            for &creator in &creators {
                let neutral =
                    if schemas.is_empty() { Acl::initial(kind, creator) } else { Acl::default() };
                let old = properties
                    .default_acls
                    .extract_if(.., |it| it.creator == creator && it.kind == kind)
                    .next();
                let mut default = match old {
                    Some(old) => old,
                    None => DefaultAcl {
                        oid: self.transaction.new_oid().await?,
                        creator,
                        kind,
                        acl: neutral.clone(),
                    },
                };
                change.apply(&mut default.acl, creator, privileges);
                default.acl.0.sort();
                properties.default_acls.extend((default.acl != neutral).then_some(default));
            }
            self.put_properties(properties);
        }
        Ok(())
    }

    /// These schemas, or else the database.
    fn places(&self, schemas: &[String], kind: Securable) -> Result<Vec<Oid>> {
        if schemas.is_empty() {
            return Ok(vec![self.database]);
        }
        let place = |name: &String| match self.find_schema(name)? {
            schema if schema.database.is_some() && kind != Securable::Schema => Ok(schema.oid),
            _ => Err(error!(INVALID_GRANT_OPERATION, "schema \"{name}\" cannot get such objects")),
        };
        schemas.iter().map(place).collect()
    }

    async fn admit_global_default(&mut self) -> Result<()> {
        if !self.is_superuser() {
            return Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to alter setting")
                .with_detail(
                    "Only roles with the SUPERUSER attribute may alter settings globally.",
                ));
        }
        self.transaction.require_level(FormatLevel::TWO, "ALTER ROLE ALL").await
    }

    /// The session has checked the name and the value.
    pub(super) async fn set_session_default(&mut self, default: &SetDefault) -> Result<()> {
        let database = default.database.as_ref().map(|name| self.database_oid(name)).transpose()?;
        let role =
            default.role.as_ref().map(|name| self.find_role(name)).transpose()?.map(|it| it.oid);
        let object = role.or(database).unwrap_or(oids::PUBLIC);
        if object == oids::PUBLIC {
            self.admit_global_default().await?;
        }
        let mut properties = self.claim_properties(object).await?;
        match role {
            Some(role) if role == self.user() => {}
            Some(role) => self.check_manages(self.role(role)?, "alter")?,
            None if object == oids::PUBLIC => {}
            None => self.require_ownership(object)?,
        }
        let (name, value) = match &default.change {
            SettingChange::Assign(assignment) => (Some(&assignment.name), assignment.text()?),
            SettingChange::FromCurrent(name) => (Some(name), Some(self.host.setting(name)?)),
            SettingChange::ResetAll => (None, None),
        };
        if let Some(name) = name {
            self.host.check_reset(name)?;
        }
        let settings = &mut properties.settings;
        settings.retain(|old| {
            let is_replaced = match name {
                Some(name) => name.eq_ignore_ascii_case(&old.name),
                // RESET ALL keeps the limits that a superuser has set.
                None => self.host.check_reset(&old.name).is_ok(),
            };
            let is_orphan = old.database.is_some_and(|it| self.catalog().database(it).is_none());
            !(is_orphan || is_replaced && old.database == database)
        });
        if let (Some(name), Some(value)) = (name, value) {
            settings.push(SessionDefault { database, name: name.clone(), value });
        }
        if settings.len() > SETTINGS_MAX {
            return Err(error!(
                PROGRAM_LIMIT_EXCEEDED,
                "a role or database can have at most {SETTINGS_MAX} settings"
            ));
        }
        self.put_properties(properties);
        Ok(())
    }
}
