//! Applies changes of users and roles. The checks have etcd's order.

use std::collections::BTreeSet;

use super::intervals::Intervals;
use super::{Access, Auth, AuthCommand, AuthError, PasswordHash, Permission};
use super::{ROOT_ROLE, ROOT_USER, Role, User};
use crate::request::KeyRange;

impl Auth {
    /// Applies a change. After an error nothing has changed.
    ///
    /// # Errors
    /// The texts of [`AuthError`] say what is wrong.
    pub fn apply(&mut self, command: &AuthCommand) -> Result<(), AuthError> {
        match command {
            AuthCommand::Enable => self.enable(),
            AuthCommand::Disable => {
                if self.enabled {
                    self.enabled = false;
                    self.revision += 1;
                }
                Ok(())
            }
            AuthCommand::UserAdd { name, password } => self.add_user(name, password.as_ref()),
            AuthCommand::UserDelete { name } => self.delete_user(name),
            AuthCommand::UserChangePassword { name, password } => {
                self.change_password(name, password)
            }
            AuthCommand::UserGrantRole { user, role } => self.grant_role(user, role),
            AuthCommand::UserRevokeRole { user, role } => self.revoke_role(user, role),
            AuthCommand::RoleAdd { name } => self.add_role(name),
            AuthCommand::RoleDelete { name } => self.delete_role(name),
            AuthCommand::RoleGrantPermission { role, permission } => {
                self.grant_permission(role, permission)
            }
            AuthCommand::RoleRevokePermission { role, range } => {
                self.revoke_permission(role, range)
            }
        }
    }

    /// As in etcd, this does not raise the revision.
    fn enable(&mut self) -> Result<(), AuthError> {
        if !self.enabled {
            let root = self.users.get(ROOT_USER).ok_or(AuthError::RootUserNotFound)?;
            if !root.is_root() {
                return Err(AuthError::RootRoleNotGranted);
            }
            self.enabled = true;
        }
        Ok(())
    }

    fn add_user(&mut self, name: &str, password: Option<&PasswordHash>) -> Result<(), AuthError> {
        if name.is_empty() {
            return Err(AuthError::UserEmpty);
        }
        if self.users.contains_key(name) {
            return Err(AuthError::UserExists);
        }
        self.revision += 1;
        let user = User {
            password: password.cloned(),
            credentials_revision: self.revision,
            ..User::default()
        };
        self.users.insert(name.to_owned(), user);
        Ok(())
    }

    fn delete_user(&mut self, name: &str) -> Result<(), AuthError> {
        if self.enabled && name == ROOT_USER {
            return Err(AuthError::InvalidManagement);
        }
        self.users.remove(name).ok_or(AuthError::UserNotFound)?;
        self.revision += 1;
        Ok(())
    }

    fn change_password(&mut self, name: &str, password: &PasswordHash) -> Result<(), AuthError> {
        let user = self.users.get_mut(name).ok_or(AuthError::UserNotFound)?;
        self.revision += 1;
        user.credentials_revision = self.revision;
        if let Some(current) = &mut user.password {
            *current = password.clone();
        }
        Ok(())
    }

    fn grant_role(&mut self, user: &str, role: &str) -> Result<(), AuthError> {
        let granted = self.users.get_mut(user).ok_or(AuthError::UserNotFound)?;
        if role != ROOT_ROLE && !self.roles.contains_key(role) {
            return Err(AuthError::RoleNotFound);
        }
        if granted.roles.insert(role.to_owned()) {
            self.revision += 1;
            self.derive_access(|name, _| name == user);
        }
        Ok(())
    }

    fn revoke_role(&mut self, user: &str, role: &str) -> Result<(), AuthError> {
        if self.enabled && user == ROOT_USER && role == ROOT_ROLE {
            return Err(AuthError::InvalidManagement);
        }
        let revoked = self.users.get_mut(user).ok_or(AuthError::UserNotFound)?;
        if !revoked.roles.remove(role) {
            return Err(AuthError::RoleNotGranted);
        }
        self.revision += 1;
        self.derive_access(|name, _| name == user);
        Ok(())
    }

    fn add_role(&mut self, name: &str) -> Result<(), AuthError> {
        if name.is_empty() {
            return Err(AuthError::RoleEmpty);
        }
        if self.roles.contains_key(name) {
            return Err(AuthError::RoleExists);
        }
        self.roles.insert(name.to_owned(), Role::default());
        self.revision += 1;
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Result<(), AuthError> {
        if self.enabled && name == ROOT_ROLE {
            return Err(AuthError::InvalidManagement);
        }
        self.roles.remove(name).ok_or(AuthError::RoleNotFound)?;
        let holders = self.users.iter_mut().filter_map(|(user, holder)| {
            let held = holder.roles.remove(name);
            held.then(|| user.clone())
        });
        let holders: BTreeSet<String> = holders.collect();
        self.revision += 1;
        self.derive_access(|user, _| holders.contains(user));
        Ok(())
    }

    fn grant_permission(&mut self, name: &str, granted: &Permission) -> Result<(), AuthError> {
        if !is_grantable(&granted.range) {
            return Err(AuthError::InvalidManagement);
        }
        let role = self.roles.get_mut(name).ok_or(AuthError::RoleNotFound)?;
        role.permissions.insert(granted.range.clone(), granted.kind);
        self.revision += 1;
        self.derive_access(|_, user| user.roles.contains(name));
        Ok(())
    }

    fn revoke_permission(&mut self, name: &str, range: &KeyRange) -> Result<(), AuthError> {
        let role = self.roles.get_mut(name).ok_or(AuthError::RoleNotFound)?;
        role.permissions.remove(range).ok_or(AuthError::PermissionNotGranted)?;
        self.revision += 1;
        self.derive_access(|_, user| user.roles.contains(name));
        Ok(())
    }

    /// Computes the access of these users from their roles.
    pub(super) fn derive_access(&mut self, concerned: impl Fn(&str, &User) -> bool) {
        for (name, user) in &mut self.users {
            if !concerned(name, user) {
                continue;
            }
            let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
            let permissions = roles.flat_map(|role| &role.permissions);
            let reads = permissions.clone().filter(|(_, kind)| kind.reads());
            let writes = permissions.filter(|(_, kind)| kind.writes());
            user.access = Access {
                read: Intervals::union(reads.map(|(range, _)| range)),
                write: Intervals::union(writes.map(|(range, _)| range)),
            };
        }
    }
}

/// Whether a permission can have this range: a key, or a range that is not empty. An end of a
/// single zero byte means all later keys.
pub(super) fn is_grantable(range: &KeyRange) -> bool {
    let KeyRange { key, range_end } = range;
    !key.is_empty() && (range_end.is_empty() || key < range_end || range_end == &[0])
}
