//! Roles, grants and comments.

mod password;
mod role;
