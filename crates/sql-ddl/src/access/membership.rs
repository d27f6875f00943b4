//! GRANT and REVOKE of roles. One claim orders all of them, so no two can close a cycle together.

use std::collections::BTreeSet;

use quorate_sql_parser::access::{MembershipChange, Verb};
use quorate_sql_parser::ddl::{Behavior, RoleName};
use quorate_sql_schema::{Membership, Object, Role, oids};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Oid, Result, SqlState};

use super::grant::dependent_privileges;
use crate::Context;

impl Context<'_> {
    pub(super) async fn change_memberships(&mut self, change: &MembershipChange) -> Result<()> {
        self.transaction.claim(&[Claim::Memberships]).await?;
        for group in &change.groups {
            let group = self.find_role(group)?.clone();
            let grantor = self.membership_grantor(&group, change.grantor.as_ref())?;
            for member in &change.members {
                let mut member = self.claim_role(self.find_role(member)?.oid).await?;
                self.change_membership(&mut member, &group, grantor, change).await?;
                self.transaction.put(Object::Role(member.into()));
            }
            let behavior = if let Verb::Revoke(it) = change.verb { it } else { Behavior::Restrict };
            self.remove_unfounded_members(group.oid, behavior).await?;
        }
        Ok(())
    }

    fn membership_grantor(&self, group: &Role, stated: Option<&RoleName>) -> Result<Oid> {
        let name = &group.name;
        if group.oid == oids::DATABASE_OWNER {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "role \"{name}\" cannot have explicit members"
            ));
        }
        let grantor = match stated {
            _ if group.is_superuser && !self.is_superuser() => None,
            None => self.rights().administrator_of(group.oid),
            Some(stated) => Some(self.find_role(stated)?.oid).filter(|it| {
                self.acts_as(*it) && self.administrators(group.oid, None).contains(it)
            }),
        };
        grantor.ok_or_else(|| {
            let needed = if group.is_superuser { "SUPERUSER" } else { "the ADMIN option on it" };
            error!(INSUFFICIENT_PRIVILEGE, "permission denied to grant or revoke role \"{name}\"")
                .with_detail(format!("The grantor needs {needed}."))
        })
    }

    async fn change_membership(
        &mut self,
        member: &mut Role,
        group: &Role,
        grantor: Oid,
        change: &MembershipChange,
    ) -> Result<()> {
        let MembershipChange { verb, is_admin, inherits, can_set, .. } = *change;
        if is_admin == Some(true)
            && grantor != oids::FIRST_ROLE
            && !self.administrators(group.oid, Some(member.oid)).contains(&grantor)
        {
            let message = "the ADMIN option cannot go back to the role from which it came";
            return Err(error!(INVALID_GRANT_OPERATION, "{message}"));
        }
        let (name, memberships) = (&member.name, &mut member.memberships);
        let place =
            memberships.iter().position(|it| it.group == group.oid && it.grantor == grantor);
        let membership = match (verb, place) {
            (Verb::Revoke(_), None) => {
                let (group, grantor) = (&group.name, &self.role(grantor)?.name);
                let message = format!(
                    "role \"{name}\" has not been granted membership in role \"{group}\" by role \"{grantor}\""
                );
                self.notices.push(Notice::warning(SqlState::WARNING, message));
                return Ok(());
            }
            (Verb::Revoke(_), Some(place)) if is_admin.or(inherits).or(can_set).is_none() => {
                memberships.remove(place);
                return Ok(());
            }
            (_, Some(place)) => &mut memberships[place],
            _ if self.catalog().rights(group.oid, self.database).is_member_of(member.oid) => {
                return Err(error!(
                    INVALID_GRANT_OPERATION,
                    "role \"{}\" is a member of role \"{name}\"", group.name
                ));
            }
            (Verb::Grant, None) => memberships.push_mut(Membership {
                oid: self.transaction.new_oid().await?,
                group: group.oid,
                grantor,
                is_admin: false,
                inherits: member.inherits,
                can_set: true,
            }),
        };
        membership.is_admin = is_admin.unwrap_or(membership.is_admin);
        membership.inherits = inherits.unwrap_or(membership.inherits);
        membership.can_set = can_set.unwrap_or(membership.can_set);
        Ok(())
    }

    /// The roles whose ADMIN option goes back to the first superuser. So two roles cannot keep the
    /// option by granting it to each other. No path may lead through the role `avoided`.
    fn administrators(&self, group: Oid, avoided: Option<Oid>) -> BTreeSet<Oid> {
        let (mut found, mut pending) = (BTreeSet::new(), vec![oids::FIRST_ROLE]);
        while let Some(grantor) = pending.pop() {
            if Some(grantor) != avoided && found.insert(grantor) {
                pending.extend(
                    self.roles_with(&|it| {
                        it.group == group && it.grantor == grantor && it.is_admin
                    }),
                );
            }
        }
        found
    }

    /// Handles the members whose grantor has lost the ADMIN option.
    pub(super) async fn remove_unfounded_members(
        &mut self,
        group: Oid,
        behavior: Behavior,
    ) -> Result<()> {
        let administrators = self.administrators(group, None);
        let is_unfounded =
            |it: &Membership| it.group == group && !administrators.contains(&it.grantor);
        if behavior == Behavior::Restrict && !self.roles_with(&is_unfounded).is_empty() {
            return Err(dependent_privileges());
        }
        self.remove_memberships(&is_unfounded).await
    }

    pub(super) async fn remove_memberships(
        &mut self,
        matches: &(dyn Fn(&Membership) -> bool + Sync),
    ) -> Result<()> {
        for member in self.roles_with(matches) {
            let mut member = self.claim_role(member).await?;
            member.memberships.retain(|it| !matches(it));
            self.transaction.put(Object::Role(member.into()));
        }
        Ok(())
    }

    fn roles_with(&self, matches: &dyn Fn(&Membership) -> bool) -> Vec<Oid> {
        self.catalog()
            .roles()
            .filter(|it| it.memberships.iter().any(matches))
            .map(|it| it.oid)
            .collect()
    }
}
