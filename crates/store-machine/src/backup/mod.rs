//! Backups in the format of etcd's databases: `etcdutl` and etcd itself can restore them, and their
//! backups can be restored here.
//!
//! Keys with their whole history, leases, users, roles, alarms and the registry are kept. Members
//! are not restored, because they belong to the old cluster.
//!
//! etcd logs a request before it checks permissions and alarms, and its checks differ from ours and
//! between its releases. So the entries of its log pass a model of these checks, not our own:
//!
//! ```text
//! replay      takes each request through admission, then to the store or to accounts
//! admission   etcd's alarms, and the permissions that each request needs
//! accounts    etcd's users and roles
//! version     what each release checks
//! ```
//!
//! A backup omits the alarms that Quorate's members raised themselves, because new members raise
//! their own.

mod accounts;
mod admission;
mod check;
mod commands;
mod consul;
mod credentials;
mod export;
mod import;
mod replay;
mod report;
#[cfg(test)]
mod tests;
mod version;

use quorate_kv::auth::Auth;

pub use check::Checked;
pub use consul::ConsulCounts;
pub use export::{Backup, BackupError, ClusterInfo};
pub(crate) use import::RAISED_REVISION_MAX;
pub use import::{ImportError, Imported, NewDatabase, import};
pub use quorate_etcd_file::Member;
pub use report::{Report, Warning};
pub use version::{EtcdVersion, VersionError};

/// The bucket with the rows of the registry. It follows all other buckets. etcd ignores it.
const REGISTRY_BUCKET: &[u8] = b"quorateRegistry";

/// The users and roles in a database file of etcd. Adds to `warnings` what it has to leave out.
pub fn users_of(metadata: &quorate_etcd_file::Metadata, warnings: &mut Vec<Warning>) -> Auth {
    accounts::Accounts::of(metadata).into_auth(&Default::default(), warnings)
}
