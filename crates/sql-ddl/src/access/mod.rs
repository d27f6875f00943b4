//! Roles, grants and comments.
//!
//! None of these statements waits for queries. Each statement checks its rights on the latest
//! catalog, so a REVOKE applies on all nodes from its commit on.

mod comment;
mod defaults;
mod grant;
mod membership;
mod owned;
mod policy;
mod role;

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::access::{Access, Class};
use quorate_sql_parser::ddl::ObjectKind;
use quorate_sql_schema::{ColumnId, Header, Object, Pending, Properties, TableLock, Wait};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result};

use crate::Context;
use crate::context::vanished;

pub(crate) fn start<'a>(access: &'a Access, context: &'a mut Context<'_>) -> Pending<'a, ()> {
    match access {
        Access::CreateRole(name, options, changes) => {
            Box::pin(context.create_role(name, options, changes))
        }
        Access::AlterRole(role, options) => Box::pin(context.alter_role(role, options)),
        Access::RenameRole(role, name) => Box::pin(context.rename_role(role, name)),
        Access::DropRoles { roles, if_exists } => Box::pin(async move {
            for role in roles {
                match context.drop_role(role).await {
                    Err(error) if *if_exists => context.skip(error)?,
                    result => result?,
                }
            }
            Ok(())
        }),
        Access::SetDefault(default) => Box::pin(context.set_session_default(default)),
        Access::Membership(change) => Box::pin(context.change_memberships(change)),
        Access::Grant(grant, objects) => Box::pin(context.grant(grant, objects)),
        Access::DefaultPrivileges(defaults) => Box::pin(context.set_default_privileges(defaults)),
        Access::ReassignOwned(roles, heir) => Box::pin(context.reassign_owned(roles, heir)),
        Access::DropOwned(roles, behavior) => Box::pin(context.drop_owned(roles, *behavior)),
        Access::Comment(subject, text) => Box::pin(context.comment(subject, text)),
    }
}

impl Context<'_> {
    /// Returns an object's properties. Until the transaction ends, no other can change them, drop
    /// the object, or give it away.
    async fn claim_properties(&mut self, object: Oid) -> Result<Properties> {
        if self.catalog().relation(object).is_some() {
            self.transaction.lock_object(object, TableLock::AccessShare, Wait::Block).await?;
        }
        if let Some(database) = self.catalog().database(object).cloned() {
            self.transaction.claim(&[Claim::DatabaseName(&database.name)]).await?;
        }
        self.transaction.claim(&[Claim::Definition(object)]).await?;
        if object != quorate_sql_schema::oids::PUBLIC && self.catalog().role(object).is_none() {
            self.header(object)?;
        }
        Ok(Properties { object, ..self.catalog().properties(object).clone() })
    }

    fn put_properties(&mut self, properties: Properties) {
        if *self.catalog().properties(properties.object) != properties {
            self.transaction.put(Object::Properties(properties.into()));
        }
    }

    pub(crate) fn header(&self, object: Oid) -> Result<Header<'_>> {
        self.catalog().header(object).ok_or_else(|| vanished(object))
    }

    pub(crate) fn require_ownership(&self, object: Oid) -> Result<()> {
        self.header(object).and_then(|it| self.check_owner(it.owner, it.noun, it.name))
    }

    fn object_named(&self, class: Class, name: &QualifiedName) -> Result<Oid> {
        match class {
            Class::Database => self.database_oid(&name.name),
            Class::Schema => Ok(self.find_schema(&name.name)?.oid),
            Class::Type => self.definition_of_type(self.find_type(ObjectKind::Type, name)?),
            Class::Domain => Ok(self.find_type(ObjectKind::Domain, name)?.oid()),
            Class::Table | Class::Sequence => Ok(self.find(name)?.oid()),
            Class::Routine(_) => unreachable!("the grammar names routines by their signatures"),
        }
    }

    fn database_oid(&self, name: &str) -> Result<Oid> {
        let found = self.catalog().database_named(name).map(|it| it.oid);
        found.ok_or_else(|| error!(INVALID_CATALOG_NAME, "database \"{name}\" does not exist"))
    }

    pub(crate) fn column_named(&self, relation: Oid, name: &str) -> Result<ColumnId> {
        let relation = self.catalog().relation(relation).ok_or_else(|| vanished(relation))?;
        let found = relation.columns().iter().find(|it| it.name == name).map(|it| it.id);
        found.ok_or_else(|| {
            error!(
                UNDEFINED_COLUMN,
                "column \"{name}\" of relation \"{}\" does not exist",
                relation.name()
            )
        })
    }
}
