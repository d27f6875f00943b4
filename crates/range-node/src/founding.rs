//! Drives [`quorate_range_cluster::founding`] with real calls, files and time.

pub(crate) mod other_clusters;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use quorate_range_cluster::founding::{self, Answer, Driver, Stage};
use tokio::time::{Instant, sleep, timeout};

use crate::address::Address;
use crate::admin::doctor::Finding;
use crate::admin::{self, Order, Reply};
use crate::copies::claims::Postscript;
use crate::error::{NodeError, join};
use crate::hello::{self, Request};
use crate::node_file::NodeFile;
use crate::shared::Shared;
use crate::tasks::in_pool;

pub(crate) type Profile = founding::Profile<Address, Postscript>;
pub(crate) type Standing = founding::Standing<Address>;
pub(crate) type Obstacle = founding::Obstacle<Address>;
pub(crate) type Recall = founding::Recall<Address>;

/// How long an empty node without `--join` listens for former peers: two of their attempts.
const RECALL_ON_LOOPBACK: Duration = Duration::from_millis(450);
/// On a network, an attempt from before the start may first have to time out.
const RECALL_ON_NETWORK: Duration = hello::TIMEOUT.saturating_add(Duration::from_secs(1));

/// A node that has no place in a cluster, or needs a new one.
pub(crate) struct Seeker<'a> {
    shared: &'a Arc<Shared>,
    reports: RateLimit,
    /// Since when no node has shown a cluster, or has refused to talk. `None` until the next report.
    alone_since: Cell<Option<Instant>>,
}

impl<'a> Seeker<'a> {
    pub(crate) fn new(shared: &'a Arc<Shared>) -> Self {
        Self { shared, reports: RateLimit::default(), alone_since: Some(Instant::now()).into() }
    }
}

impl Driver for Seeker<'_> {
    type Address = Address;
    type Postscript = Postscript;
    type Error = NodeError;

    fn profile(&self) -> Profile {
        self.shared.profile()
    }

    fn recall(&self) -> Option<Recall> {
        self.shared.state().recall.clone()
    }

    fn recall_patience(&self) -> Duration {
        recall_patience(self.shared)
    }

    fn random(&self) -> u64 {
        random_u64()
    }

    async fn sleep(&self, time: Duration) {
        sleep(time).await;
    }

    async fn survey(&self, to: &Address) -> Result<Profile, String> {
        let answer = self.shared.dialer.call(to, &Request::Survey).await.map(|(other, _)| other);
        if answer.as_ref().map_or_else(|error| !error.is_absence(), |it| it.roster().is_some()) {
            self.alone_since.set(None);
            self.shared.state().awaits_init = false;
        }
        answer.map_err(|error| error.to_string())
    }

    async fn apply(&self, to: &Address, applicant: Profile) -> Result<Answer<Address>, String> {
        if self.shared.state().withheld.contains(to) {
            return Err("this node has a new address, and its --join does not lead there".into());
        }
        let cluster = applicant.roster().map(|roster| roster.cluster);
        let order = Order::Admit(applicant.into());
        let reply = admin::ask(&self.shared.dialer, to, cluster, &order).await;
        let Reply { from, result } = reply.map_err(|error| error.to_string())?;
        Ok(Answer { shown: from.roster().cloned(), result })
    }

    async fn store(&self, stage: Stage) -> Result<(), NodeError> {
        if let (Stage::Recalled, Some(Recall { cluster, .. })) = (&stage, self.recall()) {
            tracing::warn!(
                "the directory is empty, but cluster {cluster:016x} expects a node at this address: \
                 joining it as a new node"
            );
        }
        let (shared, file) = (Arc::clone(self.shared), self.shared.state().file.clone());
        if file.stage != Stage::Waiting || !shared.flags.join.is_empty() {
            return shared.store(|file| file.stage = stage).await;
        }
        // The node has only listened so far, so this is its first file.
        let file = NodeFile { stage, ..file };
        self.shared.adopt(in_pool(move || shared.directory.write(&file).map(|()| file)).await?);
        Ok(())
    }

    fn report(&self, found: Vec<Obstacle>) {
        if self.reports.report().is_some() {
            tracing::info!("{}", join(&reasons(&found), "; "));
        }
        let mut state = self.shared.state();
        let alone_since = self.alone_since.get().filter(|_| state.recall.is_none());
        self.alone_since.set(alone_since.or_else(|| Some(Instant::now())));
        state.awaits_init = alone_since.is_some_and(|it| it.elapsed() >= self.recall_patience());
        if let Standing::Waiting { obstacles, .. } = &mut state.profile.standing {
            *obstacles = found;
        }
    }
}

/// The copy of a cluster's only node may have forgotten later nodes, which then dial it.
pub(crate) async fn await_forgotten_peers(shared: &Shared) {
    if shared.mark().read(|mark| mark.is_doubtful) {
        let grown = shared.until(|state| state.profile.roster()?.members().nth(1).map(|_| ()));
        let _ = timeout(recall_patience(shared), grown).await;
    }
}

fn recall_patience(shared: &Shared) -> Duration {
    if shared.flags.advertised().is_loopback() { RECALL_ON_LOOPBACK } else { RECALL_ON_NETWORK }
}

/// A warning for a node that has peers, and would not wait for them with an empty disk.
pub(crate) fn missing_join(shared: &Shared) -> Option<Finding> {
    let profile = shared.profile();
    let members = Vec::from_iter(profile.roster()?.members().take(3).map(|node| &node.address));
    (shared.flags.join.is_empty() && members.len() > 1).then(|| {
        Finding::warning(
            "runs without --join, so it can found a second database after the loss of its disk",
            format!("add `--join {}` to its command, and restart it", join(&members, ",")),
        )
    })
}

/// Why a node with these obstacles waits.
pub(crate) fn reasons(obstacles: &[Obstacle]) -> Vec<String> {
    let has_found_cluster =
        matches!(obstacles, [Obstacle::TwoClusters(..) | Obstacle::Refused(_) | Obstacle::GivenUp]);
    let waiting = "waiting for `quorate sql init`, or for a running node of --join";
    let waiting = (!has_found_cluster).then(|| waiting.to_owned());
    waiting.into_iter().chain(obstacles.iter().map(ToString::to_string)).collect()
}

#[cfg(test)]
pub(crate) use founding::cluster_of;

#[cfg(test)]
pub(crate) mod tests;
