//! Asks a server about everything that an import must keep, and writes its answers as lines.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};

use testkit::cluster::proto::{authpb, etcdserverpb as wire};

use super::super::auth::{AuthAnswer, AuthCall, PASSWORDS, ROOT};
use super::super::call::{Answer, Call, everything, shown};
use super::super::clients::Clients;
use super::history::Token;
use super::requests::{KEYS, LEASES, RANGES, ROLES, USERS, add_user, grant_role};
use wire::request_op::Request;

async fn authenticate(server: &Clients, user: &str, password: &str) -> Option<String> {
    let request = wire::AuthenticateRequest { name: user.into(), password: password.into() };
    match server.make(Call::Auth(AuthCall::Authenticate(request)), None).await {
        Ok(Answer::Auth(_, AuthAnswer::Authenticate(answer))) => Some(answer.token),
        _ => None,
    }
}

/// A new token of the user; `None` if no password works, or authentication is off.
pub(super) async fn log_in(server: &Clients, user: &str) -> Option<String> {
    match authenticate(server, user, PASSWORDS[0]).await {
        None => authenticate(server, user, PASSWORDS[1]).await,
        token => token,
    }
}

pub(super) async fn root_token(server: &Clients) -> Option<String> {
    log_in(server, ROOT).await
}

/// Asks all questions. They change the server, in the same way on both sides.
pub(super) async fn ask_everything(
    server: Clients,
    tokens: &[Token],
    version: &str,
) -> Vec<String> {
    let root = root_token(&server).await;
    let mut questions = Questions { server, root, lines: Vec::new() };
    let alarms = questions.alarms().await;
    // What etcd 3.5 enforces depends on the order of the alarms since its start.
    if !version.starts_with("3.5.") {
        questions.put("a put during the alarms").await;
    }
    questions.disarm(alarms).await;
    questions.keys().await;
    questions.leases().await;
    questions.users_and_roles().await;
    for (number, Token { user, text }) in tokens.iter().enumerate() {
        let who = format!("token {number} of {user}");
        questions.outcome(who, Call::Range(range(KEYS[number % KEYS.len()], "")), Some(text)).await;
    }
    questions.enable_authentication().await;
    for user in USERS {
        questions.permissions(user).await;
    }
    questions.put("the next put").await;
    questions.lines
}

struct Questions {
    server: Clients,
    root: Option<String>,
    lines: Vec<String>,
}

fn range(key: &'static str, range_end: &'static str) -> wire::RangeRequest {
    wire::RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() }
}

impl Questions {
    fn note(&mut self, question: impl Display, answer: impl Debug) {
        self.lines.push(format!("{question}: {}", shown(&answer)));
    }

    /// Asks as root. Notes a refusal.
    async fn ask(&mut self, call: Call) -> Option<Answer> {
        let question = shown(&call);
        let answer = self.server.make(call, self.root.as_deref()).await;
        answer.map_err(|refusal| self.note(question, refusal.message())).ok()
    }

    async fn ask_auth(&mut self, call: AuthCall) -> Option<AuthAnswer> {
        let Answer::Auth(_, answer) = self.ask(Call::Auth(call)).await? else { return None };
        Some(answer)
    }

    /// Notes only whether a call succeeds, or why it does not.
    async fn outcome(&mut self, who: impl Display, call: Call, token: Option<&str>) {
        let answer = self.server.make(call, token).await;
        self.note(who, answer.map(drop).map_err(|refusal| refusal.message().to_owned()));
    }

    async fn put(&mut self, question: &str) {
        let answer =
            self.ask(Call::Put(wire::PutRequest { key: "new".into(), ..Default::default() }));
        let revision = answer.await.and_then(|answer| answer.revision());
        self.note(question, revision);
    }

    async fn alarms(&mut self) -> Vec<wire::AlarmMember> {
        let answer = self.ask(Call::Alarm(wire::AlarmRequest::default())).await;
        let Some(Answer::Alarm(wire::AlarmResponse { mut alarms, .. })) = answer else {
            panic!("root cannot list the alarms: {:?}", self.lines);
        };
        alarms.sort_by_key(|alarm| (alarm.member_id, alarm.alarm));
        self.note("alarms", &alarms);
        alarms
    }

    async fn disarm(&mut self, alarms: Vec<wire::AlarmMember>) {
        for wire::AlarmMember { member_id, alarm } in alarms {
            let action = wire::alarm_request::AlarmAction::Deactivate.into();
            self.ask(Call::Alarm(wire::AlarmRequest { action, member_id, alarm })).await;
        }
    }

    /// All keys at each revision, from the latest back to the first compacted one.
    async fn keys(&mut self) {
        let latest = self.ask(everything(0, false)).await.and_then(|answer| answer.revision());
        for revision in (1..=latest.expect("root may read")).rev() {
            let Some(Answer::Range(answer)) = self.ask(everything(revision, true)).await else {
                return;
            };
            let short = |kv: testkit::cluster::proto::mvccpb::KeyValue| {
                let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
                (kv.key, kv.value.len(), kv.value.slice(..kv.value.len().min(8)), numbers)
            };
            let keys: Vec<_> = answer.kvs.into_iter().map(short).collect();
            self.note(format_args!("keys at revision {revision}"), keys);
        }
    }

    async fn leases(&mut self) {
        if let Some(Answer::LeaseLeases(answer)) = self.ask(Call::LeaseLeases).await {
            let mut leases: Vec<_> = answer.leases.iter().map(|lease| lease.id).collect();
            leases.sort_unstable();
            self.note("leases", leases);
        }
        for id in LEASES {
            let call = Call::LeaseTimeToLive(wire::LeaseTimeToLiveRequest { id, keys: true });
            if let Some(Answer::LeaseTimeToLive(mut answer)) = self.ask(call).await {
                answer.keys.sort();
                self.note(format_args!("lease {id}"), (answer.granted_ttl, answer.keys));
            }
        }
    }

    async fn users_and_roles(&mut self) {
        let mut calls = vec![
            AuthCall::AuthStatus(wire::AuthStatusRequest {}),
            AuthCall::UserList(wire::AuthUserListRequest {}),
            AuthCall::RoleList(wire::AuthRoleListRequest {}),
        ];
        let users = USERS.into_iter().chain([ROOT]);
        calls.extend(
            users.map(|name| AuthCall::UserGet(wire::AuthUserGetRequest { name: name.into() })),
        );
        calls.extend(
            ROLES.map(|role| AuthCall::RoleGet(wire::AuthRoleGetRequest { role: role.into() })),
        );
        for call in calls {
            let question = shown(&call);
            match self.ask_auth(call).await {
                Some(AuthAnswer::RoleGet(answer)) => self.note(question, effective(answer.perm)),
                answer => self.note(question, answer),
            }
        }
    }

    /// Passwords and permissions show only while authentication is on.
    async fn enable_authentication(&mut self) {
        self.ask_auth(add_user(ROOT, Some(PASSWORDS[0]))).await;
        self.ask_auth(grant_role(ROOT, ROOT)).await;
        self.ask_auth(AuthCall::AuthEnable(wire::AuthEnableRequest {})).await;
        self.root = root_token(&self.server).await;
    }

    /// Tries the passwords of a user, then reads and writes each key and range as that user.
    async fn permissions(&mut self, user: &str) {
        let mut token = None;
        for password in PASSWORDS {
            let new = authenticate(&self.server, user, password).await;
            self.note(format_args!("{user} with the password {password}"), new.is_some());
            token = token.or(new);
        }
        if token.is_none() {
            // This works unless the user is missing, or can never have a password.
            let (name, password) = (user.into(), PASSWORDS[0].into());
            let change =
                wire::AuthUserChangePasswordRequest { name, password, ..Default::default() };
            self.ask_auth(AuthCall::UserChangePassword(change)).await;
            self.root = root_token(&self.server).await;
            token = log_in(&self.server, user).await;
            self.note(format_args!("{user} with a new password"), token.is_some());
        }
        let Some(token) = token else { return };
        for (key, end) in KEYS.map(|key| (key, "")).into_iter().chain(RANGES) {
            let read = Call::Range(range(key, end));
            self.outcome(format_args!("{user} reads {key:?} to {end:?}"), read, Some(&token)).await;
            // The branch that does not run needs the permission too.
            let delete =
                wire::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false };
            let failure =
                vec![wire::RequestOp { request: Some(Request::RequestDeleteRange(delete)) }];
            let write = Call::Txn(wire::TxnRequest { failure, ..Default::default() });
            self.outcome(format_args!("{user} writes {key:?} to {end:?}"), write, Some(&token))
                .await;
        }
    }
}

/// The type of permission for each range. etcd also lists a range twice, and permissions that
/// permit nothing.
fn effective(permissions: Vec<authpb::Permission>) -> impl Debug {
    const READ_WRITE: i32 = 2;
    let mut types = BTreeMap::new();
    for authpb::Permission { perm_type, key, range_end } in permissions {
        let has_keys =
            !key.is_empty() && (range_end.is_empty() || range_end == "\0" || key < range_end);
        if has_keys && perm_type <= READ_WRITE {
            let listed = types.entry((key, range_end)).or_insert(perm_type);
            if *listed != perm_type {
                *listed = READ_WRITE;
            }
        }
    }
    types
}
