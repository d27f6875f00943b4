//! The endpoints: functions from a call to a reply. `http/routes.rs` gives each its path.

pub(crate) mod acl;
pub(crate) mod agent;
pub(crate) mod catalog;
pub(crate) mod certificates;
pub(crate) mod cluster;
pub(crate) mod events;
pub(crate) mod kv;
pub(crate) mod mesh;
pub(crate) mod queries;
pub(crate) mod sessions;
pub(crate) mod txn;
