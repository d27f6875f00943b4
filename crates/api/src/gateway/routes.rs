//! Maps the paths of the JSON API to methods, as etcd does.

use prost_reflect::MethodDescriptor;

use crate::proto::descriptors;

/// A path below `/v3/`, the service and the method.
pub(super) struct Route(&'static str, &'static str, &'static str);

const KV: &str = "etcdserverpb.KV";
const LEASE: &str = "etcdserverpb.Lease";
const CLUSTER: &str = "etcdserverpb.Cluster";
const MAINTENANCE: &str = "etcdserverpb.Maintenance";
const AUTH: &str = "etcdserverpb.Auth";
const LOCK: &str = "v3lockpb.Lock";
const ELECTION: &str = "v3electionpb.Election";

const ROUTES: [Route; 51] = [
    Route("kv/range", KV, "Range"),
    Route("kv/put", KV, "Put"),
    Route("kv/deleterange", KV, "DeleteRange"),
    Route("kv/txn", KV, "Txn"),
    Route("kv/compaction", KV, "Compact"),
    Route("watch", "etcdserverpb.Watch", "Watch"),
    Route("lease/grant", LEASE, "LeaseGrant"),
    Route("lease/revoke", LEASE, "LeaseRevoke"),
    Route("kv/lease/revoke", LEASE, "LeaseRevoke"),
    Route("lease/keepalive", LEASE, "LeaseKeepAlive"),
    Route("lease/timetolive", LEASE, "LeaseTimeToLive"),
    Route("kv/lease/timetolive", LEASE, "LeaseTimeToLive"),
    Route("lease/leases", LEASE, "LeaseLeases"),
    Route("kv/lease/leases", LEASE, "LeaseLeases"),
    Route("cluster/member/add", CLUSTER, "MemberAdd"),
    Route("cluster/member/remove", CLUSTER, "MemberRemove"),
    Route("cluster/member/update", CLUSTER, "MemberUpdate"),
    Route("cluster/member/list", CLUSTER, "MemberList"),
    Route("cluster/member/promote", CLUSTER, "MemberPromote"),
    Route("maintenance/alarm", MAINTENANCE, "Alarm"),
    Route("maintenance/status", MAINTENANCE, "Status"),
    Route("maintenance/defragment", MAINTENANCE, "Defragment"),
    Route("maintenance/hash", MAINTENANCE, "Hash"),
    Route("maintenance/hashkv", MAINTENANCE, "HashKV"),
    Route("maintenance/snapshot", MAINTENANCE, "Snapshot"),
    Route("maintenance/transfer-leadership", MAINTENANCE, "MoveLeader"),
    Route("maintenance/downgrade", MAINTENANCE, "Downgrade"),
    Route("auth/enable", AUTH, "AuthEnable"),
    Route("auth/disable", AUTH, "AuthDisable"),
    Route("auth/status", AUTH, "AuthStatus"),
    Route("auth/authenticate", AUTH, "Authenticate"),
    Route("auth/user/add", AUTH, "UserAdd"),
    Route("auth/user/get", AUTH, "UserGet"),
    Route("auth/user/list", AUTH, "UserList"),
    Route("auth/user/delete", AUTH, "UserDelete"),
    Route("auth/user/changepw", AUTH, "UserChangePassword"),
    Route("auth/user/grant", AUTH, "UserGrantRole"),
    Route("auth/user/revoke", AUTH, "UserRevokeRole"),
    Route("auth/role/add", AUTH, "RoleAdd"),
    Route("auth/role/get", AUTH, "RoleGet"),
    Route("auth/role/list", AUTH, "RoleList"),
    Route("auth/role/delete", AUTH, "RoleDelete"),
    Route("auth/role/grant", AUTH, "RoleGrantPermission"),
    Route("auth/role/revoke", AUTH, "RoleRevokePermission"),
    Route("lock/lock", LOCK, "Lock"),
    Route("lock/unlock", LOCK, "Unlock"),
    Route("election/campaign", ELECTION, "Campaign"),
    Route("election/proclaim", ELECTION, "Proclaim"),
    Route("election/leader", ELECTION, "Leader"),
    Route("election/observe", ELECTION, "Observe"),
    Route("election/resign", ELECTION, "Resign"),
];

/// Finds the route of a path below `/v3/`.
pub(super) fn find(path: &str) -> Option<&'static Route> {
    ROUTES.iter().find(|Route(known, ..)| *known == path)
}

impl Route {
    /// The method; `None` if this version does not implement it.
    pub(super) fn method(&self) -> Option<MethodDescriptor> {
        let Route(_, service, name) = self;
        let service = descriptors().get_service_by_name(service)?;
        service.methods().find(|method| method.name() == *name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_has_a_method() {
        for route in &ROUTES {
            assert!(route.method().is_some(), "{}", route.0);
        }
        assert!(find("kv/range").is_some() && find("kv/nothing").is_none());
    }

    #[test]
    fn every_method_of_the_services_has_a_route() {
        for service in descriptors().services() {
            for method in service.methods() {
                let known = |Route(_, of, name): &Route| {
                    (*of, *name) == (service.full_name(), method.name())
                };
                // etcd has no route for the first either, and the second is ours.
                let without = ["RangeStream", "Follow"].contains(&method.name());
                assert!(without || ROUTES.iter().any(known), "{}", method.full_name());
            }
        }
    }
}
