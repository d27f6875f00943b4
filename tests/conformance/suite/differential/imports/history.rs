//! Sends random requests to etcd as different users. Many are refused, which is intended.

use quorate_api::proto::v3electionpb::CampaignRequest;
use quorate_api::proto::v3electionpb::election_client::ElectionClient;
use quorate_fuzz::Random;
use testkit::cluster::proto::etcdserverpb as wire;

use super::super::auth::{AuthCall, PASSWORDS, ROOT, signed};
use super::super::call::Call;
use super::super::clients::Clients;
use super::questions::log_in;
use super::requests::{KEYS, LEASES, ROLES, Requests, USERS, add_user, grant_role};

/// The quota of the histories that have one. Small requests stay far below it.
pub(super) const QUOTA_BYTES: usize = 300_000;

/// A token that etcd has given to a user.
#[derive(Clone)]
pub(super) struct Token {
    pub(super) user: &'static str,
    pub(super) text: String,
}

pub(super) struct History {
    etcd: Clients,
    rng: Random,
    revision: i64,
    tokens: Vec<Token>,
    /// The chance of a request about an alarm, in thousandths.
    alarms: usize,
    /// The chance of a request that exceeds the quota, in thousandths.
    excesses: usize,
}

impl History {
    /// Most histories begin with users, roles and authentication.
    pub(super) async fn begin(etcd: Clients, mut rng: Random) -> Self {
        let alarms = rng.pick(&[0, 0, 50, 120]);
        let mut calls = vec![add_user(ROOT, Some(PASSWORDS[0])), grant_role(ROOT, ROOT)];
        for (user, role) in USERS.into_iter().zip(ROLES) {
            calls.push(add_user(user, Some(PASSWORDS[0])));
            calls.push(AuthCall::RoleAdd(wire::AuthRoleAddRequest { name: role.into() }));
            calls.extend([grant_role(user, role), grant_role(user, ROLES[0])]);
            let mut requests = Requests { rng: &mut rng, revision: 1 };
            calls.extend((0..3).map(|_| requests.grant_permission(role)));
        }
        calls.push(AuthCall::AuthEnable(wire::AuthEnableRequest {}));
        calls.truncate(rng.pick(&[
            0,
            calls.len() - 1,
            calls.len(),
            calls.len(),
            calls.len(),
            calls.len(),
        ]));
        let mut history = Self { etcd, rng, revision: 1, tokens: Vec::new(), alarms, excesses: 0 };
        for call in calls {
            history.send(Call::Auth(call), None).await;
        }
        history
    }

    pub(super) fn may_exceed_the_quota(&mut self) {
        self.excesses = 50;
    }

    pub(super) async fn run(&mut self, requests: usize) {
        for _ in 0..requests {
            if self.rng.chance(self.excesses) {
                self.exceed_the_quota().await;
                continue;
            }
            let is_alarm = self.rng.chance(self.alarms);
            let kind = self.rng.below(20);
            let mut requests = Requests { rng: &mut self.rng, revision: self.revision };
            let (call, by_root) = match kind {
                _ if is_alarm => (requests.alarm(), 900),
                0 => (requests.compaction(), 800),
                1..5 => (Call::Auth(requests.access()), 800),
                _ => (requests.data(), 250),
            };
            let token = self.token(by_root).await;
            self.send(call, token.as_deref()).await;
        }
    }

    /// A new token, an old one, or none. `by_root` is the chance of root, in thousandths.
    async fn token(&mut self, by_root: usize) -> Option<String> {
        let user = if self.rng.chance(by_root) { ROOT } else { self.rng.pick(&USERS) };
        let (kind, age) = (self.rng.below(20), self.rng.below(6));
        let mut old = self.tokens.iter().rev().filter(|token| token.user == user);
        match kind {
            0 => None,
            1..4 => old.nth(age).map(|token| token.text.clone()),
            _ => {
                let token = Token { user, text: log_in(&self.etcd, user).await? };
                self.tokens.push(token.clone());
                Some(token.text)
            }
        }
    }

    async fn send(&mut self, call: Call, token: Option<&str>) {
        if let Ok(answer) = self.etcd.make(call, token).await {
            self.revision = answer.revision().unwrap_or(0).max(self.revision);
        }
    }

    /// etcd refuses a large put before it logs it. A campaign skips that check: etcd applies it,
    /// and then answers that there is no space. Both raise the alarm.
    async fn exceed_the_quota(&mut self) {
        let (token, value) = (self.token(1000).await, vec![b'v'; QUOTA_BYTES].into());
        if self.rng.chance(400) {
            let put = wire::PutRequest { key: KEYS[0].into(), value, ..Default::default() };
            return self.send(Call::Put(put), token.as_deref()).await;
        }
        let lease = self.rng.pick(&LEASES);
        let grant = Call::LeaseGrant(wire::LeaseGrantRequest { id: lease, ttl: 3600 });
        self.send(grant, token.as_deref()).await;
        let campaign = CampaignRequest { name: format!("z{lease}").into(), lease, value };
        let mut client = ElectionClient::new(self.etcd.channel.clone());
        let _refused = client.campaign(signed(token.as_deref(), campaign)).await;
        // Once is enough: the large value slows every later read.
        self.excesses = 0;
    }

    pub(super) fn into_tokens(self) -> Vec<Token> {
        self.tokens
    }
}
