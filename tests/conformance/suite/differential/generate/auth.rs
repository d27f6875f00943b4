//! Generates users, roles and permissions, and chooses who makes each call.
//!
//! Two requests are never generated, because the users of both sides would differ on purpose after
//! them (`docs/store/compatibility.md`): a new user with a hash but no password, and a
//! repeated grant that etcd would add beside the first one ([`Users::may_be_duplicated`]).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use testkit::cluster::proto::authpb::{Permission, UserAddOptions, permission::Type};
use testkit::cluster::proto::etcdserverpb as wire;

use super::Generator;
use crate::differential::auth::{AuthCall, Caller, PASSWORDS, ROOT};
use crate::differential::call::Call;

const USERS: [&str; 2] = ["alice", "bob"];
const ROLES: [&str; 2] = ["app", "staff"];
/// No token names a future entry of the log, because etcd would wait for it.
const BAD_TOKENS: [&str; 5] = ["abcdefghijklmnop.1", "nonsense", "", "a.b", "a.1.1"];
/// One more than bcrypt takes.
const TOO_MANY_BYTES: usize = 73;

/// What the sequence has asked for so far, whether or not it was done.
#[derive(Default)]
pub(super) struct Users {
    /// The ends of the granted ranges, by role and first key.
    granted: BTreeMap<(String, Bytes), BTreeSet<Bytes>>,
}

impl Users {
    /// Of a role's permissions with the same first key, etcd replaces only the oldest one.
    fn may_be_duplicated(&self, role: &str, key: &Bytes, end: &Bytes) -> bool {
        let ends = self.granted.get(&(role.to_owned(), key.clone()));
        ends.is_some_and(|ends| ends.len() > 1 && ends.contains(end))
    }
}

fn add_user(name: &str, password: &str, options: Option<UserAddOptions>) -> AuthCall {
    let (name, password) = (name.into(), password.into());
    AuthCall::UserAdd(wire::AuthUserAddRequest { name, password, options, ..Default::default() })
}

fn add_role(name: &str) -> AuthCall {
    AuthCall::RoleAdd(wire::AuthRoleAddRequest { name: name.into() })
}

fn grant_role(user: &str, role: &str) -> AuthCall {
    AuthCall::UserGrantRole(wire::AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
}

fn log_in(name: &str, password: &str) -> AuthCall {
    let (name, password) = (name.into(), password.into());
    AuthCall::Authenticate(wire::AuthenticateRequest { name, password })
}

fn enable_and_log_in() -> Vec<AuthCall> {
    let logins = USERS.into_iter().chain([ROOT]).map(|user| log_in(user, PASSWORDS[0]));
    [AuthCall::AuthEnable(wire::AuthEnableRequest {})].into_iter().chain(logins).collect()
}

impl Generator {
    /// Sets up users with permissions, which random calls would hardly ever achieve. Now and then a
    /// step is missing.
    pub(super) fn set_up_users(&mut self) -> Vec<Call> {
        let mut calls = vec![add_user(ROOT, PASSWORDS[0], None), grant_role(ROOT, ROOT)];
        for (user, role) in USERS.into_iter().zip(ROLES) {
            calls.extend([add_user(user, PASSWORDS[0], None), add_role(role)]);
            calls.push(grant_role(user, role));
            for _ in 0..=self.rng.below(4) {
                calls.push(self.grant_permission(role));
            }
        }
        calls.extend(self.rng.chance(500).then(|| grant_role(USERS[0], ROLES[1])));
        calls.extend(enable_and_log_in());
        calls.into_iter().filter(|_| !self.rng.chance(15)).map(Call::Auth).collect()
    }

    /// Mostly somebody who may be allowed to make the call.
    pub(super) fn caller(&mut self, call: &Call) -> Caller {
        let root = match call {
            Call::Auth(call) if !call.is_change() => 400,
            Call::Auth(_) | Call::Alarm(_) | Call::Compact(_) | Call::HashKv(_) => 750,
            _ => 200,
        };
        if self.rng.chance(root) {
            return Caller::User(ROOT);
        }
        match self.rng.below(20) {
            0 => Caller::Anonymous,
            1 => Caller::BadToken(self.rng.pick(&BAD_TOKENS)),
            _ => Caller::User(self.rng.pick(&USERS)),
        }
    }

    /// A call, and often the logins that it makes necessary.
    pub(super) fn auth_calls(&mut self) -> Vec<Call> {
        let call = if self.rng.chance(550) { self.user_call() } else { self.role_call() };
        let next = match &call {
            _ if self.rng.chance(300) => Vec::new(),
            AuthCall::UserAdd(user) => vec![log_in(&user.name, &user.password)],
            AuthCall::UserChangePassword(user) => vec![log_in(&user.name, &user.password)],
            AuthCall::AuthDisable(_) => enable_and_log_in(),
            _ => Vec::new(),
        };
        [call].into_iter().chain(next).map(Call::Auth).collect()
    }

    fn name(&mut self, usual: &[&'static str]) -> &'static str {
        match self.rng.below(20) {
            0 => "",
            1..=3 => "Zoë",
            4..=6 => ROOT,
            _ => self.rng.pick(usual),
        }
    }

    fn password(&mut self, user: &str) -> String {
        match self.rng.below(20) {
            0 if user != ROOT => String::new(),
            1 if user != ROOT => "p".repeat(TOO_MANY_BYTES - self.rng.below(2)),
            _ => self.rng.pick(&PASSWORDS).to_owned(),
        }
    }

    fn user_call(&mut self) -> AuthCall {
        let (name, role) = (self.name(&USERS).to_owned(), self.name(&ROLES).to_owned());
        let password = self.password(&name);
        match self.rng.below(20) {
            0 => AuthCall::AuthEnable(wire::AuthEnableRequest {}),
            1 => AuthCall::AuthDisable(wire::AuthDisableRequest {}),
            2 => AuthCall::AuthStatus(wire::AuthStatusRequest {}),
            3..=4 => log_in(&name, &password),
            5..=7 => {
                let no_password = name != ROOT && self.rng.chance(600);
                let options = self.rng.chance(500).then_some(UserAddOptions { no_password });
                add_user(&name, &password, options)
            }
            8..=10 => AuthCall::UserGet(wire::AuthUserGetRequest { name }),
            11 => AuthCall::UserList(wire::AuthUserListRequest {}),
            12 => AuthCall::UserDelete(wire::AuthUserDeleteRequest { name }),
            13..=14 => AuthCall::UserChangePassword(wire::AuthUserChangePasswordRequest {
                name,
                password,
                ..Default::default()
            }),
            15..=17 => grant_role(&name, &role),
            _ => AuthCall::UserRevokeRole(wire::AuthUserRevokeRoleRequest { name, role }),
        }
    }

    fn role_call(&mut self) -> AuthCall {
        let role = self.name(&ROLES).to_owned();
        match self.rng.below(16) {
            0..=1 => add_role(&role),
            2..=5 => AuthCall::RoleGet(wire::AuthRoleGetRequest { role }),
            6 => AuthCall::RoleList(wire::AuthRoleListRequest {}),
            7 => AuthCall::RoleDelete(wire::AuthRoleDeleteRequest { role }),
            8..=12 => self.grant_permission(&role),
            _ => {
                let (key, range_end) = self.range_of(&role, 750);
                let revoke = wire::AuthRoleRevokePermissionRequest { role, key, range_end };
                AuthCall::RoleRevokePermission(revoke)
            }
        }
    }

    /// With this probability in thousandths, a range that was granted to the role. Otherwise any.
    fn range_of(&mut self, role: &str, per_mille: usize) -> (Bytes, Bytes) {
        let granted = self.users.granted.iter().filter(|((of, _), _)| of == role);
        let ranges: Vec<_> = granted
            .flat_map(|((_, key), ends)| ends.iter().map(|end| (key.clone(), end.clone())))
            .collect();
        if !ranges.is_empty() && self.rng.chance(per_mille) {
            self.rng.pick(&ranges)
        } else {
            self.any_key_range()
        }
    }

    fn grant_permission(&mut self, role: &str) -> AuthCall {
        let (key, range_end) = self.range_of(role, 100);
        let name = role.to_owned();
        if self.users.may_be_duplicated(role, &key, &range_end) {
            return AuthCall::RoleGet(wire::AuthRoleGetRequest { role: name });
        }
        let ends = self.users.granted.entry((name.clone(), key.clone())).or_default();
        ends.insert(range_end.clone());
        let kind = self.rng.pick(&[Type::Read, Type::Write, Type::Readwrite, Type::Readwrite]);
        let permission = Permission { perm_type: kind.into(), key, range_end };
        let perm = (!self.seldom()).then_some(permission);
        AuthCall::RoleGrantPermission(wire::AuthRoleGrantPermissionRequest { name, perm })
    }
}
