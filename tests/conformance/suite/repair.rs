//! A member with damaged data repairs it from its peers while it serves, and keeps its vote.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use testkit::cluster::proto::etcdserverpb::request_op::Request;
use testkit::cluster::proto::etcdserverpb::response_op::Response;
use testkit::cluster::proto::etcdserverpb::{
    CompactionRequest, RangeRequest, RequestOp, TxnRequest,
};
use testkit::cluster::{Cluster, put};
use testkit::http_client;
use testkit::process::{Ended, PATIENCE, quorate, run, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use crate::bad_input::assert_no_panic;
use crate::load::{Record, load_at, verify};

pub(crate) const FLAGS: &[&str] =
    &["--heartbeat-interval=50", "--election-timeout=500", "--memory-budget=8MiB"];
pub(crate) const FOUND: &str = "the data of this member is damaged";
pub(crate) const REPAIRED: &str = "repaired the data of this member";
pub(crate) const SCRUB_OFTEN: &str = "--scrub-interval=200ms";
pub(crate) const MARK: &str = "the value that is damaged";

/// Three members with more data than their cache of pages holds, all of it flushed.
pub(crate) async fn filled() -> Cluster {
    let cluster = Cluster::start_with(3, FLAGS).await;
    cluster.put(0, "key", MARK).await;
    cluster.put_all((0..600).map(|number| format!("key{number}")), &"x".repeat(3000)).await;
    for member in 0..3 {
        let is_flushed =
            async || cluster.status(member).await.is_ok_and(|it| it.db_size_in_use > 1_800_000);
        until("the member has flushed", is_flushed).await;
    }
    cluster
}

/// Flips a bit in every copy of the marked value, also if that was done before.
pub(crate) fn flip(cluster: &Cluster, member: usize, part: &str) {
    flip_text(cluster, member, part, MARK);
}

/// The same for another text that has a `g`.
pub(crate) fn flip_text(cluster: &Cluster, member: usize, part: &str, text: &str) {
    let (mut flipped, rest) = (0, &text.as_bytes()[1..]);
    for entry in fs::read_dir(cluster.data_directory(member).join(part)).expect("a directory") {
        let path = entry.expect("an entry").path();
        let bytes = fs::read(&path).expect("a file");
        let file = fs::File::options().write(true).open(&path).expect("a file");
        let blocks = bytes.chunks(4096).enumerate().filter(|(_, block)| block.contains(&b'g'));
        for (number, block) in blocks {
            if let Some(at) = block.windows(rest.len()).position(|found| found == rest) {
                let at = number * 4096 + at - 1;
                file.write_all_at(&[bytes[at] ^ 1], at as u64).expect("written");
                flipped += 1;
            }
        }
    }
    assert!(flipped > 0, "the value is in the {part}");
}

async fn until_repaired(cluster: &Cluster, member: usize, times: usize) {
    until("the repair", async || cluster.log(member).matches(REPAIRED).count() >= times).await;
    cluster.wait_until_it_serves(member).await;
    assert_eq!(
        cluster.everything(member, "key").await,
        cluster.everything((member + 1) % 3, "key").await
    );
    assert_no_panic(cluster);
}

/// Starts member 0 again with one more flag.
pub(crate) async fn restart_with(cluster: &mut Cluster, flag: &str) {
    cluster.stop(0).await;
    cluster.start_member_with(0, &[flag.to_owned()]);
    cluster.wait_until_it_serves(0).await;
}

/// Damages the marked value in one part of member 0, which must scrub often. Runs `meanwhile` once the
/// member has found that, and waits for the repair.
pub(crate) async fn repair(cluster: &Cluster, part: &str, meanwhile: impl Future<Output = ()>) {
    let logged = cluster.log(0).len();
    let has_logged = |text| cluster.log(0)[logged..].contains(text);
    flip(cluster, 0, part);
    until("the damage", async || has_logged(FOUND)).await;
    meanwhile.await;
    until("the repair", async || has_logged(REPAIRED)).await;
    assert!(!has_logged("stopp"), "{}", cluster.log(0));
}

/// In the end all three were repaired, so an election needs the votes of repaired members.
#[tokio::test]
#[ignore = "slow"]
async fn damage_is_repaired_at_the_start_and_the_member_keeps_its_vote() {
    let mut cluster = filled().await;
    let first = cluster.leader().await;
    for (member, part) in [(first, "log"), ((first + 1) % 3, "store"), ((first + 2) % 3, "log")] {
        cluster.kill(member);
        flip(&cluster, member, part);
        cluster.start_member(member);
        until_repaired(&cluster, member, 1).await;
        cluster.put(member, &format!("key after {member}"), "value").await;
    }
    let leader = cluster.leader().await;
    cluster.kill(leader);
    cluster.leader().await;
    cluster.start_member(leader);
    cluster.wait_until_it_serves(leader).await;
    assert_eq!(cluster.everything(leader, "key").await.len(), 604);
}

#[tokio::test]
#[ignore = "slow"]
async fn scrubbing_finds_damage_in_a_running_member() {
    let mut cluster = filled().await;
    cluster.kill(0);
    cluster.start_member_with(0, &[SCRUB_OFTEN.to_owned()]);
    until("a clean pass", async || cluster.log(0).contains("no damage")).await;
    for (repairs, part) in [(1, "log"), (2, "store")] {
        flip(&cluster, 0, part);
        until_repaired(&cluster, 0, repairs).await;
    }
    assert_eq!(cluster.metric(0, "quorate_repairs_total").await, 2);
    let mut status = quorate();
    status.args(["--endpoints", &cluster.client_address(0), "status"]);
    let shown = run(status).await.stdout;
    assert!(shown.contains("repairs since the start: 2"), "{shown}");
    assert_eq!(cluster.status(0).await.expect("it is up").errors, [""; 0], "other tools see none");
}

/// Member 0 has the marked value, of revision 2, only on its disk.
pub(crate) async fn with_an_old_value() -> Cluster {
    let mut cluster = filled().await;
    cluster.put(0, "key", "newer").await;
    cluster.stop(0).await;
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    cluster
}

/// Damages an old value of a member under load, and runs `find`. No request may fail until the member
/// has repaired itself.
pub(crate) async fn find_damage_under_load(find: impl AsyncFnOnce(&Cluster)) {
    let cluster = with_an_old_value().await;
    let (record, began) = (Arc::new(Record::default()), Instant::now());
    let puts = tokio::spawn(load_at(100, vec![cluster.kv(0)], Arc::clone(&record)));
    let is_done = Cell::new(false);
    let new_connections = async {
        while !is_done.get() {
            assert_eq!(http_client::get(&cluster.client_address(0), "/version").await.status, 200);
        }
    };
    let damage = async {
        record.wait_for_success_after(began).await;
        flip(&cluster, 0, "store");
        find(&cluster).await;
        until("the repair", async || cluster.log(0).contains(REPAIRED)).await;
        record.wait_for_success_after(Instant::now()).await;
        is_done.set(true);
    };
    tokio::join!(new_connections, damage);
    record.stop();
    puts.await.expect("the load does not panic");
    assert_eq!(record.failures(&(began..Instant::now())), [""; 0]);
    until_repaired(&cluster, 0, 1).await;
    verify(&cluster, &[0, 1, 2], &record).await;
    assert_eq!(cluster.log(0).matches("ready to serve").count(), 2, "{}", cluster.log(0));
}

pub(crate) fn old_value() -> RangeRequest {
    RangeRequest { key: "key".into(), revision: 2, ..RangeRequest::default() }
}

/// The read failed, and the member refused connections during its repair.
#[tokio::test]
async fn a_read_that_finds_damage_gets_the_value_of_a_peer() {
    find_damage_under_load(async |cluster| {
        let read = cluster.kv(0).range(old_value()).await.expect("a peer has it").into_inner();
        assert_eq!((&*read.kvs[0].value, read.kvs[0].mod_revision), (MARK.as_bytes(), 2));
    })
    .await;
}

/// The member stopped at once, and the outcome of all its writes was unknown.
#[tokio::test]
#[ignore = "slow"]
async fn a_write_that_finds_damage_gets_the_value_of_a_peer() {
    find_damage_under_load(async |cluster| {
        let requests = [
            Request::RequestPut(put("other".into(), "value".into())),
            Request::RequestRange(old_value()),
        ];
        let success = requests.map(|request| RequestOp { request: Some(request) }).into();
        let txn = cluster.kv(0).txn(TxnRequest { success, ..TxnRequest::default() }).await;
        let response = txn.expect("a peer has it").into_inner().responses.remove(1).response;
        let Some(Response::ResponseRange(read)) = response else { panic!("{response:?}") };
        assert_eq!(read.kvs[0].value, MARK.as_bytes());
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_compaction_that_finds_damage_fails_no_request() {
    find_damage_under_load(async |cluster| {
        let request = CompactionRequest { revision: 600, physical: false };
        cluster.kv(0).compact(request).await.expect("accepted");
    })
    .await;
}

async fn save(cluster: &Cluster) -> Ended {
    let mut command = quorate();
    command.args(["--endpoints", &cluster.client_address(0), "snapshot", "save"]);
    command.arg(cluster.directory().join("backup.db"));
    run(command).await
}

pub(crate) fn assert_backup_has_the_value(cluster: &Cluster) {
    let bytes = fs::read(cluster.directory().join("backup.db")).expect("a backup");
    assert!(bytes.windows(MARK.len()).any(|it| it == MARK.as_bytes()));
}

/// Every backup failed, until scrubbing found the damage.
#[tokio::test]
#[ignore = "slow"]
async fn a_backup_that_finds_damage_succeeds_after_the_repair() {
    find_damage_under_load(async |cluster| {
        let saved = save(cluster).await;
        assert_eq!(saved.status, Some(0), "{}", saved.stderr);
        assert_backup_has_the_value(cluster);
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_backup_that_finds_damage_succeeds_while_a_member_is_down() {
    let mut cluster = with_an_old_value().await;
    cluster.stop(1).await;
    cluster.leader().await;
    flip(&cluster, 0, "store");
    let saved = save(&cluster).await;
    assert_eq!(saved.status, Some(0), "{}", saved.stderr);
    assert_backup_has_the_value(&cluster);
    cluster.put(0, "key", "still served").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_read_that_finds_damage_fails_if_no_peer_answers() {
    let mut cluster = with_an_old_value().await;
    flip(&cluster, 0, "store");
    (1..3).for_each(|peer| cluster.process(peer).pause());
    let read = cluster.kv(0).range(RangeRequest { serializable: true, ..old_value() }).await;
    assert_eq!(read.expect_err("no copy is in reach").code(), Code::Unavailable);
    assert_eq!(cluster.metric(0, "quorate_damaged").await, 1);
    let intact = RangeRequest { key: "key0".into(), serializable: true, ..RangeRequest::default() };
    assert_eq!(cluster.kv(0).range(intact).await.expect("it is intact").get_ref().count, 1);
    (1..3).for_each(|peer| cluster.process(peer).resume());
    until_repaired(&cluster, 0, 1).await;
    let read = cluster.kv(0).range(old_value()).await.expect("repaired").into_inner();
    assert_eq!(read.kvs[0].value, MARK.as_bytes());
}

/// Starts member 0 with a damaged log and these flags. The peers are paused until `client` has
/// begun, so it meets the repair.
pub(crate) async fn during_a_repair<T>(
    cluster: &mut Cluster,
    flags: &[String],
    client: impl Future<Output = T>,
) -> T {
    cluster.put(0, "key", MARK).await;
    cluster.put(0, "key", "newer").await;
    cluster.stop(0).await;
    flip(cluster, 0, "log");
    cluster.leader().await;
    (1..3).for_each(|peer| cluster.process(peer).pause());
    cluster.start_member_with(0, flags);
    until("the damage", async || cluster.log(0).contains(FOUND)).await;
    let resume = async {
        // Sleep (fault): the peers stay paused while the client connects and sends.
        sleep(Duration::from_millis(200)).await;
        (1..3).for_each(|peer| cluster.process(peer).resume());
    };
    timeout(PATIENCE, async { tokio::join!(client, resume).0 }).await.expect("an answer")
}

#[tokio::test]
#[ignore = "slow"]
async fn a_unix_socket_stays_open_during_a_repair() {
    let mut cluster = Cluster::start_with(3, FLAGS).await;
    let path = cluster.directory().join("clients.sock");
    let flags = [format!("--listen-client-urls=unix://{}", path.display())];
    let ask = async {
        let (mut stream, mut answer) = (UnixStream::connect(&path).await?, String::new());
        stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await?;
        stream.read_to_string(&mut answer).await.map(|_| answer)
    };
    let answer = during_a_repair(&mut cluster, &flags, ask).await.expect("an open socket");
    assert!(answer.contains("etcdserver"), "{answer}");
    cluster.stop(0).await;
    assert!(!path.exists());
}

/// Each election after the first needs the vote of a member that lost its disk.
#[tokio::test]
#[ignore = "slow"]
async fn members_that_lose_their_disks_in_turn_regain_their_votes() {
    let mut cluster = Cluster::start_with(3, FLAGS).await;
    for round in 0..5 {
        let member = round % 3;
        cluster.put(member, &format!("key{round}"), "value").await;
        cluster.kill(member);
        fs::remove_dir_all(cluster.data_directory(member)).expect("removed");
        cluster.start_member(member);
        let votes = async || cluster.log(member).matches("votes again").count() > round / 3;
        until("the vote", votes).await;
        let leader = cluster.leader().await;
        cluster.kill(leader);
        cluster.leader().await;
        cluster.start_member(leader);
        cluster.wait_until_it_serves(leader).await;
        cluster.wait_until_it_serves(member).await;
        assert_eq!(cluster.everything(member, "key").await.len(), round + 1);
    }
    assert_no_panic(&cluster);
}
