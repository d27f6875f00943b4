//! CREATE, ALTER and DROP ROLE.

use std::sync::Arc;

use quorate_sql_parser::access::{MembershipChange, RoleOptions};
use quorate_sql_parser::ddl::RoleName;
use quorate_sql_schema::{Membership, Object, Role, oids};
use quorate_sql_scram::{ITERATIONS, Verifier, prepare};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState, Type, Typmod, Value, text};

use crate::Context;
use crate::context::vanished;
use crate::removal::listing;

impl Context<'_> {
    pub(super) async fn create_role(
        &mut self,
        name: &str,
        options: &RoleOptions,
        changes: &[MembershipChange],
    ) -> Result<()> {
        self.require_attribute("create", "CREATEROLE", |user| user.can_create_roles)?;
        self.check_attributes("create", options, |option| option == Some(true))?;
        self.reserve_role_name(name).await?;
        let oid = self.transaction.new_oid().await?;
        self.put_role(Role { oid, name: name.into(), inherits: true, ..Role::default() }, options)?;
        // This membership is what lets the creator manage the role.
        if !self.is_superuser() {
            self.transaction.claim(&[Claim::Memberships]).await?;
            let mut creator = self.claim_role(self.user()).await?;
            creator.memberships.push(Membership {
                oid: self.transaction.new_oid().await?,
                group: oid,
                grantor: oids::FIRST_ROLE,
                is_admin: true,
                inherits: false,
                can_set: false,
            });
            self.transaction.put(Object::Role(creator.into()));
        }
        for change in changes {
            self.change_memberships(change).await?;
        }
        Ok(())
    }

    pub(super) async fn alter_role(
        &mut self,
        name: &RoleName,
        options: &RoleOptions,
    ) -> Result<()> {
        let role = self.claim_role(self.find_role(name)?.oid).await?;
        let others = RoleOptions { password: None, ..options.clone() };
        if role.oid != self.user() || others != RoleOptions::default() {
            self.check_manages(&role, "alter")?;
            self.check_attributes("alter", options, |option| option.is_some())?;
        }
        if role.oid == oids::FIRST_ROLE && options.is_superuser == Some(false) {
            return Err(error!(FEATURE_NOT_SUPPORTED, "permission denied to alter role")
                .with_detail("The bootstrap superuser must have the SUPERUSER attribute."));
        }
        self.put_role(role, options)
    }

    pub(super) async fn rename_role(&mut self, old: &RoleName, name: &str) -> Result<()> {
        let role = self.claim_role(self.find_role(old)?.oid).await?;
        // The way into a new cluster goes by the first role's name, so no other role may take it.
        if [self.user(), self.session_user, oids::FIRST_ROLE].contains(&role.oid) {
            return Err(error!(FEATURE_NOT_SUPPORTED, "role \"{}\" cannot be renamed", role.name)
                .with_detail("It is the first superuser, or a user of this session."));
        }
        self.check_manages(&role, "rename")?;
        self.reserve_role_name(name).await?;
        self.transaction.put(Object::Role(Role { name: name.into(), ..role }.into()));
        Ok(())
    }

    async fn reserve_role_name(&mut self, name: &str) -> Result<()> {
        check_unreserved(name)?;
        self.transaction.claim(&[Claim::RoleName(name)]).await?;
        match self.catalog().role_named(name) {
            Some(_) => Err(error!(DUPLICATE_OBJECT, "role \"{name}\" already exists")),
            None => Ok(()),
        }
    }

    fn put_role(&mut self, mut role: Role, options: &RoleOptions) -> Result<()> {
        for (attribute, option) in [
            (&mut role.is_superuser, options.is_superuser),
            (&mut role.can_create_databases, options.can_create_databases),
            (&mut role.can_create_roles, options.can_create_roles),
            (&mut role.can_login, options.can_login),
            (&mut role.inherits, options.inherits),
            (&mut role.can_replicate, options.can_replicate),
            (&mut role.bypasses_policies, options.bypasses_policies),
        ] {
            *attribute = option.unwrap_or(*attribute);
        }
        if let Some(limit) = options.connection_limit {
            if !(-1..=i32::MAX.into()).contains(&limit) {
                return Err(error!(INVALID_PARAMETER_VALUE, "invalid connection limit: {limit}"));
            }
            role.connection_limit = limit.try_into().ok();
        }
        if let Some(time) = &options.valid_until
            && let Value::TimestampTz(time) =
                text::input(time, Type::TIMESTAMPTZ, Typmod::NONE, &*self.host)?
        {
            role.valid_until = Some(time.0);
        }
        role.verifier = match options.password.as_ref().map(Option::as_deref) {
            None => role.verifier,
            Some(None) => None,
            Some(Some(password)) => self.verifier_of(password)?,
        };
        self.transaction.put(Object::Role(role.into()));
        Ok(())
    }

    /// A password that is already a verifier stays as it is. psql's `\password` sends those.
    fn verifier_of(&mut self, password: &str) -> Result<Option<String>> {
        let is_md5 = |hash: &str| hash.len() == 32 && hash.bytes().all(|it| it.is_ascii_hexdigit());
        if password.strip_prefix("md5").is_some_and(is_md5) {
            return Err(SqlError::unsupported("an MD5 password"));
        }
        let given = Verifier::parse(password);
        if given.as_ref().map_or(password.is_empty(), |it| it.accepts("")) {
            let message = "empty string is not a valid password, clearing password";
            self.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
            return Ok(None);
        }
        Ok(Some(match given {
            Some(_) => password.into(),
            None => Verifier::derive(&prepare(password), &self.salt, ITERATIONS).to_string(),
        }))
    }

    pub(super) async fn drop_role(&mut self, name: &RoleName) -> Result<()> {
        self.require_attribute("drop", "CREATEROLE", |user| user.can_create_roles)?;
        let oid = self.find_role(name)?.oid;
        if [self.user(), self.session_user].contains(&oid) {
            return Err(error!(OBJECT_IN_USE, "current user cannot be dropped"));
        }
        self.transaction.claim(&[Claim::Memberships]).await?;
        let role = self.claim_role(oid).await?;
        self.check_manages(&role, "drop")?;
        self.transaction.claim(&[Claim::Existence(oid)]).await?;
        let ties = self.ties_of(oid);
        if !ties.is_empty() {
            let error = error!(
                DEPENDENT_OBJECTS_STILL_EXIST,
                "role \"{}\" cannot be dropped because some objects depend on it", role.name
            );
            return Err(error
                .with_detail(listing(&ties))
                .with_hint("Run REASSIGN OWNED and then DROP OWNED in each database."));
        }
        self.remove_memberships(&|it| it.group == oid).await?;
        self.transaction.remove(oid);
        Ok(())
    }

    /// Returns a stored role, in order to replace it.
    pub(super) async fn claim_role(&mut self, oid: Oid) -> Result<Role> {
        self.transaction.claim(&[Claim::Definition(oid)]).await?;
        let role = self.role(oid)?;
        check_unreserved(&role.name).map(|()| Role::clone(role))
    }

    pub(super) fn role(&self, oid: Oid) -> Result<&Arc<Role>> {
        self.catalog().role(oid).ok_or_else(|| vanished(oid))
    }

    pub(super) fn find_role(&self, name: &RoleName) -> Result<&Arc<Role>> {
        match name {
            RoleName::Current => self.role(self.user()),
            RoleName::Session => self.role(self.session_user),
            RoleName::Named(name) => (self.catalog().role_named(name))
                .ok_or_else(|| error!(UNDEFINED_OBJECT, "role \"{name}\" does not exist")),
        }
    }

    /// A role to which the user may give an object. It stays until the transaction ends.
    pub(crate) async fn new_owner(&mut self, name: &RoleName) -> Result<Arc<Role>> {
        let role = self.find_role(name)?.clone();
        if !self.rights().can_become(role.oid) {
            return Err(error!(
                INSUFFICIENT_PRIVILEGE,
                "must be able to SET ROLE \"{}\"", role.name
            ));
        }
        self.depend_on(&[role.oid]).await?;
        Ok(role)
    }

    /// Checks that the user may change or drop the role.
    pub(super) fn check_manages(&self, role: &Role, verb: &str) -> Result<()> {
        if role.is_superuser {
            return self.require_attribute(verb, "SUPERUSER", |_| false);
        }
        let is_admin = self.rights().administrator_of(role.oid).is_some();
        let needed = format!("CREATEROLE, and the ADMIN option on role \"{}\"", role.name);
        self.require_attribute(verb, &needed, |user| user.can_create_roles && is_admin)
    }

    /// A user can pass on only its own attributes.
    fn check_attributes(
        &self,
        verb: &str,
        options: &RoleOptions,
        counts: fn(Option<bool>) -> bool,
    ) -> Result<()> {
        let check = |option, name, has: fn(&Role) -> bool| {
            self.require_attribute(verb, name, |user| !counts(option) || has(user))
        };
        check(options.is_superuser, "SUPERUSER", |_| false)?;
        check(options.can_create_databases, "CREATEDB", |user| user.can_create_databases)?;
        check(options.can_replicate, "REPLICATION", |user| user.can_replicate)?;
        check(options.bypasses_policies, "BYPASSRLS", |user| user.bypasses_policies)
    }

    fn require_attribute(
        &self,
        verb: &str,
        needed: &str,
        has: impl Fn(&Role) -> bool,
    ) -> Result<()> {
        if self.is_superuser() || has(self.role(self.user())?) {
            return Ok(());
        }
        Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to {verb} role")
            .with_detail(format!("The current user needs {needed}.")))
    }
}

fn check_unreserved(name: &str) -> Result<()> {
    match name.starts_with("pg_") || matches!(name, "public" | "none") {
        true => Err(error!(RESERVED_NAME, "role name \"{name}\" is reserved")),
        false => Ok(()),
    }
}
