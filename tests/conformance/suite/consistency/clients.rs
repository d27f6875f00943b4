//! Clients that write and read a few keys on all members, and record the answers.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use testkit::cluster::proto::etcdserverpb as wire;
use testkit::cluster::proto::etcdserverpb::kv_client::KvClient;
use testkit::cluster::proto::etcdserverpb::lease_client::LeaseClient;
use testkit::cluster::proto::etcdserverpb::watch_client::WatchClient;
use testkit::cluster::proto::etcdserverpb::watch_request::RequestUnion;
use testkit::cluster::proto::mvccpb::KeyValue;
use testkit::cluster::{Cluster, put};
use testkit::http_client::try_ask;
use testkit::process::until;
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;

use super::history::{Answer, Content, History, Scope, Version};

/// Few, so that clients of all members use the same keys.
const KEYS: u64 = 3;
/// Minimum interval between requests of a client that writes or reads over gRPC.
const PACE: Duration = Duration::from_millis(20);
/// Minimum interval for the other clients, which could otherwise delay writes.
const SLOW_PACE: Duration = Duration::from_millis(100);
/// Timeout for the start of a watch.
const WATCH_PATIENCE: Duration = Duration::from_secs(5);
const LEASE: i64 = 77;
const LEASE_TTL_S: i64 = 100_000;

/// The repeated task of a client.
#[derive(Clone, Copy)]
enum Task {
    /// Write, then read on another member, which may not have applied the write yet.
    Write,
    /// Read over gRPC.
    Read {
        serializable: bool,
    },
    /// Read over the JSON gateway.
    ReadJson {
        serializable: bool,
    },
    Watch,
}

impl Task {
    fn pace(self) -> Duration {
        match self {
            Self::Write | Self::Read { serializable: false } => PACE,
            Self::Read { serializable: true } | Self::ReadJson { .. } | Self::Watch => SLOW_PACE,
        }
    }
}

/// The clients of each member with linearizable requests.
const LINEARIZABLE: [Task; 5] = [
    Task::Write,
    Task::Write,
    Task::Read { serializable: false },
    Task::Read { serializable: false },
    Task::ReadJson { serializable: false },
];
/// The clients of each member with requests that it answers from its own state.
const LOCAL: [Task; 3] =
    [Task::Read { serializable: true }, Task::ReadJson { serializable: true }, Task::Watch];

/// The state that all clients share.
struct Record {
    began: Instant,
    history: Mutex<History>,
    /// Values given to writes.
    values: AtomicU64,
    /// Number of writes and linearizable reads that each member has answered.
    answers: Vec<AtomicUsize>,
    stopped: AtomicBool,
}

impl Record {
    fn history(&self) -> std::sync::MutexGuard<'_, History> {
        self.history.lock().expect("no client panics while it records")
    }

    fn note(&self, (member, asked): (usize, Duration), (scope, answered): (Scope, Answered)) {
        let Answered { revision, content } = answered;
        let answered = self.began.elapsed();
        self.history().answer(Answer { member, scope, asked, answered, revision, content });
        if scope == Scope::Cluster {
            self.answers[member].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits until the next request is due. Returns false once the clients are stopped.
    async fn goes_on(&self, pace: &mut Interval) -> bool {
        pace.tick().await;
        !self.stopped.load(Ordering::Relaxed)
    }
}

fn pace(period: Duration) -> Interval {
    let mut pace = interval(period);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    pace
}

/// The running clients of a cluster.
pub(crate) struct Clients {
    record: Arc<Record>,
    running: JoinSet<()>,
}

impl Clients {
    /// Starts all clients.
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        Self::start_some(cluster, &[&LINEARIZABLE[..], &LOCAL[..]].concat(), true).await
    }

    /// Starts only the clients with linearizable requests.
    pub(crate) async fn start_linearizable(cluster: &Cluster) -> Self {
        Self::start_some(cluster, &LINEARIZABLE, true).await
    }

    /// Starts one client of each member, which writes there and reads on the next member.
    pub(crate) async fn start_writers(cluster: &Cluster, lists_lease: bool) -> Self {
        Self::start_some(cluster, &[Task::Write], lists_lease).await
    }

    /// Removes the lease of finished clients, so that others can start.
    pub(crate) async fn revoke_lease(cluster: &Cluster) {
        cluster
            .lease(0)
            .lease_revoke(wire::LeaseRevokeRequest { id: LEASE })
            .await
            .expect("revoked");
    }

    async fn start_some(cluster: &Cluster, tasks: &[Task], lists_lease: bool) -> Self {
        let grant = wire::LeaseGrantRequest { id: LEASE, ttl: LEASE_TTL_S };
        cluster.lease(0).lease_grant(grant).await.expect("a lease");
        let record = Arc::new(Record {
            began: Instant::now(),
            history: Mutex::default(),
            values: AtomicU64::new(0),
            answers: (0..cluster.count()).map(|_| AtomicUsize::new(0)).collect(),
            stopped: AtomicBool::new(false),
        });
        let mut running = JoinSet::new();
        for member in 0..cluster.count() {
            for &task in tasks {
                let record = Arc::clone(&record);
                let next = (member + 1) % cluster.count();
                let mut client = Client {
                    member,
                    kv: cluster.kv(member),
                    next: (next, cluster.kv(next)),
                    watch: WatchClient::new(cluster.channel(member)),
                    address: cluster.client_address(member),
                };
                running.spawn(async move {
                    let mut pace = pace(task.pace());
                    while record.goes_on(&mut pace).await {
                        client.perform(task, &record).await;
                    }
                });
            }
        }
        let members =
            (0..cluster.count()).map(|member| (cluster.kv(member), cluster.lease(member)));
        if lists_lease {
            running.spawn(attach_keys(Arc::clone(&record), members.collect()));
        }
        Self { record, running }
    }

    /// Waits until each of these members has answered `count` more writes and linearizable reads.
    pub(crate) async fn wait_for_answers(&self, members: &[usize], count: usize) {
        for &member in members {
            let answers = &self.record.answers[member];
            let target = answers.load(Ordering::Relaxed) + count;
            let what = format!("m{member} to answer {count} times");
            until(&what, async || answers.load(Ordering::Relaxed) >= target).await;
        }
    }

    /// Checks that one store explains all answers so far.
    pub(crate) fn check(&self) {
        let history = self.record.history();
        if let Err(violation) = history.check() {
            panic!("after {} answers: {violation}", history.len());
        }
    }

    /// The longest time between two successful writes so far.
    pub(crate) fn longest_silence(&self) -> Duration {
        let mut times: Vec<_> = self.record.history().writes().map(|(_, _, at)| at).collect();
        times.sort_unstable();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Stops the clients and checks all answers. Then checks that every member has every
    /// acknowledged write.
    pub(crate) async fn finish_and_find_writes(self, cluster: &Cluster) {
        let record = Arc::clone(&self.record);
        self.finish().await;
        let writes: Vec<_> = record.history().writes().collect();
        for member in 0..cluster.count() {
            cluster.wait_until_caught_up(member).await;
            let mut kv = cluster.kv(member);
            for &(key, written, _) in &writes {
                let (key, revision) = (name(key as u64).into(), written.revision);
                let request =
                    wire::RangeRequest { key, revision, serializable: true, ..Default::default() };
                let response = kv.range(request).await.expect("a local read").into_inner();
                let found = response.kvs.first().map(version);
                assert_eq!(found, Some(written), "m{member} lacks an acknowledged write");
            }
        }
        println!("{} writes acknowledged, all of them on every member", writes.len());
    }

    /// Stops the clients and checks all answers.
    pub(crate) async fn finish(mut self) {
        self.record.stopped.store(true, Ordering::Relaxed);
        while let Some(ended) = self.running.join_next().await {
            ended.expect("a client found no fault");
        }
        self.check();
        println!("{} answers, all of one store", self.record.history().len());
    }
}

/// One client of one member.
struct Client {
    member: usize,
    kv: KvClient<Channel>,
    /// Another member.
    next: (usize, KvClient<Channel>),
    watch: WatchClient<Channel>,
    address: String,
}

/// An answer that is not yet recorded.
struct Answered {
    revision: i64,
    content: Content,
}

impl Client {
    /// Sends a request. A failure promises nothing, so it is not recorded.
    async fn perform(&mut self, task: Task, record: &Record) {
        let number = record.values.fetch_add(1, Ordering::Relaxed);
        let key = number % KEYS;
        let asked = record.began.elapsed();
        let answered = match task {
            Task::Write => {
                record.history().attempt(index(key), number, asked);
                self.write(key, number).await.map(|answered| (Scope::Cluster, answered))
            }
            Task::Read { serializable } => {
                let answered = read(&mut self.kv, key, serializable).await;
                answered.map(|answered| (scope(serializable), answered))
            }
            Task::ReadJson { serializable } => {
                let answered = self.read_json(key, serializable).await;
                answered.map(|answered| (scope(serializable), answered))
            }
            Task::Watch => self.watch().await.map(|answered| (Scope::Member, answered)),
        };
        let Some(answered) = answered else { return };
        record.note((self.member, asked), answered);
        if let Task::Write = task {
            let (member, kv) = &mut self.next;
            let asked = record.began.elapsed();
            if let Some(answered) = read(kv, key, false).await {
                record.note((*member, asked), (Scope::Cluster, answered));
            }
        }
    }

    async fn write(&mut self, key: u64, value: u64) -> Option<Answered> {
        let request = wire::PutRequest { prev_kv: true, ..put(name(key), value.to_string()) };
        let response = self.kv.put(request).await.ok()?.into_inner();
        let replaced = response.prev_kv.as_ref().map(version);
        let content = Content::Wrote { key: index(key), value, replaced };
        Some(Answered { revision: revision(response.header.as_ref()), content })
    }

    /// Only checks the revision: gRPC and JSON read the values in the same way.
    async fn read_json(&mut self, key: u64, serializable: bool) -> Option<Answered> {
        // "key0" to "key2" in base 64.
        let key = ["a2V5MA==", "a2V5MQ==", "a2V5Mg=="][index(key)];
        let body = serde_json::json!({ "key": key, "serializable": serializable }).to_string();
        let answer = try_ask(&self.address, "POST", "/v3/kv/range", &[], &body).await.ok()?;
        let answer: serde_json::Value = serde_json::from_str(&answer.body).ok()?;
        // An error has no header.
        let revision = answer["header"]["revision"].as_str()?.parse().expect("a number");
        Some(Answered { revision, content: Content::Revision })
    }

    /// Starts a watch, and ends it.
    async fn watch(&mut self) -> Option<Answered> {
        let create = wire::WatchCreateRequest { key: name(0).into(), ..Default::default() };
        let request =
            wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
        let started = async {
            let mut responses = self.watch.watch(requests).await.ok()?.into_inner();
            responses.message().await.ok()?
        };
        let response = timeout(WATCH_PATIENCE, started).await.ok()??;
        assert!(response.created, "the first answer is to the request: {response:?}");
        let revision = revision(response.header.as_ref());
        Some(Answered { revision, content: Content::Revision })
    }
}

async fn read(kv: &mut KvClient<Channel>, key: u64, serializable: bool) -> Option<Answered> {
    let name = name(key).into();
    let request = wire::RangeRequest { key: name, serializable, ..Default::default() };
    let response = kv.range(request).await.ok()?.into_inner();
    let content = Content::Read { key: index(key), found: response.kvs.first().map(version) };
    Some(Answered { revision: revision(response.header.as_ref()), content })
}

/// Attaches one key after the other to a lease, and checks that each member in turn lists them all.
async fn attach_keys(
    record: Arc<Record>,
    mut members: Vec<(KvClient<Channel>, LeaseClient<Channel>)>,
) {
    let count = members.len();
    let (mut attached, mut turn) = (0, 0);
    let mut pace = pace(SLOW_PACE);
    while record.goes_on(&mut pace).await {
        turn += 1;
        let key = put(format!("leased/{attached}"), String::new());
        let request = wire::PutRequest { lease: LEASE, ..key };
        if members[turn % count].0.put(request).await.is_ok() {
            attached += 1;
        }
        let member = (turn + 1) % count;
        let asked = record.began.elapsed();
        let request = wire::LeaseTimeToLiveRequest { id: LEASE, keys: true };
        let Ok(response) = members[member].1.lease_time_to_live(request).await else { continue };
        let response = response.into_inner();
        let keys = response.keys.len();
        assert!(keys >= attached, "m{member} has {keys} keys of the lease, not {attached}");
        let revision = revision(response.header.as_ref());
        let answered = Answered { revision, content: Content::Revision };
        record.note((member, asked), (Scope::Cluster, answered));
    }
}

fn scope(serializable: bool) -> Scope {
    if serializable { Scope::Member } else { Scope::Cluster }
}

fn name(key: u64) -> String {
    format!("key{key}")
}

fn index(key: u64) -> usize {
    usize::try_from(key).expect("there are few keys")
}

fn revision(header: Option<&wire::ResponseHeader>) -> i64 {
    header.expect("every answer has a header").revision
}

fn version(kv: &KeyValue) -> Version {
    let value = std::str::from_utf8(&kv.value).ok().and_then(|value| value.parse().ok());
    Version { revision: kv.mod_revision, value: value.expect("a value that a client wrote") }
}
