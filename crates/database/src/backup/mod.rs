//! Backups in the format of etcd's databases: `etcdutl` and etcd itself can restore them, and their
//! backups can be restored here.
//!
//! Keys with their whole history, leases, users, roles and the registry are kept. Alarms and
//! members are not restored, because they belong to the old cluster.

mod check;
mod commands;
mod export;
mod import;
#[cfg(test)]
mod tests;

pub use check::Checked;
pub use export::{Backup, BackupError, ClusterInfo};
pub use quorate_etcd_file::Member;

pub use import::{ImportError, Imported, NewDatabase, import};

/// The bucket with the rows of the registry. It follows all buckets of etcd, which ignores it.
const REGISTRY_BUCKET: &[u8] = b"quorateRegistry";
