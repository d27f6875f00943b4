//! Users.

use std::sync::Arc;

use quorate_sql_parser::ddl::{RoleName, RoleOptions};
use quorate_sql_schema::{Object, Relation, Role, oids};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Oid, Result, SqlState};

use super::password;
use crate::Context;
use crate::context::vanished;
use crate::dependencies::listing;

impl Context<'_> {
    pub(crate) async fn create_role(&mut self, name: &str, options: &RoleOptions) -> Result<()> {
        self.check_administrator("create")?;
        if name.starts_with("pg_") || matches!(name, "public" | "none") {
            return Err(error!(RESERVED_NAME, "role name \"{name}\" is reserved"));
        }
        self.transaction.claim(&[Claim::RoleName(name)]).await?;
        if self.catalog().role_named(name).is_some() {
            return Err(error!(DUPLICATE_OBJECT, "role \"{name}\" already exists"));
        }
        let role =
            Role { oid: self.transaction.new_oid().await?, name: name.into(), ..Role::default() };
        self.put_role(role, options)
    }

    pub(crate) async fn alter_role(
        &mut self,
        name: &RoleName,
        options: &RoleOptions,
    ) -> Result<()> {
        let oid = self.find_role(name)?.oid;
        let RoleOptions { is_superuser, can_create_databases, can_login, password: _ } = *options;
        if oid != self.user() || is_superuser.or(can_create_databases).or(can_login).is_some() {
            self.check_administrator("alter")?;
        }
        if oid == oids::FIRST_ROLE && is_superuser == Some(false) {
            return Err(error!(FEATURE_NOT_SUPPORTED, "permission denied to alter role")
                .with_detail("The bootstrap superuser must have the SUPERUSER attribute."));
        }
        self.transaction.claim(&[Claim::Definition(oid)]).await?;
        let role = self.catalog().role(oid).ok_or_else(|| vanished(oid))?;
        self.put_role(Role::clone(role), options)
    }

    fn put_role(&mut self, mut role: Role, options: &RoleOptions) -> Result<()> {
        role.is_superuser = options.is_superuser.unwrap_or(role.is_superuser);
        role.can_create_databases =
            options.can_create_databases.unwrap_or(role.can_create_databases);
        role.can_login = options.can_login.unwrap_or(role.can_login);
        role.verifier = match options.password.as_ref().map(Option::as_deref) {
            None => role.verifier,
            Some(None) => None,
            Some(Some("")) => {
                let message = "empty string is not a valid password, clearing password";
                self.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
                None
            }
            Some(Some(password)) => Some(password::verifier(password, &self.salt)?),
        };
        self.transaction.put(Object::Role(role.into()));
        Ok(())
    }

    pub(crate) async fn drop_role(&mut self, name: &str) -> Result<()> {
        self.check_administrator("drop")?;
        let oid = self.find_role(&RoleName::Named(name.into()))?.oid;
        if oid == self.user() {
            return Err(error!(OBJECT_IN_USE, "current user cannot be dropped"));
        }
        self.transaction.claim(&[Claim::Existence(oid), Claim::Definition(oid)]).await?;
        self.catalog().role(oid).ok_or_else(|| vanished(oid))?;
        let owned = self.possessions(oid);
        if !owned.is_empty() {
            let error = error!(
                DEPENDENT_OBJECTS_STILL_EXIST,
                "role \"{name}\" cannot be dropped because some objects depend on it"
            );
            return Err(error.with_detail(listing(&owned)));
        }
        self.transaction.remove(oid);
        Ok(())
    }

    /// A line for each object of a role. The first role owns the built-in ones.
    fn possessions(&self, role: Oid) -> Vec<String> {
        let (catalog, mut lines) = (self.catalog(), Vec::new());
        for database in catalog.databases() {
            if database.owner == role {
                lines.push(format!("owner of database {}", database.name));
            }
            let place = match database.oid == self.database {
                true => String::new(),
                false => format!(" in database {}", database.name),
            };
            for schema in catalog.schemas(database.oid).filter(|schema| schema.owner == role) {
                lines.push(format!("owner of schema {}{place}", schema.name));
            }
            for it in catalog.relations(database.oid) {
                if it.owner() == role && !matches!(it, Relation::Index(..)) {
                    lines.push(format!("owner of {} {}{place}", it.noun(), self.visible_name(it)));
                }
            }
        }
        lines
    }

    fn find_role(&self, name: &RoleName) -> Result<&Arc<Role>> {
        match name {
            RoleName::Current => {
                self.catalog().role(self.user()).ok_or_else(|| vanished(self.user()))
            }
            RoleName::Named(name) => (self.catalog().role_named(name))
                .ok_or_else(|| error!(UNDEFINED_OBJECT, "role \"{name}\" does not exist")),
        }
    }

    /// A role to which the user may give an object. It stays until the transaction ends.
    pub(crate) async fn new_owner(&mut self, name: &RoleName) -> Result<Arc<Role>> {
        let role = self.find_role(name)?.clone();
        if !self.acts_as(role.oid) {
            return Err(error!(
                INSUFFICIENT_PRIVILEGE,
                "must be able to SET ROLE \"{}\"", role.name
            ));
        }
        self.depend_on(&[role.oid]).await?;
        Ok(role)
    }

    fn check_administrator(&self, verb: &str) -> Result<()> {
        if self.is_superuser() {
            return Ok(());
        }
        Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to {verb} role")
            .with_detail(format!("Only superusers may {verb} roles.")))
    }
}
