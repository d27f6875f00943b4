//! Roles, and what they may do.

mod acl;
mod rights;
mod role;

pub use acl::{Acl, AclItem, Privileges, Securable};
pub use rights::{Rights, ignores_grants};
pub use role::{Membership, Role};
