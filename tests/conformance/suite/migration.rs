//! `quorate import --follow` and `--switch` with real processes. The source is a cluster of Quorate, or
//! in the ignored tests a real etcd: `cargo xtask migration`.

mod kubernetes;

use std::path::{Path, PathBuf};
use std::process::Command;

use prost::Message;
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::etcdserverpb::watch_client::WatchClient;
use quorate_api::proto::etcdserverpb::watch_request::RequestUnion;
use quorate_api::proto::quorate::FollowRequest;
use quorate_api::proto::quorate::migration_client::MigrationClient;
use quorate_store_machine::follow::{Action, Records, Step};
use testkit::cluster::{Cluster, prefix_end, put};
use testkit::etcd_programs;
use testkit::http_client::get;
use testkit::process::{Ended, Process, quorate, run, succeed, until};
use tokio_stream::StreamExt;

use crate::bad_input::QUICK;

const READY: &str = "Ready for the switch";

/// Starts a cluster with this program; `None` for ours.
async fn source(count: usize, program: Option<&Path>, flags: &[&'static str]) -> Cluster {
    let mut cluster = Cluster::prepare(count, &[&["--bcrypt-cost=4"], flags].concat());
    for index in 0..count {
        cluster.install(index, program);
        cluster.start_member(index);
    }
    cluster.wait_until_it_serves(0).await;
    cluster
}

fn import(mode: &str, source: &Cluster, target: &Cluster) -> Command {
    let mut import = std::env::var_os("QUORATE_PROGRAM")
        .map_or_else(quorate, |it| testkit::process::program(it.as_ref()));
    import.args([
        "import",
        mode,
        &source.endpoints(),
        "--endpoints",
        &target.endpoints(),
        "--user=root:secret",
    ]);
    import
}

async fn switch(source: &Cluster, target: &Cluster) -> Ended {
    let mut switch = import("--switch", source, target);
    switch.arg("--watch-for=0s");
    run(switch).await
}

/// A command that runs beside the test.
struct Background {
    process: Process,
    log: PathBuf,
}

impl Background {
    fn start(mut command: Command, log: PathBuf) -> Self {
        let file = std::fs::File::create(&log).expect("a log file");
        command.stderr(file.try_clone().expect("a file")).stdout(file);
        Self { process: Process::start(&mut command), log }
    }

    fn follow(source: &Cluster, target: &Cluster) -> Self {
        Self::start(import("--follow", source, target), target.directory().join("follow.log"))
    }

    fn output(&self) -> String {
        std::fs::read_to_string(&self.log).expect("the log")
    }

    async fn wait_for(&mut self, text: &str) {
        until(text, async || {
            let is_running = self.process.is_running();
            let is_found = self.output().contains(text);
            assert!(is_found || is_running, "no {text:?} in: {}", self.output());
            is_found
        })
        .await;
    }
}

async fn client(cluster: &Cluster, line: &str) -> String {
    let mut command = quorate();
    command.args(["--endpoints", &cluster.endpoints(), "--user=root:secret"]).args(line.split(' '));
    succeed(command).await.stdout
}

async fn compact(cluster: &Cluster) {
    let request = wire::CompactionRequest { revision: cluster.revision(0).await, physical: true };
    cluster.kv(0).compact(request).await.expect("a compaction");
}

async fn delete(cluster: &Cluster, prefix: &str) {
    let (key, range_end) = (prefix.to_owned().into(), prefix_end(prefix).into());
    let request = wire::DeleteRangeRequest { key, range_end, prev_kv: false };
    cluster.kv(0).delete_range(request).await.expect("a deletion");
}

async fn leased(cluster: &Cluster, key: &str, id: i64, ttl: i64) {
    cluster.lease(0).lease_grant(wire::LeaseGrantRequest { id, ttl }).await.expect("a lease");
    let request = wire::PutRequest { lease: id, ..put(key.into(), "leased".into()) };
    cluster.kv(0).put(request).await.expect("a put");
}

/// The changes from one revision to another.
async fn history(
    cluster: &Cluster,
    start_revision: i64,
    last: i64,
) -> Vec<quorate_api::proto::mvccpb::Event> {
    let create = wire::WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision,
        ..Default::default()
    };
    let create = wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let mut responses =
        WatchClient::new(cluster.channel(0)).watch(requests).await.expect("a watch").into_inner();
    let mut events = Vec::new();
    loop {
        let response = responses.message().await.expect("a response").expect("an open watch");
        assert!(!response.canceled, "{response:?}");
        events.extend(response.events);
        if events
            .last()
            .and_then(|event| event.kv.as_ref())
            .is_some_and(|kv| kv.mod_revision >= last)
        {
            return events;
        }
    }
}

async fn moves_in_through_outages(program: Option<&Path>) {
    let mut old = source(1, program, &[]).await;
    // Steps must then come in parts.
    let mut new = Cluster::start_with(3, &[QUICK, &["--max-request-bytes=2000"]].concat()).await;
    old.put_all((0..300).map(|number| format!("k/{}/{number}", number % 3)), "first").await;
    old.put(0, "k/large", &"x".repeat(20_000)).await;
    leased(&old, "k/held", 7, 600).await;
    delete(&old, "k/0/").await;
    compact(&old).await;
    old.put(0, "k/1/1", "second").await;

    let mut rehearsal = import("--follow", &old, &new);
    rehearsal.arg("--dry-run");
    assert!(run(rehearsal).await.stdout.contains("202 keys"));
    assert!(switch(&old, &new).await.stderr.contains("until it is ready for the switch"));
    let mut follower = Background::follow(&old, &new);
    follower.wait_for(READY).await;
    let refused = new.get(1, "k/held").await.expect_err("the copy may be stale");
    assert!(
        refused.code() == tonic::Code::Unavailable && refused.message().contains("--switch"),
        "{refused}"
    );
    assert!(get(&new.client_address(1), "/metrics").await.body.contains("quorate_following 1"));
    let mut write = quorate();
    write.args(["--endpoints", &new.endpoints(), "put", "early", "1"]);
    assert_eq!(run(write).await.status, Some(1), "a refusal, not an unknown outcome");

    // While nothing follows, etcd deletes keys and compacts the evidence. Both sides restart.
    drop(follower);
    delete(&old, "k/1/").await;
    old.put(0, "k/1/4", "again").await;
    old.put(0, "k/2/2", "second").await;
    compact(&old).await;
    let compacted = old.revision(0).await;
    let mut follower = Background::follow(&old, &new);
    follower.wait_for(READY).await;
    let leader = new.leader().await;
    new.kill(leader);
    old.kill(0);
    follower.wait_for("continuing").await;
    old.start_member(0);
    new.start_member(leader);
    old.wait_until_it_serves(0).await;
    old.put_all((0..100).map(|number| format!("k/3/{number}")), "later").await;
    leased(&old, "k/revoked", 8, 600).await;
    old.lease(0).lease_revoke(wire::LeaseRevokeRequest { id: 8 }).await.expect("the lease exists");
    delete(&old, "k/3/").await;
    new.leader().await;

    leased(&old, "k/brief", 9, 3).await;
    let (expected, last) = (old.everything(0, "k/").await, old.revision(0).await);
    let mut switch = import("--switch", &old, &new);
    switch.arg("--watch-for=5s");
    let mut switch = Background::start(switch, new.directory().join("switch.log"));
    switch.wait_for(&format!("Switched at revision {last} ")).await;
    new.wait_until_it_serves(0).await;
    assert_eq!(new.everything(0, "k/").await, expected);
    assert_eq!(history(&new, compacted + 1, last).await, history(&old, compacted + 1, last).await);
    assert!(old.kv(0).put(put("k/stray".into(), String::new())).await.is_err());
    delete(&old, "k/large").await;
    assert!(client(&new, "lease timetolive 7").await.contains("TTL(600s)"));
    assert_eq!(client(&new, "lease list").await.lines().next(), Some("found 2 leases"));
    until("leases to expire again", async || {
        new.get(0, "k/brief").await.is_ok_and(|it| it.is_none())
    })
    .await;
    assert_eq!((switch.process.ended().await, follower.process.ended().await), (Some(5), Some(0)));
    assert!(switch.output().contains("A CLIENT DELETED \"k/large\""), "{}", switch.output());
    assert!(switch.output().contains("lacks 1 change:"), "{}", switch.output());
}

async fn users_move_in(program: Option<&Path>) {
    let (old, new) = (source(1, program, &[]).await, Cluster::start_with(1, QUICK).await);
    old.put(0, "app/a", "1").await;
    let mut follower = Background::follow(&old, &new);
    follower.wait_for(READY).await;
    for line in ["user add root:secret", "user grant-role root root", "role add app", "auth enable"]
    {
        client(&old, line).await;
    }
    follower.wait_for("logging in again").await;
    drop(follower);
    for line in [
        "user add app:one",
        "role grant-permission app read app/ --prefix",
        "user grant-role app app",
    ] {
        client(&old, line).await;
    }
    assert_eq!(switch(&old, &new).await.status, Some(1));
    client(&old, "put app/a 2").await;
    Background::follow(&old, &new).wait_for(READY).await;
    let switched = switch(&old, &new).await;
    assert_eq!(switched.status, Some(0), "{}", switched.stderr);
    assert!(switch(&old, &new).await.stdout.contains("The switch was made before"));
    assert!(new.get(0, "app/a").await.is_err(), "a request without a user");
    let mut read = quorate();
    read.args(["--endpoints", &new.endpoints(), "--user=app:one", "get", "app/a"]);
    assert_eq!(run(read).await.stdout, "2\n");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_moves_in_through_outages_and_compactions() {
    moves_in_through_outages(None).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn users_move_in_also_if_they_change_on_the_way() {
    users_move_in(None).await;
}

/// `QUORATE_ETCD` lists the series.
#[tokio::test]
#[ignore = "needs Go: cargo xtask migration"]
async fn from_a_real_etcd() {
    for series in std::env::var("QUORATE_ETCD").unwrap_or_else(|_| "3.7".into()).split(',') {
        let directory = tempfile::tempdir().expect("a directory");
        let built = if series == "3.7" {
            etcd_programs::etcd()
        } else {
            etcd_programs::earlier_etcd(series)
        };
        // The cluster recognises etcd by its name.
        let program = directory.path().join("etcd");
        std::os::unix::fs::symlink(built, &program).expect("a link");
        tokio::join!(moves_in_through_outages(Some(&program)), users_move_in(Some(&program)));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_difference_stops_the_switch_and_etcd_goes_on() {
    let (old, new) = tokio::join!(source(1, None, QUICK), Cluster::start_with(1, QUICK));
    let mut reversed = import("--follow", &new, &old);
    reversed.arg("--dry-run");
    old.put(0, "a", "1").await;
    assert!(run(reversed).await.stderr.contains("has keys or leases"));
    Background::follow(&old, &new).wait_for(READY).await;
    let source = old.status(0).await.expect("a status").header.expect("a header").cluster_id;
    let send = async |action| {
        let step = Step { source, action: Some(action) }.encode_to_vec().into();
        let request = FollowRequest { step, lists_leases: false };
        MigrationClient::new(new.channel(0)).follow(request).await.expect("a step");
    };
    let plant = async |after: i64, lease| {
        let (key, value) = (b"b".to_vec(), b"planted".to_vec());
        let record = quorate_etcd_file::KeyValue {
            key,
            create_revision: 3,
            mod_revision: after + 1,
            version: 1,
            value,
            lease,
        };
        let records = Records { after, revision: after + 1, compacted: 0, records: vec![record] };
        send(Action::Records(records)).await;
    };
    // The lease is found only behind the fence.
    old.put(0, "b", "genuine").await;
    plant(2, 5).await;
    let differs = switch(&old, &new).await;
    assert!(
        differs.status == Some(1) && differs.stderr.contains("the key \"b\" at revision 3"),
        "{}",
        differs.stderr
    );
    // Pretend that it was compared, so long ago that the switch does not look at it again.
    for _ in 0..20 {
        old.put(0, "a", "later").await;
    }
    assert_eq!(switch(&old, &new).await.status, Some(1), "it catches up, and then compares");
    send(Action::Compared(23)).await;
    let fenced = switch(&old, &new).await;
    assert!(
        fenced.status == Some(1) && fenced.stdout.contains("Removed the alarm"),
        "{}",
        fenced.stderr
    );
    // A switch that was killed has left its fence. The next switch removes it, also if it fails early.
    let fence =
        wire::AlarmRequest { action: 1, member_id: u64::from_be_bytes(*b"\0quorate"), alarm: 1 };
    old.maintenance(0).alarm(fence).await.expect("an alarm");
    let mut rehearsal = import("--switch", &old, &new);
    rehearsal.arg("--dry-run");
    assert!(run(rehearsal).await.stdout.contains("An unfinished switch has fenced etcd"));
    let mut elsewhere = quorate();
    elsewhere.args([
        "import",
        "--switch",
        &old.endpoints(),
        "--endpoints",
        &old.peer_address(0),
        "--timeout=1",
    ]);
    assert_eq!(run(elsewhere).await.status, Some(4), "the new cluster may be open");
    client(&old, "role add new").await;
    assert!(switch(&old, &new).await.stdout.contains("Removed the alarm"));
    old.put(0, "c", "etcd goes on").await;
    // A follower that starts compares all keys, and forbids the switch.
    let followed = run(import("--follow", &old, &new)).await;
    assert!(
        followed.status == Some(1) && followed.stderr.contains("the key \"b\""),
        "{}",
        followed.stderr
    );
    assert!(switch(&old, &new).await.stderr.contains("not compared in full"));
}

/// An etcd that is restored with the same flags keeps its ID, and uses revisions again.
#[tokio::test]
#[ignore = "slow"]
async fn another_history_under_the_same_revisions_stops_the_switch() {
    let (mut old, new) = tokio::join!(source(1, None, QUICK), Cluster::start_with(1, QUICK));
    let begin_anew = async |old: &mut Cluster| {
        old.kill(0);
        std::fs::remove_dir_all(old.data_directory(0)).expect("the member has data");
        old.start_member(0);
        old.wait_until_it_serves(0).await;
    };
    let is_refused = async |old: &Cluster, cause| {
        let ended = switch(old, &new).await;
        assert!(
            ended.status == Some(1) && ended.stderr.contains(cause),
            "{cause}: {}",
            ended.stderr
        );
    };
    old.put(0, "a", "first").await;
    Background::follow(&old, &new).wait_for(READY).await;
    begin_anew(&mut old).await;
    old.put(0, "a", "other").await;
    is_refused(&old, "the key \"a\" at revision 2").await;
    compact(&old).await;
    is_refused(&old, "the key \"a\" at revision 2").await;

    // Once etcd was seen behind, only a full comparison allows the switch.
    begin_anew(&mut old).await;
    is_refused(&old, "probably restored").await;
    old.put(0, "a", "first").await;
    is_refused(&old, "not compared in full").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_revoked_lease_and_a_return_to_etcd_are_reported() {
    let (old, new) = tokio::join!(source(1, None, QUICK), Cluster::start_with(1, QUICK));
    leased(&old, "lock", 7, 600).await;
    Background::follow(&old, &new).wait_for(READY).await;
    let mut switch =
        Background::start(import("--switch", &old, &new), new.directory().join("switch.log"));
    switch.wait_for("Watching etcd").await;
    client(&old, "lease revoke 7").await;
    switch.wait_for("\"lock\"").await;
    assert!(switch.output().contains("A CLIENT DELETED"), "{}", switch.output());

    client(&old, "alarm disarm").await;
    for (mode, options) in
        [("--follow", None), ("--follow", Some("--dry-run")), ("--switch", Some("--dry-run"))]
    {
        let mut again = import(mode, &old, &new);
        again.args(options);
        let ended = run(again).await;
        assert!(
            ended.status == Some(1) && ended.stderr.contains("no longer fenced"),
            "{}",
            ended.stderr
        );
    }
}

#[tokio::test]
async fn a_cluster_that_cannot_follow_keeps_its_format_level() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let sample = flate2::read::GzDecoder::new(&include_bytes!("consul/level-3.tar.gz")[..]);
    tar::Archive::new(sample).unpack(cluster.directory()).expect("an archive");
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    let step = Step { source: 1, action: Some(Action::Begin(())) }.encode_to_vec().into();
    let request = FollowRequest { step, lists_leases: false };
    let answer = MigrationClient::new(cluster.channel(0)).follow(request).await;
    assert_eq!(answer.expect("its state").into_inner().source, 0);
    assert_eq!(crate::upgrade::format_level(&cluster.client_address(0)).await, 3);
}
