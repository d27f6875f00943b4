//! Upgrades a running cluster from the latest release to this build, member by member, as an operator
//! does: stop a member, and start the new program on the same data. Then goes back. `cargo xtask
//! upgrade` builds the released program.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_disk::RealDisk;
use quorate_raft::{Entry, EntryId, Payload, Persist, RequestId, WriteId};
use quorate_wal::{Wal, WalConfig};
use serde_json::json;
use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::{MemberAddRequest, MemberUpdateRequest};
use testkit::http_client::ask;
use testkit::process::{free_port, until};

use crate::consistency::Clients;
use crate::number;
use crate::repair::{MARK, REPAIRED, flip};

const MEMBERS: [usize; 3] = [0, 1, 2];
/// Answers of each member between two steps.
const ANSWERS: usize = 50;

pub(crate) fn released() -> PathBuf {
    let program = std::env::var_os("QUORATE_RELEASED");
    program.expect("QUORATE_RELEASED names the released program: run `cargo xtask upgrade`").into()
}

/// Starts a cluster with this program; `None` for this build.
async fn start(program: Option<&Path>) -> Cluster {
    let mut cluster = Cluster::prepare(MEMBERS.len(), &[]);
    for member in MEMBERS {
        cluster.install(member, program);
        cluster.start_member(member);
    }
    cluster.leader().await;
    cluster
}

/// Starts a cluster of this build that the released program can take over. That program refuses a
/// higher format level than its own, so it must be the founder.
async fn start_with_way_back() -> Cluster {
    let mut cluster = start(Some(&released())).await;
    for member in MEMBERS {
        cluster.wait_until_it_serves(member).await;
    }
    let address = cluster.client_address(0);
    let level = format_level(&address).await;
    for member in MEMBERS {
        assert_eq!(cluster.stop(member).await, Some(0), "{}", cluster.log(member));
        cluster.install(member, None);
        cluster.start_member(member);
        cluster.wait_until_it_serves(member).await;
    }
    assert_eq!(format_level(&address).await, level, "an upgrade alone raises no level");
    cluster
}

/// The format level of the cluster, as a member reports it.
pub(crate) async fn format_level(client_address: &str) -> u64 {
    let answer = ask(client_address, "GET", "/debug/vars", &[], "").await;
    let vars: serde_json::Value = serde_json::from_str(&answer.body).expect("JSON");
    vars["quorate.format_level"]["used"].as_u64().expect("a level")
}

/// Replaces the program of one member after the other, starting with `first`, while clients use all
/// of them.
async fn replace(cluster: &mut Cluster, clients: &Clients, first: usize, program: Option<&Path>) {
    clients.wait_for_answers(&MEMBERS, ANSWERS).await;
    for place in 0..MEMBERS.len() {
        let member = (first + place) % MEMBERS.len();
        assert_eq!(cluster.stop(member).await, Some(0), "{}", cluster.log(member));
        cluster.install(member, program);
        cluster.start_member(member);
        cluster.wait_until_it_serves(member).await;
        clients.wait_for_answers(&MEMBERS, ANSWERS).await;
        clients.check();
    }
}

/// Prints the longest time without a successful write; fails above `QUORATE_SILENCE_MS_MAX`.
fn judge_silence(what: &str, clients: &Clients) {
    let silence = clients.longest_silence();
    println!("{what}: {} ms without a successful write at most", silence.as_millis());
    let limit = number("QUORATE_SILENCE_MS_MAX", usize::MAX);
    assert!(silence <= Duration::from_millis(limit as u64), "more than {limit} ms");
}

#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn members_are_upgraded_while_they_serve() {
    let released = released();
    for round in 0..number("QUORATE_ROUNDS", 1) {
        let mut cluster = start(Some(&released)).await;
        let clients = Clients::start(&cluster).await;
        replace(&mut cluster, &clients, round, None).await;
        judge_silence("upgrade", &clients);
        clients.finish_and_find_writes(&cluster).await;
    }
}

#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn a_second_founding_gives_way_to_a_cluster_of_the_release() {
    let mut cluster = Cluster::prepare(1, crate::bad_input::QUICK);
    cluster.install(0, Some(&released()));
    cluster.start_member(0);
    crate::second_cluster::grow(&mut cluster).await;
    cluster.install(0, None);
    crate::second_cluster::found_again(&mut cluster).await;
    crate::second_cluster::assert_rejoins(&mut cluster).await;
}

/// Releases before 0.5.0 wrote no file `mark`.
#[tokio::test]
async fn a_disk_snapshot_from_before_the_first_mark_loses_no_write() {
    let mut cluster = start(None).await;
    for member in MEMBERS {
        cluster.wait_until_it_serves(member).await;
    }
    for member in MEMBERS {
        cluster.kill(member);
        std::fs::remove_file(cluster.data_directory(member).join("mark")).expect("it has run");
    }
    let image = testkit::DiskImage::take(&cluster.data_directory(0));
    MEMBERS.into_iter().for_each(|member| cluster.start_member(member));
    for member in MEMBERS {
        cluster.wait_until_it_serves(member).await;
    }
    // A member learns the epoch of a peer from that peer's call.
    let has_met_all =
        async || cluster.server(0).latest_log().matches("connected to peer").count() >= 2;
    until("the calls of the first member", has_met_all).await;
    assert!(MEMBERS.iter().all(|&member| !cluster.log(member).contains("doubtful")));

    cluster.kill(2);
    cluster.wait_until_it_serves(1).await;
    cluster.put(1, "acknowledged", "1").await;
    (0..2).for_each(|member| cluster.kill(member));
    image.roll_back();
    [0, 2].into_iter().for_each(|member| cluster.start_member(member));
    cluster.server(0).until_logged("quorate copy vouch").await;
    cluster.start_member(1);
    cluster.wait_until_it_serves(0).await;
    assert!(cluster.get(0, "acknowledged").await.expect("it serves").is_some());
}

/// The clients send only linearizable requests: a released member serves immediately after its
/// start, from a state that may be older than before.
#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn members_go_back_while_they_serve() {
    let released = released();
    for round in 0..number("QUORATE_ROUNDS", 1) {
        let mut cluster = start_with_way_back().await;
        let peer_urls = vec![cluster.peer_url(0), format!("http://127.0.0.1:{}", free_port())];
        let request = MemberUpdateRequest { id: cluster.id(0).await, peer_urls };
        cluster.cluster(0).member_update(request).await.expect("free URLs");
        let clients = Clients::start_linearizable(&cluster).await;
        replace(&mut cluster, &clients, round, Some(&released)).await;
        judge_silence("way back", &clients);
        clients.finish_and_find_writes(&cluster).await;
    }
}

/// Each program repairs its store from members that run the other one.
#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn members_of_two_versions_repair_each_other() {
    let released = released();
    for (damaged, others) in [(None, Some(&*released)), (Some(&*released), None)] {
        // Two founders of this build could choose a format level that the release refuses.
        let mut cluster = start_with_way_back().await;
        for member in MEMBERS {
            cluster.stop(member).await;
            cluster.install(member, if member == 0 { damaged } else { others });
            cluster.start_member(member);
            cluster.wait_until_it_serves(member).await;
        }
        cluster.leader().await;
        let is_flushed = async || cluster.status(0).await.is_ok_and(|it| it.db_size_in_use > 5000);
        cluster.put(0, "key", &MARK.repeat(200)).await;
        until("a flush", is_flushed).await;
        cluster.stop(0).await;
        flip(&cluster, 0, "store");
        flip(&cluster, 0, "log");
        cluster.start_member(0);
        until("the repair", async || cluster.log(0).contains(REPAIRED)).await;
        cluster.wait_until_it_serves(0).await;
        assert_eq!(cluster.get(0, "key").await.expect("it serves"), Some(MARK.repeat(200).into()));
    }
}

/// Members of both programs compare their data while users, leases and the registry change.
#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn members_of_two_versions_share_users_and_the_registry() {
    let mut cluster = Cluster::prepare(MEMBERS.len(), &["--compact-hash-check-time=50ms"]);
    let consul = MEMBERS.map(|_| format!("127.0.0.1:{}", free_port()));
    let flags = |member: usize| [format!("--consul-http-addr={}", consul[member])];
    for member in MEMBERS {
        cluster.install(member, Some(&released()));
        cluster.start_member_with(member, &flags(member));
    }
    for upgraded in MEMBERS {
        for member in MEMBERS {
            cluster.wait_until_it_serves(member).await;
            let (etcd, name) = (cluster.client_address(member), format!("n{upgraded}{member}"));
            let service = json!({"Node": name, "Address": "192.0.2.1",
                "Service": {"Service": "web", "Tags": ["a"]}, "Check": {"Name": "c", "ServiceID": "web"}});
            for (address, method, path, body) in [
                (&etcd, "POST", "/v3/auth/role/add", json!({ "name": name })),
                (&etcd, "POST", "/v3/lease/grant", json!({ "TTL": 600 })),
                (&consul[member], "PUT", "/v1/catalog/register", service),
            ] {
                let body = body.to_string();
                until(path, async || ask(address, method, path, &[], &body).await.status == 200)
                    .await;
            }
        }
        assert_eq!(cluster.stop(upgraded).await, Some(0));
        cluster.install(upgraded, None);
        cluster.start_member_with(upgraded, &flags(upgraded));
    }
    let passed = async || cluster.log(2).matches("initial corruption check passed").count() == 2;
    until("the comparison after the last upgrade", passed).await;
    for log in MEMBERS.map(|member| cluster.log(member)) {
        assert!(!log.contains("CORRUPT") && !log.contains("different histories"), "{log}");
    }
}

/// The log is short, so the added member gets no snapshot in which it would find the level.
#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn a_new_cluster_stops_a_released_member() {
    let mut cluster = start(None).await;
    let late = cluster.prepare_another();
    let request = MemberAddRequest { peer_urls: vec![cluster.peer_url(late)], is_learner: true };
    until("the addition", async || cluster.cluster(0).member_add(request.clone()).await.is_ok())
        .await;
    cluster.install(late, Some(&released()));
    cluster.start_member_with(late, &["--initial-cluster-state=existing".to_owned()]);
    assert_eq!(cluster.ended(late).await, Some(3), "{}", cluster.log(late));
    assert!(cluster.log(late).contains("the version of quorate that the others run"));
}

#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn a_cluster_of_two_versions_adds_a_member_and_keeps_its_level() {
    let mut cluster = start_with_way_back().await;
    cluster.stop(2).await;
    cluster.install(2, Some(&released()));
    cluster.start_member(2);
    cluster.wait_until_it_serves(2).await;
    let peer_urls = vec![format!("http://127.0.0.1:{}", free_port())];
    let request = MemberAddRequest { peer_urls, is_learner: true };
    until("the addition", async || cluster.cluster(0).member_add(request.clone()).await.is_ok())
        .await;
    cluster.server(0).until_logged("the format level stays").await;
    assert_eq!(format_level(&cluster.client_address(0)).await, 6);
    cluster.put(2, "key", "value").await;
}

/// Appends an entry to the log of a stopped member, then marks it as committed.
fn append(cluster: &Cluster, (cluster_id, member_id): (u64, u64), payload: Payload) {
    let directory = cluster.data_directory(0).join("log");
    let (disk, config) = (Arc::new(RealDisk), WalConfig::default());
    let (mut log, recovered) =
        Wal::open(disk, &directory, cluster_id, member_id, config).expect("a good log");
    let term = recovered.terms.last().expect("it has entries").term;
    let id = EntryId { term, index: recovered.last.next() };
    let entries = vec![Entry { id, payload }];
    let persist = Persist { write: WriteId(1), hard_state: None, snapshot: None, entries };
    log.append(&[persist]).expect("written");
    log.append_with_commit(&[], id.index).expect("written");
}

/// A member cannot go back once newer commands are in use. Checks the error of the released
/// program.
#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn a_released_member_stops_at_a_newer_command() {
    // This build would found the cluster at a format level that the release refuses.
    let mut cluster = Cluster::prepare(1, &[]);
    cluster.install(0, Some(&released()));
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "key", "value").await;
    let header = cluster.status(0).await.expect("it is up").header.expect("a header");
    let identity = (header.cluster_id, header.member_id);
    assert_eq!(cluster.stop(0).await, Some(0));

    append(&cluster, identity, Payload::Empty);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    assert_eq!(cluster.get(0, "key").await.expect("it serves"), Some(b"value".to_vec()));
    assert_eq!(cluster.stop(0).await, Some(0));

    let (request, data) = (RequestId::default(), Arc::from([0xFE]));
    append(&cluster, identity, Payload::Command { request, data });
    cluster.start_member(0);
    assert_eq!(cluster.ended(0).await, Some(3));
    let log = cluster.log(0);
    let advice = "start this member with the version of quorate that the others run";
    assert!(log.contains(advice), "{log}");
    println!("{}", log.lines().last().unwrap_or_default());
}
