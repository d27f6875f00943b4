//! What keeps a role from being dropped, and the statements that free it.

use quorate_sql_parser::ddl::{Behavior, RoleName};
use quorate_sql_schema::{Address, Class, Header, Properties, oids};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result};

use crate::Context;
use crate::removal::Removal;

impl Context<'_> {
    pub(super) async fn reassign_owned(
        &mut self,
        roles: &[RoleName],
        heir: &RoleName,
    ) -> Result<()> {
        let roles = self.own_roles(roles, "reassign objects")?;
        let heir = self.new_owner(heir).await?.oid;
        for oid in self.seize_possessions(&roles).await? {
            self.edit_header(oid).set_owner(heir)?;
        }
        Ok(())
    }

    pub(super) async fn drop_owned(
        &mut self,
        roles: &[RoleName],
        behavior: Behavior,
    ) -> Result<()> {
        let roles = self.own_roles(roles, "drop objects")?;
        let mut targets = Vec::new();
        for oid in self.seize_possessions(&roles).await? {
            match self.header(oid)?.class {
                Class::Database => {}
                Class::Publication => self.remove_publication(oid).await?,
                _ => targets.push(Address::of(oid)),
            }
        }
        Removal::new(self).run(&targets, behavior).await?;
        for role in roles {
            self.remove_from_policies(role).await?;
            self.revoke_everything(role).await?;
        }
        Ok(())
    }

    /// Removes the role's privileges, and the memberships that it has granted.
    async fn revoke_everything(&mut self, role: Oid) -> Result<()> {
        let concerned = self.catalog().all_properties().filter(|it| self.mentions(it, role));
        for object in Vec::from_iter(
            concerned.map(|it| it.object).filter(|it| self.other_database(*it).is_none()),
        ) {
            let mut properties = self.claim_properties(object).await?;
            let owner = self.header(object)?.owner;
            let Properties { acl, column_acls, default_acls, .. } = &mut properties;
            let is_local = object == self.database || self.catalog().database(object).is_none();
            default_acls.retain(|it| !is_local || it.creator != role);
            let defaults = default_acls.iter_mut().filter(|_| is_local).map(|it| &mut it.acl);
            for acl in acl
                .iter_mut()
                .filter(|_| role != owner)
                .chain(column_acls.values_mut())
                .chain(defaults)
            {
                // As with REVOKE, a user takes back only its own grants.
                acl.0.retain(|it| it.grantee != role || !self.acts_as(it.grantor));
            }
            default_acls.retain(|it| !it.is_neutral_in(self.catalog(), object));
            properties.remove_unfounded(owner);
            self.put_properties(properties);
        }
        let administered = self.role(role)?.memberships.iter().filter(|it| it.is_admin);
        for group in Vec::from_iter(administered.map(|it| it.group)) {
            self.transaction.claim(&[Claim::Memberships]).await?;
            self.remove_memberships(&|it| it.group == group && it.grantor == role).await?;
            self.remove_unfounded_members(group, Behavior::Cascade).await?;
        }
        Ok(())
    }

    /// Resolves roles whose privileges the user must have.
    pub(super) fn own_roles(&self, names: &[RoleName], purpose: &str) -> Result<Vec<Oid>> {
        let resolve = |name| match self.find_role(name)? {
            role if self.acts_as(role.oid) => Ok(role.oid),
            role => {
                Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to {purpose}").with_detail(
                    format!("The current user needs the privileges of role \"{}\".", role.name),
                ))
            }
        };
        names.iter().map(resolve).collect()
    }

    /// Locks the databases of these roles, and their objects in this database.
    async fn seize_possessions(&mut self, roles: &[Oid]) -> Result<Vec<Oid>> {
        if roles.iter().any(|role| *role < oids::FIRST_FREE) {
            return Err(error!(
                DEPENDENT_OBJECTS_STILL_EXIST,
                "the objects of a built-in role are required by the database system"
            ));
        }
        let mut found = self.possessions(roles);
        found.retain(|oid| self.other_database(*oid).is_none());
        for &oid in &found {
            match self.catalog().relation(oid) {
                Some(_) => drop(self.seize(oid).await?),
                None => drop(self.claim_properties(oid).await?),
            }
        }
        found.retain(|oid| self.header(*oid).is_ok_and(|it| roles.contains(&it.owner)));
        Ok(found)
    }

    /// The objects of these roles in all databases, without indexes.
    fn possessions(&self, roles: &[Oid]) -> Vec<Oid> {
        let owned = self.catalog().headers().filter(|header| roles.contains(&header.owner));
        let mut all = Vec::from_iter(owned.map(|header| header.oid));
        all.sort_unstable();
        all
    }

    /// A line for each thing that needs the role. The first role owns the built-in objects.
    pub(super) fn ties_of(&self, role: Oid) -> Vec<String> {
        let line = |tie: &str, oid| {
            let Header { noun, name, .. } = self.catalog().header(oid)?;
            let place = self.other_database(oid).map(|name| format!(" in database {name}"));
            Some(format!("{tie} {noun} {name}{}", place.unwrap_or_default()))
        };
        let owned = self.possessions(&[role]);
        let mut lines = Vec::from_iter(owned.iter().filter_map(|oid| line("owner of", *oid)));
        for it in self.catalog().all_properties() {
            if self.mentions(it, role) && owned.binary_search(&it.object).is_err() {
                lines.extend(line("privileges for", it.object));
            }
        }
        for policy in self.policies_naming(role) {
            let place =
                self.other_database(policy.object).map(|name| format!(" in database {name}"));
            lines.push(format!("target of {}{}", self.describe(policy), place.unwrap_or_default()));
        }
        for member in self.catalog().roles().filter(|it| it.oid != role) {
            if member.memberships.iter().any(|it| it.grantor == role) {
                lines.push(format!("grantor of a membership of role {}", member.name));
            }
        }
        lines
    }

    fn mentions(&self, properties: &Properties, role: Oid) -> bool {
        let columns = self.catalog().relation(properties.object).map_or(&[][..], |it| it.columns());
        let of_columns = columns.iter().filter_map(|it| properties.column_acls.get(&it.id));
        properties.acl.iter().chain(of_columns).any(|acl| acl.names(role))
            || properties.default_acls.iter().any(|it| it.creator == role || it.acl.names(role))
    }

    /// The name of the database that contains the object, unless it is the session's.
    fn other_database(&self, object: Oid) -> Option<&str> {
        let other = self.catalog().database_with(object).filter(|oid| *oid != self.database);
        Some(&self.catalog().database(other.filter(|oid| *oid != object)?)?.name)
    }
}
