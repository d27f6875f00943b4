//! What etcd stores in the buckets of its database.

mod key_count;
mod metadata;
mod read;
mod records;
mod revision;
mod status;
mod write;

pub use metadata::{Configuration, Downgrade, Member, Metadata};
pub use read::{KeyRecords, Leases};
pub use records::{
    Alarm, AlarmKind, KeyValue, Lease, Permission, PermissionKind, Role, User, UserOptions,
};
pub use revision::{KeyRecord, Revision};
pub use status::Status;

/// etcd's buckets, in the order in which they are in a database.
const ALARM: &str = "alarm";
const AUTH: &str = "auth";
const AUTH_ROLES: &str = "authRoles";
const AUTH_USERS: &str = "authUsers";
const CLUSTER: &str = "cluster";
const KEY: &str = "key";
const LEASE: &str = "lease";
const MEMBERS: &str = "members";
const MEMBERS_REMOVED: &str = "members_removed";
const META: &str = "meta";

/// Keys in the buckets `meta`, `auth` and `cluster`.
const CONFIGURATION: &str = "confState";
const CONSISTENT_INDEX: &str = "consistent_index";
const FINISHED_COMPACTION: &str = "finishedCompactRev";
const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
const STORAGE_VERSION: &str = "storageVersion";
const TERM: &str = "term";
const AUTH_ENABLED: &str = "authEnabled";
const AUTH_REVISION: &str = "authRevision";
const CLUSTER_VERSION: &str = "clusterVersion";
const DOWNGRADE: &str = "downgrade";
