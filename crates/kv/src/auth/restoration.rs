//! Rebuilds users and roles from a backup.

use super::apply::is_grantable;
use super::{Auth, PasswordHash, Permission, PermissionKind, ROOT_ROLE, Role, User};

/// Builds users and roles at the revision that a backup has. Commands cannot do that: each raises
/// the revision, and tokens from before the backup name the revisions of the old cluster.
///
/// Add all roles before the users.
#[derive(Debug)]
pub struct Restoration {
    auth: Auth,
}

impl Restoration {
    /// Begins without users and roles, and with authentication off. The lowest revision is 1.
    pub fn at(revision: u64) -> Self {
        Self { auth: Auth { revision: revision.max(1), ..Auth::default() } }
    }

    /// Adds a role. Permissions for the same range add up. Returns the permissions that were left
    /// out, because their key or their range is empty.
    pub fn add_role(
        &mut self,
        name: String,
        permissions: impl IntoIterator<Item = Permission>,
    ) -> Vec<Permission> {
        let (kept, left_out): (Vec<_>, _) =
            permissions.into_iter().partition(|permission| is_grantable(&permission.range));
        let mut role = Role::default();
        for Permission { kind, range } in kept {
            let granted = role.permissions.entry(range).or_insert(kind);
            if *granted != kind {
                *granted = PermissionKind::ReadWrite;
            }
        }
        self.auth.roles.insert(name, role);
        left_out
    }

    /// Adds a user whose tokens are valid from `credentials_revision` on, or from the backup's
    /// revision if that is lower. Returns the roles that were left out, because they do not exist.
    pub fn add_user(
        &mut self,
        name: String,
        password: Option<PasswordHash>,
        roles: impl IntoIterator<Item = String>,
        credentials_revision: u64,
    ) -> Vec<String> {
        let exists = |role: &String| role == ROOT_ROLE || self.auth.roles.contains_key(role);
        let (kept, left_out): (Vec<_>, _) = roles.into_iter().partition(exists);
        let credentials_revision = credentials_revision.min(self.auth.revision);
        let roles = kept.into_iter().collect();
        let user = User { password, roles, credentials_revision, ..User::default() };
        self.auth.users.insert(name, user);
        left_out
    }

    /// Turns authentication on, even without a user `root`: the backup's keys stay protected.
    pub fn enable(&mut self) {
        self.auth.enabled = true;
    }

    /// The users and roles.
    pub fn finish(mut self) -> Auth {
        self.auth.derive_access(|_, _| true);
        self.auth
    }
}
