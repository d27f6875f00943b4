//! Connections on different threads of a member see one store.

use std::collections::BTreeMap;
use std::fs;
use std::process::Stdio;

use testkit::cluster::proto::etcdserverpb as wire;
use testkit::cluster::proto::etcdserverpb::kv_client::KvClient;
use testkit::cluster::proto::etcdserverpb::request_op::Request;
use testkit::cluster::{Cluster, prefix_end, put};
use testkit::http_client::get;
use testkit::process::{Process, until};
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};

use crate::watch::{Watch, prefix};

pub(crate) const FOUR_THREADS: &[&str] = &["--client-threads=4"];

/// The processor time that each thread with this prefix in its name has used, in ticks of the
/// system's clock (`proc_pid_stat(5)`).
fn ticks(process: &Process, prefix: &str) -> BTreeMap<String, u64> {
    let threads = fs::read_dir(format!("/proc/{}/task", process.id())).expect("it runs");
    let read = |thread: fs::DirEntry| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(") ")?;
        let times = fields.split(' ').skip(11).take(2).map(|it| it.parse::<u64>().unwrap());
        name.starts_with(prefix).then(|| (name.to_owned(), times.sum()))
    };
    threads.flatten().filter_map(read).collect()
}

/// Repeats `load` until each of the four client threads has done a part of it.
pub(crate) async fn until_all_threads_work(process: &Process, load: impl AsyncFn()) {
    let before = ticks(process, "client-");
    assert_eq!(before.len(), 4);
    until("work on all threads", async || {
        load().await;
        ticks(process, "client-").iter().all(|(name, &now)| now > before[name] + 2)
    })
    .await;
}

async fn connect(cluster: &Cluster, member: usize) -> Channel {
    Endpoint::from_shared(cluster.client_url(member)).unwrap().connect().await.expect("it listens")
}

/// More keys than a slice of a range has, between `k/a` and `k/z`.
async fn fill(cluster: &Cluster) {
    cluster.put_all((0..1200).map(|number| format!("k/m{number}")), "v").await;
}

async fn list(channel: Channel) -> wire::RangeResponse {
    let (key, range_end) = ("k/".into(), prefix_end("k/").into());
    let request = wire::RangeRequest { key, range_end, ..Default::default() };
    KvClient::new(channel).range(request).await.expect("a list").into_inner()
}

#[tokio::test]
async fn the_number_of_threads_follows_the_cores_or_the_environment() {
    let cluster = Cluster::prepare(1, &[]);
    let cores = std::thread::available_parallelism().unwrap().get();
    for (value, count) in [("", cores.min(256)), ("3", 3)] {
        let mut command = cluster.command(0);
        let mut member =
            Process::start(command.env("ETCD_CLIENT_THREADS", value).stderr(Stdio::null()));
        cluster.wait_until_it_serves(0).await;
        until("the threads", async || ticks(&member, "client-").len() == count).await;
        member.terminate();
        assert_eq!(member.ended().await, Some(0));
    }
}

#[tokio::test]
async fn members_on_one_machine_divide_its_cores() {
    let mut cluster = Cluster::prepare(3, &[]);
    (0..3).for_each(|member| cluster.start_member_with(member, &[]));
    cluster.wait_until_it_serves(0).await;
    // SAFETY: the call takes a number and has no conditions.
    let cores = usize::try_from(unsafe { libc::sysconf(libc::_SC_NPROCESSORS_ONLN) }).unwrap();
    let share = cores.div_ceil(3).min(std::thread::available_parallelism().unwrap().get());
    let process = &*cluster.process(0);
    until("the threads", async || ticks(process, "client-").len() == share).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn lists_use_all_client_threads_and_not_the_apply_thread() {
    let mut cluster = Cluster::start_with(1, FOUR_THREADS).await;
    fill(&cluster).await;
    let mut channels = Vec::new();
    for _ in 0..16 {
        channels.push(connect(&cluster, 0).await);
    }
    let process = &*cluster.process(0);
    let total = |prefix| ticks(process, prefix).values().sum::<u64>();
    let (serial, spread) = (total("apply") + total("history"), total("client-"));
    let load =
        async || drop(JoinSet::from_iter(channels.iter().cloned().map(list)).join_all().await);
    until_all_threads_work(process, load).await;
    while total("client-") < spread + 150 {
        load().await;
    }
    let serial = total("apply") + total("history") - serial;
    assert!(serial < 15, "{serial} ticks beside 150 of the client threads");
}

#[tokio::test]
#[ignore = "slow"]
async fn every_thread_sees_whole_transactions_and_all_events_in_order() {
    const CLIENTS: usize = 8;
    const WRITES: usize = 15;
    let mut cluster = Cluster::start_with(3, FOUR_THREADS).await;
    fill(&cluster).await;
    let member = (cluster.leader().await + 1) % 3;
    let start = list(cluster.channel(member)).await.header.unwrap().revision;
    let (mut channels, mut watches) = (Vec::new(), Vec::new());
    for _ in 0..CLIENTS {
        let channel = connect(&cluster, member).await;
        let mut watch = Watch::try_open(channel.clone(), &[]).await.expect("a stream");
        watch.create(prefix("k/a")).await;
        watches.push(watch);
        channels.push(channel);
    }
    let metrics = get(&cluster.client_address(member), "/metrics").await.body;
    assert!(metrics.contains(&format!("mvcc_watcher_total {CLIENTS}")), "all threads count");
    let clients = channels.into_iter().enumerate().map(|(number, reader)| {
        let mut writer = cluster.kv(number % 3);
        async move {
            for _ in 0..WRITES {
                let ends =
                    ["k/a", "k/z"].map(|key| Request::RequestPut(put(key.into(), "v".into())));
                let success = ends.map(|it| wire::RequestOp { request: Some(it) }).into();
                let written = writer.txn(wire::TxnRequest { success, ..Default::default() }).await;
                let written = written.expect("it commits").into_inner().header.unwrap().revision;
                let wire::RangeResponse { header, kvs, .. } = list(reader.clone()).await;
                let read = header.unwrap().revision;
                assert!(read >= written, "a read at {read} follows a write at {written}");
                assert_eq!([kvs[0].mod_revision, kvs[1201].mod_revision], [read; 2]);
            }
        }
    });
    JoinSet::from_iter(clients).join_all().await;
    for watch in &mut watches {
        for (event, revision) in watch.events(CLIENTS * WRITES).await.into_iter().zip(start + 1..) {
            assert_eq!(event.kv.unwrap().mod_revision, revision);
        }
    }
    assert_eq!(cluster.stop(member).await, Some(0), "open streams keep no thread alive");
    assert!(!cluster.log(member).contains("panicked"));
}
