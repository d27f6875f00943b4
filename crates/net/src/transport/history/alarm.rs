//! Reports the peers of another history in the log and in a metric, which `doctor` and an alert read.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use quorate_raft::NodeId;
use quorate_raft_founding::meeting::{Introduction, Order};
use tokio::task::AbortHandle;

use crate::audience::Audience;
use crate::identity::hex;
use crate::rate_limit::RateLimit;
use crate::transport::Links;
use crate::url::Url;

/// How long a peer counts after the last meeting. After it has given way, it is silent.
const DURATION: Duration = Duration::from_mins(10);
const PEERS_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Alarm {
    /// With the task that ends the alarm for each.
    peers: Arc<Mutex<BTreeMap<NodeId, AbortHandle>>>,
    lines: Arc<RateLimit>,
    audience: Audience,
    count: Gauge,
    meetings: Counter,
}

impl Alarm {
    pub(super) fn new(Links { metrics, audience, .. }: &Links) -> Self {
        Self {
            peers: Arc::default(),
            lines: Arc::default(),
            audience: *audience,
            count: metrics.of_other_history.clone(),
            meetings: metrics.other_history_meetings.clone(),
        }
    }

    pub(super) fn raise(&self, peer: NodeId, own: &Introduction, order: Order, others: &[Url]) {
        if self.note(peer) {
            let this_cluster = match order {
                _ if own.is_rebuilt => "restored, imported or recovered",
                _ if own.history.is_kept => "told to continue",
                Order::Earlier => "founded earlier",
                Order::Later => "founded later",
                Order::Unknown => "not known to be earlier or later",
            };
            let page = self.audience.reword("docs/runbooks/two-clusters.md");
            tracing::error!(
                peer = %hex(peer),
                other_members = Url::list(others),
                this_cluster,
                "met a second cluster, which has other data: keep all data directories, and see {page}"
            );
        }
    }

    pub(super) fn raise_fork(&self, peer: NodeId, others: &[Url]) {
        if self.note(peer) {
            let page = self.audience.reword("docs/runbooks/store-copies.md");
            tracing::error!(
                peer = %hex(peer),
                other_members = Url::list(others),
                "met a fork of this cluster, made by a copied or rolled-back disk: keep all data \
                 directories, and see {page}"
            );
        }
    }

    /// Counts a meeting, and returns whether to log it.
    fn note(&self, peer: NodeId) -> bool {
        self.meetings.inc();
        let mut peers = self.lock();
        let is_new = peers.remove(&peer).inspect(AbortHandle::abort).is_none();
        let is_news = self.lines.report().is_some() || (is_new && peers.len() < PEERS_MAX);
        if peers.len() < PEERS_MAX {
            let alarm = self.clone();
            let ending = tokio::spawn(async move {
                tokio::time::sleep(DURATION).await;
                alarm.clear(peer);
            });
            peers.insert(peer, ending.abort_handle());
        }
        self.publish(peers.len());
        is_news
    }

    pub(super) fn clear(&self, peer: NodeId) {
        let mut peers = self.lock();
        peers.remove(&peer).inspect(AbortHandle::abort);
        self.publish(peers.len());
    }

    fn publish(&self, count: usize) {
        self.count.set(i64::try_from(count).expect("the number of peers is limited"));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, AbortHandle>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
