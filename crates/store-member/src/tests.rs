//! Three whole members in this process, with their files and sockets. Only here can a test stop the
//! thread that applies entries.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_kv::PutRequest;
use quorate_net::transport::{PeerTransport, Transport};
use quorate_raft::{DropReason, Role};
use quorate_raft_runtime::ProposeError;
use quorate_store_machine::{Applied, Command};
use tempfile::TempDir;
use testkit_core::{PATIENCE, free_address};
use tokio::sync::oneshot;

use super::*;
use crate::config::Flags;
use crate::interposer::Interposer;

const RETRY: Duration = Duration::from_millis(20);
const LARGE_BYTES: usize = 256 << 10;
/// A member is unfit after half a second. The rest lets its leader learn that on a busy machine.
const KNOWN_UNFIT: Duration = Duration::from_secs(2);

/// Passes a member's handle to the test.
#[derive(Debug)]
struct Tap(mpsc::Sender<TappedHandle>);

struct TappedHandle(Handle<KvMachine>);

impl Interposer for Tap {
    fn configure(&self, config: ReplicaConfig) -> ReplicaConfig {
        config
    }

    fn connect(&self, peers: PeerTransport, handle: &Handle<KvMachine>) -> Arc<dyn Transport> {
        self.0.send(TappedHandle(handle.clone())).expect("the test waits");
        Arc::new(peers)
    }
}

/// A member that runs until this is dropped.
struct Process {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
    handles: mpsc::Receiver<TappedHandle>,
}

impl Process {
    fn start(arguments: Vec<String>) -> Self {
        let mut config = ServerConfig::from_flags(&Flags::parse(arguments, []).unwrap()).unwrap();
        let ((tap, handles), (stop, stopped)) = (mpsc::channel(), oneshot::channel());
        config.interposer = Some(Arc::new(Tap(tap)));
        let thread = std::thread::spawn(move || {
            let signal = async { stopped.await.map_or("dropped", |()| "asked") };
            run_once(&mut Healer::new(config), signal).expect("the member starts");
        });
        Self { stop: Some(stop), thread: Some(thread), handles }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.stop.take());
        self.thread.take().into_iter().for_each(|thread| drop(thread.join()));
    }
}

struct Member {
    /// Its state machine stands still until this is dropped, which must precede the stop.
    brake: Option<mpsc::Sender<()>>,
    process: Option<Process>,
    handle: Handle<KvMachine>,
    arguments: Vec<String>,
}

impl Member {
    fn of(process: Process, arguments: Vec<String>) -> Self {
        let TappedHandle(handle) = process.handles.recv_timeout(PATIENCE).unwrap();
        Self { brake: None, process: Some(process), handle, arguments }
    }

    async fn stand_still(&mut self) {
        let ((brake, released), (begin, begun)) = (mpsc::channel(), oneshot::channel());
        let handle = self.handle.clone();
        let wait = move |_: &KvMachine| begin.send(()).is_ok() && released.recv().is_ok();
        tokio::spawn(async move { handle.read_local(wait).await });
        begun.await.unwrap();
        self.brake = Some(brake);
    }

    async fn put(&self, key: usize, bytes: usize) {
        let command = put_command(key, bytes);
        until("a put succeeds", async || self.handle.propose(command.clone()).await.is_ok()).await;
    }

    async fn catch_up(&self) {
        until("it catches up", async || self.handle.confirm_read().await.is_ok()).await;
    }

    fn leads(&self) -> bool {
        self.handle.role().role == Role::Leader
    }
}

fn put_command(key: usize, bytes: usize) -> Vec<u8> {
    let (key, value) = (key.to_string().into(), vec![7; bytes]);
    Command::Kv(quorate_kv::Command::Put(PutRequest { key, value, ..Default::default() })).encode()
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let polled = async {
        while !holds().await {
            tokio::time::sleep(RETRY).await;
        }
    };
    tokio::time::timeout(PATIENCE, polled).await.expect(what);
}

/// The leader first.
async fn cluster(root: &TempDir, flags: &[&str]) -> [Member; 3] {
    let peers = [0, 1, 2].map(|index| (index, format!("http://{}", free_address())));
    let initial = peers.each_ref().map(|(index, url)| format!("m{index}={url}")).join(",");
    let started = peers.map(|(index, peer)| {
        let client = format!("http://{}", free_address());
        let mut arguments = vec![
            format!("--name=m{index}"),
            format!("--data-dir={}/m{index}", root.path().display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={initial}"),
        ];
        arguments.extend(flags.iter().map(|&flag| flag.to_owned()));
        (Process::start(arguments.clone()), arguments)
    });
    let mut members = started.map(|(process, arguments)| Member::of(process, arguments));
    for member in &members {
        member.put(0, 1).await;
    }
    members.sort_by_key(|member| !member.leads());
    members
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_cluster_serves_after_its_leader_has_stopped_beside_a_slow_member() {
    // Among equals, the leader always chooses the same follower.
    for slow in [1, 2] {
        let root = TempDir::new().unwrap();
        let mut members = cluster(&root, &[]).await;
        members[slow].stand_still().await;
        members[0].put(0, 16).await;
        let began = Instant::now();
        until("the leader knows of the stall", async || {
            members[0].put(0, 16).await;
            began.elapsed() > KNOWN_UNFIT
        })
        .await;
        members[0].process = None;
        members[3 - slow].put(0, 16).await;
        assert!(members[3 - slow].leads());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_log_of_a_slow_member_is_bounded() {
    const PUTS: usize = 160;
    let root = TempDir::new().unwrap();
    let [leader, _fast, slow] = &mut cluster(&root, &["--log-retained-bytes=1048576"]).await;
    slow.stand_still().await;
    for _ in 0..PUTS {
        leader.put(0, LARGE_BYTES).await;
    }
    let status = slow.handle.status();
    assert!(status.last.index.0 - status.applied.0 < PUTS as u64 / 2, "{status:?}");
    slow.brake = None;
    slow.catch_up().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_share_entries_and_each_gets_its_own_response() {
    const WRITES: usize = 600;
    let root = TempDir::new().unwrap();
    // The limit for one request must not hold for a shared entry.
    let members = cluster(&root, &["--max-request-bytes=1024"]).await;
    let put = async |member: &Member, key| match member.handle.propose(put_command(key, 500)).await
    {
        Ok(Ok(Applied::Kv(quorate_kv::Response::Put(response)))) => Some(response.revision),
        Err(ProposeError::Dropped(DropReason::TooLarge)) => panic!("a shared entry is too large"),
        _ => None,
    };
    until("each member's writes share entries", async || {
        for member in &members {
            let before = member.handle.status().last.index.0;
            let revisions = join_all((0..WRITES).map(|key| put(member, key))).await;
            let entries = member.handle.status().last.index.0 - before;
            let Some(revisions) = Option::<Vec<_>>::from_iter(revisions) else { return false };
            assert!(revisions.is_sorted_by(|earlier, later| earlier < later), "{revisions:?}");
            if entries > WRITES as u64 / 2 {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_slow_leader_hands_over() {
    let root = TempDir::new().unwrap();
    let [leader, follower, _other] = &mut cluster(&root, &[]).await;
    leader.stand_still().await;
    until("another member leads", async || {
        follower.put(0, 16).await;
        !leader.leads()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn callers_slow_down_if_the_quorum_needs_a_slow_member() {
    const PUTS: usize = 160;
    let root = TempDir::new().unwrap();
    let [leader, stopped, slow] = &mut cluster(&root, &["--log-retained-bytes=1048576"]).await;
    stopped.process = None;
    slow.stand_still().await;
    // It is needed, so it takes more than a member that is spared.
    let mut puts = (12 << 20) / LARGE_BYTES;
    for _ in 0..puts {
        leader.put(0, LARGE_BYTES).await;
    }
    while leader.handle.propose(put_command(0, LARGE_BYTES)).await.is_ok() {
        puts += 1;
        assert!(puts < PUTS, "the slow member's backlog has no bound");
    }
    slow.brake = None;
    leader.put(0, 16).await;
    slow.catch_up().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_member_that_the_quorum_needs_catches_up_without_a_limit() {
    let root = TempDir::new().unwrap();
    // At this rate, its snapshot would take an hour.
    let flags = ["--log-retained-bytes=65536", "--catch-up-bytes-per-second=1024"];
    let [leader, other, absent] = &mut cluster(&root, &flags).await;
    absent.process = None;
    for key in 0..16 {
        leader.put(key, LARGE_BYTES).await;
    }
    let last = absent.handle.status().last;
    until("the log is cut", async || leader.handle.status().compacted > last).await;
    let returned = Member::of(Process::start(absent.arguments.clone()), Vec::new());
    other.process = None;
    leader.put(0, 16).await;
    returned.catch_up().await;
}
