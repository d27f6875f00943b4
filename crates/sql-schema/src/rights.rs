//! Who may use an object: its owner, and superusers.

use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::{Catalog, Relation, RelationUse};

impl Catalog {
    /// Whether the role exists, and is a superuser.
    pub fn is_superuser(&self, user: Oid) -> bool {
        self.role(user).is_some_and(|role| role.is_superuser)
    }

    /// Whether the user has the rights of this owner.
    pub fn acts_as(&self, user: Oid, owner: Oid) -> bool {
        user == owner || self.is_superuser(user)
    }

    /// Checks that the user may run a plan with these relations.
    ///
    /// # Errors
    /// 42501.
    pub fn check_rights(&self, user: Oid, relations: &[RelationUse]) -> Result<()> {
        for used in relations {
            let Some(relation) = self.relation(used.oid) else { continue };
            let is_public = matches!(relation, Relation::Virtual(table) if !table.is_restricted);
            if !is_public && !self.acts_as(used.view_owner.unwrap_or(user), relation.owner()) {
                let message =
                    format!("permission denied for {} {}", relation.noun(), relation.name());
                return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
            }
        }
        Ok(())
    }
}
