//! Random requests over few keys, leases, users and roles, so that they often meet.

use bytes::Bytes;
use quorate_fuzz::Random;
use testkit::cluster::proto::{authpb, etcdserverpb as wire};

use super::super::auth::{AuthCall, PASSWORDS, ROOT};
use super::super::call::Call;
use wire::compare::TargetUnion;
use wire::request_op::Request;

pub(super) const KEYS: [&str; 6] = ["a", "a/1", "b", "b/1", "c", "d"];
/// Each begins at a key, and is not empty.
pub(super) const RANGES: [(&str, &str); 6] =
    [("a", "b"), ("a", "c"), ("a/1", "b/1"), ("b", "c"), ("b", "\0"), ("c", "e")];
pub(super) const USERS: [&str; 3] = ["alice", "bob", "carol"];
pub(super) const ROLES: [&str; 3] = ["red", "green", "blue"];
pub(super) const LEASES: [i64; 3] = [1, 2, 3];

/// Draws requests for a store at a revision.
pub(super) struct Requests<'a> {
    pub(super) rng: &'a mut Random,
    pub(super) revision: i64,
}

pub(super) fn add_user(name: &str, password: Option<&str>) -> AuthCall {
    AuthCall::UserAdd(wire::AuthUserAddRequest {
        name: name.into(),
        password: password.unwrap_or_default().into(),
        options: Some(authpb::UserAddOptions { no_password: password.is_none() }),
        ..Default::default()
    })
}

pub(super) fn grant_role(user: &str, role: &str) -> AuthCall {
    AuthCall::UserGrantRole(wire::AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
}

impl Requests<'_> {
    /// A request for keys or leases.
    pub(super) fn data(&mut self) -> Call {
        match self.rng.below(20) {
            0..6 => Call::Put(self.put()),
            6..8 => Call::DeleteRange(self.delete()),
            8..16 => Call::Txn(self.transaction(2)),
            16..19 => {
                let ttl = self.rng.pick(&[3600, 7200, 9000, i64::MAX]);
                Call::LeaseGrant(wire::LeaseGrantRequest { id: self.rng.pick(&LEASES), ttl })
            }
            _ => Call::LeaseRevoke(wire::LeaseRevokeRequest { id: self.rng.pick(&LEASES) }),
        }
    }

    pub(super) fn compaction(&mut self) -> Call {
        Call::Compact(wire::CompactionRequest { revision: self.near_revision(), physical: false })
    }

    pub(super) fn alarm(&mut self) -> Call {
        use wire::AlarmType::{Corrupt, Nospace};
        use wire::alarm_request::AlarmAction::{Activate, Deactivate};
        Call::Alarm(wire::AlarmRequest {
            action: self.rng.pick(&[Activate, Deactivate, Deactivate]).into(),
            member_id: self.rng.pick(&[7, 7, 7, 8]),
            alarm: self.rng.pick(&[Nospace, Nospace, Corrupt]).into(),
        })
    }

    /// A change of users or roles. `root` keeps a password, so that the test can always log in.
    pub(super) fn access(&mut self) -> AuthCall {
        let (user, password) = (self.rng.pick(&USERS), self.rng.pick(&PASSWORDS));
        let name = if self.rng.chance(150) { ROOT } else { user }.to_owned();
        let role = if self.rng.chance(100) { ROOT } else { self.rng.pick(&ROLES) }.to_owned();
        match self.rng.below(20) {
            0..2 => add_user(user, self.rng.chance(800).then_some(password)),
            2 => AuthCall::UserDelete(wire::AuthUserDeleteRequest { name }),
            3..6 => {
                let is_empty = name != ROOT && self.rng.chance(200);
                AuthCall::UserChangePassword(wire::AuthUserChangePasswordRequest {
                    password: if is_empty { "" } else { password }.into(),
                    name,
                    ..Default::default()
                })
            }
            6..8 => grant_role(&name, &role),
            8 => AuthCall::UserRevokeRole(wire::AuthUserRevokeRoleRequest { name, role }),
            9 => AuthCall::RoleAdd(wire::AuthRoleAddRequest { name: role }),
            10 => AuthCall::RoleDelete(wire::AuthRoleDeleteRequest { role }),
            11..15 => self.grant_permission(&role),
            15..17 => {
                let (key, range_end) = self.keys();
                let request = wire::AuthRoleRevokePermissionRequest { role, key, range_end };
                AuthCall::RoleRevokePermission(request)
            }
            17..19 => AuthCall::AuthEnable(wire::AuthEnableRequest {}),
            _ => AuthCall::AuthDisable(wire::AuthDisableRequest {}),
        }
    }

    /// Some permissions have an empty range, or a type that does not exist.
    pub(super) fn grant_permission(&mut self, role: &str) -> AuthCall {
        let (mut key, range_end) = self.keys();
        if self.rng.chance(60) {
            key = self.rng.pick(&["", "z"]).into();
        }
        let perm_type = if self.rng.chance(40) { 3 } else { self.rng.pick(&[0, 1, 1, 2, 2]) };
        let perm = Some(authpb::Permission { perm_type, key, range_end });
        AuthCall::RoleGrantPermission(wire::AuthRoleGrantPermissionRequest {
            name: role.into(),
            perm,
        })
    }

    /// A key alone, or a range.
    fn keys(&mut self) -> (Bytes, Bytes) {
        let (key, range_end) = match self.rng.chance(500) {
            true => (self.rng.pick(&KEYS), ""),
            false => self.rng.pick(&RANGES),
        };
        (key.into(), range_end.into())
    }

    /// Mostly a recent revision, and sometimes the next one.
    fn near_revision(&mut self) -> i64 {
        (self.revision + 1 - self.rng.below(8) as i64).max(1)
    }

    fn value(&mut self) -> Bytes {
        self.rng.pick(&["", "x", "y", "z"]).into()
    }

    fn put(&mut self) -> wire::PutRequest {
        let [ignore_value, ignore_lease] = [150, 150].map(|chance| self.rng.chance(chance));
        let has_lease = !ignore_lease && self.rng.chance(350);
        wire::PutRequest {
            key: self.rng.pick(&KEYS).into(),
            value: if ignore_value { Bytes::new() } else { self.value() },
            lease: if has_lease { self.rng.pick(&LEASES) } else { 0 },
            prev_kv: self.rng.chance(300),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> wire::DeleteRangeRequest {
        let (key, range_end) = self.keys();
        wire::DeleteRangeRequest { key, range_end, prev_kv: self.rng.chance(300) }
    }

    fn transaction(&mut self, depth: usize) -> wire::TxnRequest {
        wire::TxnRequest {
            compare: (0..self.rng.pick(&[0, 0, 1, 2])).map(|_| self.comparison()).collect(),
            success: (0..self.rng.pick(&[1, 1, 2, 3])).map(|_| self.operation(depth)).collect(),
            failure: (0..self.rng.pick(&[0, 1, 1])).map(|_| self.operation(depth)).collect(),
        }
    }

    fn operation(&mut self, depth: usize) -> wire::RequestOp {
        let request = match self.rng.below(10) {
            0..2 => {
                let (key, range_end) = self.keys();
                let revision = if self.rng.chance(400) { self.near_revision() } else { 0 };
                Request::RequestRange(wire::RangeRequest {
                    key,
                    range_end,
                    revision,
                    ..Default::default()
                })
            }
            2 => {
                // etcd can crash if a transaction puts a key that such a range has deleted.
                let delete = self.delete();
                let range_end =
                    if delete.range_end == "\0" { "z".into() } else { delete.range_end };
                Request::RequestDeleteRange(wire::DeleteRangeRequest { range_end, ..delete })
            }
            3..6 if depth > 0 => Request::RequestTxn(self.transaction(depth - 1)),
            _ => Request::RequestPut(self.put()),
        };
        wire::RequestOp { request: Some(request) }
    }

    /// Some comparisons have a result or target that does not exist, or the wrong operand.
    fn comparison(&mut self) -> wire::Compare {
        let (key, range_end) = self.keys();
        let operands = [
            TargetUnion::Version(self.rng.pick(&[0, 1, 2])),
            TargetUnion::CreateRevision(self.near_revision()),
            TargetUnion::ModRevision(self.near_revision()),
            TargetUnion::Value(self.value()),
            TargetUnion::Lease(self.rng.pick(&LEASES)),
        ];
        let operand = self.rng.below(operands.len());
        let target = if self.rng.chance(100) { self.rng.below(6) } else { operand } as i32;
        let result = if self.rng.chance(50) { 4 } else { self.rng.below(4) } as i32;
        wire::Compare {
            result,
            target,
            key,
            range_end,
            target_union: Some(operands[operand].clone()),
        }
    }
}
