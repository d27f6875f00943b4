//! The table of routes, and the right that each needs while authentication is on.

use quorate_kv::auth::{Auth, AuthError, Requester};

/// What a route requires of its caller. The role `root` has every right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Nothing, not even a valid token.
    Open,
    /// No user, but a token must be valid if there is one.
    ValidOrNoToken,
    /// A user, or the name in a verified certificate.
    User,
    /// The role `root`.
    Root,
    /// Permission to read the keys.
    Read,
    /// Permission to write the keys; for `prev_kv` also to read them.
    Write,
    /// Permission to read and write the keys.
    ReadWrite,
    /// A user, with permission to read the keys of the leases if the answer lists keys or leases.
    LeaseRead,
    /// A user, with permission to write the keys of the lease.
    LeaseWrite,
    /// The named user, or a user with the named role.
    Own,
    /// A transaction needs the rights of its parts. Alarms need a user, and `root` to change them.
    ByContent,
}

/// Every route of the client port. A path of the JSON API has the right of its method. The most
/// frequent routes come first.
pub const ROUTES: &[(&str, Access)] = &[
    ("/etcdserverpb.KV/Range", Access::Read),
    ("/etcdserverpb.KV/Put", Access::Write),
    ("/etcdserverpb.KV/Txn", Access::ByContent),
    ("/etcdserverpb.KV/DeleteRange", Access::Write),
    ("/etcdserverpb.KV/RangeStream", Access::Read),
    ("/etcdserverpb.KV/Compact", Access::Root),
    ("/etcdserverpb.Watch/Watch", Access::Read),
    ("/etcdserverpb.Lease/LeaseGrant", Access::User),
    ("/etcdserverpb.Lease/LeaseRevoke", Access::LeaseWrite),
    ("/etcdserverpb.Lease/LeaseKeepAlive", Access::LeaseWrite),
    ("/etcdserverpb.Lease/LeaseTimeToLive", Access::LeaseRead),
    ("/etcdserverpb.Lease/LeaseLeases", Access::LeaseRead),
    ("/etcdserverpb.Cluster/MemberList", Access::User),
    ("/etcdserverpb.Cluster/MemberAdd", Access::Root),
    ("/etcdserverpb.Cluster/MemberRemove", Access::Root),
    ("/etcdserverpb.Cluster/MemberUpdate", Access::Root),
    ("/etcdserverpb.Cluster/MemberPromote", Access::Root),
    ("/etcdserverpb.Maintenance/Status", Access::User),
    ("/etcdserverpb.Maintenance/Alarm", Access::ByContent),
    ("/etcdserverpb.Maintenance/Defragment", Access::Root),
    ("/etcdserverpb.Maintenance/Hash", Access::Root),
    ("/etcdserverpb.Maintenance/HashKV", Access::Root),
    ("/etcdserverpb.Maintenance/Snapshot", Access::Root),
    ("/etcdserverpb.Maintenance/MoveLeader", Access::Root),
    ("/etcdserverpb.Maintenance/Downgrade", Access::Root),
    ("/etcdserverpb.Auth/Authenticate", Access::Open),
    ("/etcdserverpb.Auth/AuthStatus", Access::ValidOrNoToken),
    ("/etcdserverpb.Auth/UserGet", Access::Own),
    ("/etcdserverpb.Auth/RoleGet", Access::Own),
    ("/etcdserverpb.Auth/AuthEnable", Access::Root),
    ("/etcdserverpb.Auth/AuthDisable", Access::Root),
    ("/etcdserverpb.Auth/UserAdd", Access::Root),
    ("/etcdserverpb.Auth/UserList", Access::Root),
    ("/etcdserverpb.Auth/UserDelete", Access::Root),
    ("/etcdserverpb.Auth/UserChangePassword", Access::Root),
    ("/etcdserverpb.Auth/UserGrantRole", Access::Root),
    ("/etcdserverpb.Auth/UserRevokeRole", Access::Root),
    ("/etcdserverpb.Auth/RoleAdd", Access::Root),
    ("/etcdserverpb.Auth/RoleList", Access::Root),
    ("/etcdserverpb.Auth/RoleDelete", Access::Root),
    ("/etcdserverpb.Auth/RoleGrantPermission", Access::Root),
    ("/etcdserverpb.Auth/RoleRevokePermission", Access::Root),
    ("/v3lockpb.Lock/Lock", Access::ReadWrite),
    ("/v3lockpb.Lock/Unlock", Access::Write),
    ("/v3electionpb.Election/Campaign", Access::ReadWrite),
    ("/v3electionpb.Election/Proclaim", Access::ReadWrite),
    ("/v3electionpb.Election/Resign", Access::ReadWrite),
    ("/v3electionpb.Election/Leader", Access::Read),
    ("/v3electionpb.Election/Observe", Access::Read),
    ("/quorate.Migration/Follow", Access::Root),
    ("/grpc.health.v1.Health/Check", Access::Open),
    ("/grpc.health.v1.Health/Watch", Access::Open),
    // HTTP pages. The console checks its user itself.
    ("/health", Access::Open),
    ("/livez", Access::Open),
    ("/livez/{check}", Access::Open),
    ("/readyz", Access::Open),
    ("/readyz/{check}", Access::Open),
    ("/metrics", Access::Open),
    ("/version", Access::Open),
    ("/debug/vars", Access::Open),
    ("/", Access::Open),
    ("/console", Access::Open),
    ("/console/", Access::Open),
    ("/console/console.js", Access::Open),
    ("/console/style.css", Access::Open),
    ("/console/icon.svg", Access::Open),
    ("/console/manual", Access::Open),
    ("/console/api/session", Access::Open),
    ("/console/api/stream", Access::User),
    ("/console/api/history", Access::User),
    ("/console/api/leader", Access::Root),
    ("/console/api/registry", Access::Root),
];

impl Access {
    /// A method that is not listed is for `root` only.
    pub(super) fn of(path: &str) -> Self {
        ROUTES.iter().find(|(route, _)| *route == path).map_or(Self::Root, |(_, access)| *access)
    }

    /// Whether the caller is checked before the method gets the request. The other methods check
    /// permissions together with the data, which gives etcd's order of errors.
    pub(super) fn is_checked_first(self) -> bool {
        matches!(self, Self::User | Self::Root | Self::LeaseRead | Self::LeaseWrite)
    }

    /// Checks the part of the right that does not depend on the request.
    pub(super) fn check(self, auth: &Auth, who: Option<&Requester>) -> Result<(), AuthError> {
        if self == Self::Root {
            return auth.check_root(who);
        }
        match auth.check_requester(who) {
            // As in etcd, a verified certificate suffices.
            Ok(_) | Err(AuthError::NotEnabled | AuthError::UserNotFound) => Ok(()),
            Err(error) if self.is_checked_first() => Err(error),
            Err(_) => Ok(()),
        }
    }
}
