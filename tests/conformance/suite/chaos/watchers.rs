//! A watcher of all keys on each member, which resumes after every failure. Each write changes one
//! key, so the revisions of the events must count up without a gap.

use std::ops::Range;
use std::time::Duration;

use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::watch_client::WatchClient;
use testkit::cluster::proto::etcdserverpb::watch_request::RequestUnion;
use testkit::cluster::proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use testkit::cluster::proto::mvccpb::KeyValue;
use testkit::process::until;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::StreamExt as _;
use tonic::Status;
use tonic::transport::Channel;

use super::{MEMBERS, hold};
use crate::load::PREFIX;

type Events = watch::Sender<Vec<KeyValue>>;

pub(super) struct Watchers {
    after: i64,
    events: [Events; MEMBERS.len()],
    /// When a stream ended, or did not open.
    failures: watch::Sender<Vec<Instant>>,
    _running: JoinSet<()>,
}

impl Watchers {
    /// Watches what happens after this revision.
    pub(super) fn start(cluster: &Cluster, after: i64) -> Self {
        let (events, mut running) = (MEMBERS.map(|_| Events::default()), JoinSet::new());
        let failures = watch::Sender::<Vec<Instant>>::default();
        for member in MEMBERS {
            let failures = failures.clone();
            let (channel, events) = (cluster.channel(member), events[member].clone());
            running.spawn(async move {
                loop {
                    let _failed = follow(channel.clone(), after, &events).await;
                    failures.send_modify(|times| times.push(Instant::now()));
                    hold(Duration::from_millis(50)).await;
                }
            });
        }
        Self { after, events, failures, _running: running }
    }

    pub(super) fn failures(&self, during: &Range<Instant>) -> usize {
        self.failures.borrow().iter().filter(|at| during.contains(at)).count()
    }

    /// Call this after the last write.
    pub(super) async fn finish(self, cluster: &Cluster) {
        cluster.put(0, "last", "").await;
        let stored = cluster.everything(0, PREFIX).await;
        for (member, events) in self.events.iter().enumerate() {
            let has_all = async || events.borrow().last().is_some_and(|kv| kv.key == "last");
            until(&format!("the last event on m{member}"), has_all).await;
            let events = events.borrow().clone();
            for (kv, revision) in events.iter().zip(self.after + 1..) {
                assert_eq!(kv.mod_revision, revision, "the order of events on m{member}");
            }
            for kv in &stored {
                assert_eq!(kv, &events[(kv.mod_revision - self.after - 1) as usize]);
            }
            assert!(events == *self.events[0].borrow(), "the events of m{member} and m0 differ");
        }
    }
}

async fn follow(channel: Channel, after: i64, events: &Events) -> Result<(), Status> {
    let start_revision = events.borrow().last().map_or(after, |kv| kv.mod_revision) + 1;
    let (key, range_end) = (vec![0].into(), vec![0].into());
    let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut responses = WatchClient::new(channel).watch(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        events.send_modify(|events| {
            events.extend(response.events.into_iter().filter_map(|it| it.kv));
        });
    }
    Ok(())
}
