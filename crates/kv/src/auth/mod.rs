//! Users, roles and permissions, as in etcd.
//!
//! A role has permissions to read or write ranges of keys, and a user has the permissions of all
//! its roles. Users with the role `root` may do everything. While authentication is off, everybody
//! may do everything.
//!
//! ```text
//! api     checks a password or token, and makes a Requester: the user, and the revision of the
//!         authentication data with which it was checked
//! log     has each command with its requester
//! apply   checks the requester against the current data: it is valid as long as the user's own
//!         credentials have not changed. Permissions are always the current ones
//! ```
//!
//! All of this is deterministic: each member refuses the same commands. Passwords never get here,
//! only their hashes.
//!
//! Each change copies and stores all users and roles. That is fast for thousands of them, but not
//! for millions.

mod apply;
mod check;
mod codec;
mod command;
mod error;
mod intervals;
mod restoration;

use std::collections::{BTreeMap, BTreeSet};

pub use command::{AuthCommand, PasswordHash, Permission, PermissionKind};
pub use error::AuthError;
use intervals::Intervals;
pub use restoration::Restoration;

use crate::request::KeyRange;

/// The user that must exist, with the role `root`, before authentication can be enabled.
pub const ROOT_USER: &str = "root";
/// The role that permits everything.
pub const ROOT_ROLE: &str = "root";

/// The users and roles of the cluster.
///
/// Invariants:
/// - Each role of a user exists, except `root`, which need not.
/// - `User::access` is the union of the permissions of the user's roles.
/// - While authentication is on, the user `root` exists and has the role `root`, unless a
///   [`Restoration`] had none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    pub(crate) enabled: bool,
    pub(crate) revision: u64,
    pub(crate) users: BTreeMap<String, User>,
    pub(crate) roles: BTreeMap<String, Role>,
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub(crate) password: Option<PasswordHash>,
    pub(crate) roles: BTreeSet<String>,
    /// The revision of [`Auth`] that the last change of the password created, or the user itself.
    pub(crate) credentials_revision: u64,
    /// Derived from the roles.
    access: Access,
}

/// A role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    pub(crate) permissions: BTreeMap<KeyRange, PermissionKind>,
}

/// The keys that a user may read and write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Access {
    read: Intervals,
    write: Intervals,
}

/// The user who sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requester {
    /// The name of the user.
    pub user: String,
    /// The [revision](Auth::revision) of the data with which the user's credentials were checked.
    pub auth_revision: u64,
}

impl Default for Auth {
    /// Authentication is off, and there are no users. As in etcd, the revision is 1.
    fn default() -> Self {
        Auth { enabled: false, revision: 1, users: BTreeMap::new(), roles: BTreeMap::new() }
    }
}

impl Auth {
    /// Whether requests need a user and permissions.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Rises with every change of users and roles, and when authentication is disabled, as in etcd.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// All users, by name.
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// The user with this name.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// All roles, by name.
    pub fn roles(&self) -> &BTreeMap<String, Role> {
        &self.roles
    }

    /// The role with this name.
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name)
    }
}

impl User {
    /// The hash of the password. Without one, the user can only be authenticated by a certificate.
    pub fn password(&self) -> Option<&PasswordHash> {
        self.password.as_ref()
    }

    /// The names of the user's roles.
    pub fn roles(&self) -> &BTreeSet<String> {
        &self.roles
    }

    /// The oldest [revision](Auth::revision) whose tokens are valid for this user.
    pub fn credentials_revision(&self) -> u64 {
        self.credentials_revision
    }

    /// Whether the user may do everything.
    pub fn is_root(&self) -> bool {
        self.roles.contains(ROOT_ROLE)
    }
}

impl Role {
    /// The permissions, by key and end of the range. The role `root` needs none.
    pub fn permissions(&self) -> impl Iterator<Item = Permission> + '_ {
        let permission = |(range, kind): (&KeyRange, &PermissionKind)| Permission {
            kind: *kind,
            range: range.clone(),
        };
        self.permissions.iter().map(permission)
    }
}
