//! All members stop, and one loses its disk. It starts before the others, and founds a cluster again.

mod founders;

use std::fs;

use testkit::cluster::proto::etcdserverpb::MemberAddRequest;
use testkit::cluster::{Cluster, NO_WAIT};
use testkit::origin::{restore, save};
use testkit::process::{Ended, quorate, run, succeed, until};

use crate::bad_input::QUICK;

const MET: &str = "met a second cluster";

async fn add(cluster: &mut Cluster) -> usize {
    let index = cluster.prepare_another();
    let request = MemberAddRequest { peer_urls: vec![cluster.peer_url(index)], is_learner: false };
    until("an addition", async || cluster.cluster(0).member_add(request.clone()).await.is_ok())
        .await;
    cluster.start_member(index);
    cluster.wait_until_it_serves(index).await;
    index
}

/// Adds two members to a cluster of one, as kubeadm does, and writes the key `first`.
pub(crate) async fn grow(cluster: &mut Cluster) {
    add(cluster).await;
    add(cluster).await;
    for index in 0..3 {
        cluster.server(index).until_logged("voters=3").await;
    }
    cluster.put(0, "first", "1").await;
}

fn stop_all_and_lose_disk(cluster: &mut Cluster, lost: usize) {
    (0..cluster.count()).for_each(|index| cluster.kill(index));
    fs::remove_dir_all(cluster.data_directory(lost)).expect("it has run");
}

pub(crate) async fn found_again(cluster: &mut Cluster) {
    stop_all_and_lose_disk(cluster, 0);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
}

/// Member 0 serves a second cluster. The others are down.
async fn refounded() -> Cluster {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    grow(&mut cluster).await;
    found_again(&mut cluster).await;
    cluster
}

fn start_others(cluster: &mut Cluster) {
    (1..3).for_each(|index| cluster.start_member(index));
}

async fn add_others_after_recovery(cluster: &mut Cluster) {
    for index in [1, 2] {
        crate::recovery::add_anew(cluster, 0, index).await;
    }
    for index in [1, 2] {
        let votes = || {
            cluster
                .log(index)
                .lines()
                .any(|line| line.contains("version=4294967") && line.contains("voters=3"))
        };
        until("three voters", async || votes()).await;
    }
}

/// Waits until the member has exactly this key.
async fn until_only(cluster: &Cluster, index: usize, key: &str) {
    let other = if key == "first" { "second" } else { "first" };
    until(key, async || {
        matches!(cluster.get(index, key).await, Ok(Some(_)))
            && matches!(cluster.get(index, other).await, Ok(None))
    })
    .await;
}

pub(crate) async fn assert_rejoins(cluster: &mut Cluster) {
    start_others(cluster);
    until_only(cluster, 0, "first").await;
    cluster.server(0).until_logged("votes again").await;
}

async fn assert_asks_operator(cluster: &mut Cluster, index: usize) {
    assert_eq!(cluster.ended(index).await, Some(1));
    let log = cluster.server(index).latest_log();
    assert!(log.contains("quorate split join") && log.contains("quorate split continue"), "{log}");
    // Scripts in images for etcd delete the data after these lines.
    for log in (0..cluster.count()).map(|index| cluster.log(index)) {
        assert!(
            !log.contains("cluster ID mismatch") && !log.contains("permanently removed"),
            "{log}"
        );
    }
}

async fn on_directory(cluster: &Cluster, words: &[&str]) -> Ended {
    let mut command = quorate();
    command.args(words).arg("--data-dir").arg(cluster.data_directory(0));
    run(command).await
}

async fn doctor_reports(cluster: &Cluster, index: usize) -> bool {
    let mut doctor = quorate();
    doctor.args(["doctor", "--endpoints", &cluster.client_url(index)]);
    run(doctor).await.stdout.contains(MET)
}

/// Member 0 and the others both take writes, although the others have called it with a quorum.
pub(crate) async fn assert_both_serve(cluster: &mut Cluster) {
    until_only(cluster, 1, "first").await;
    let meetings = async || cluster.metric(0, "quorate_second_cluster_meetings_total").await;
    let before = meetings().await;
    until("further calls", async || meetings().await > before + 6).await;
    for index in [0, 1] {
        cluster.put(index, "later", "1").await;
        assert!(doctor_reports(cluster, index).await);
    }
}

#[tokio::test]
async fn a_second_cluster_without_writes_joins_the_first() {
    let mut cluster = refounded().await;
    assert_rejoins(&mut cluster).await;
    assert!(cluster.data_directory(0).join("log.discarded").exists());
    until("the alarm to end", async || !doctor_reports(&cluster, 1).await).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_second_cluster_with_writes_stops_for_a_quorum_until_it_is_told_to_join() {
    let mut cluster = refounded().await;
    let refused = on_directory(&cluster, &["split", "join"]).await;
    assert!(refused.stderr.contains("no member that has stopped"), "{}", refused.stderr);
    cluster.start_member(1);
    cluster.server(0).until_logged(MET).await;
    assert!(doctor_reports(&cluster, 0).await);
    cluster.put(0, "second", "1").await;

    cluster.start_member(2);
    assert_asks_operator(&mut cluster, 0).await;
    until_only(&cluster, 1, "first").await;
    assert!(doctor_reports(&cluster, 1).await);
    assert!(on_directory(&cluster, &["doctor"]).await.stdout.contains("quorate split join"));

    // Neither a restart nor the choice lets it serve alone again.
    (1..3).for_each(|index| cluster.kill(index));
    cluster.start_member(0);
    assert_asks_operator(&mut cluster, 0).await;
    assert_eq!(on_directory(&cluster, &["split", "join"]).await.status, Some(0));
    cluster.start_member(0);
    cluster.server(0).until_logged("cannot join yet").await;
    assert_rejoins(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_second_cluster_that_is_told_to_continue_keeps_its_writes() {
    let mut cluster = refounded().await;
    cluster.put(0, "second", "1").await;
    start_others(&mut cluster);
    assert_asks_operator(&mut cluster, 0).await;
    assert_eq!(on_directory(&cluster, &["split", "continue"]).await.status, Some(0));
    cluster.start_member(0);
    until_only(&cluster, 0, "second").await;
    assert_both_serve(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_second_cluster_with_its_log_on_another_disk_joins_the_first() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    grow(&mut cluster).await;
    stop_all_and_lose_disk(&mut cluster, 0);
    let logs = cluster.directory().join("logs");
    let flag = [format!("--wal-dir={}", logs.display())];
    cluster.start_member_with(0, &flag);
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "second", "1").await;
    start_others(&mut cluster);
    assert_asks_operator(&mut cluster, 0).await;
    assert_eq!(on_directory(&cluster, &["split", "join"]).await.status, Some(1));
    assert_eq!(on_directory(&cluster, &["split", "join", &flag[0]]).await.status, Some(0));
    cluster.start_member_with(0, &flag);
    until_only(&cluster, 0, "first").await;

    // The manual's way to the writes that were set aside.
    let mut reader = Cluster::prepare(1, &["--force-new-cluster"]);
    let copy = reader.data_directory(0);
    fs::create_dir_all(&copy).expect("a directory");
    for (parent, name) in [(logs, "log"), (cluster.data_directory(0), "store")] {
        fs::rename(parent.join(format!("{name}.discarded")), copy.join(name)).expect("it was kept");
    }
    reader.start_member(0);
    until_only(&reader, 0, "second").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn members_that_the_first_cluster_does_not_call_stop_too() {
    let mut cluster = refounded().await;
    cluster.put(0, "second", "1").await;
    let added = [add(&mut cluster).await, add(&mut cluster).await];
    start_others(&mut cluster);
    for index in [0].into_iter().chain(added) {
        assert_asks_operator(&mut cluster, index).await;
    }
    until_only(&cluster, 1, "first").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_member_list_replaces_a_lost_or_damaged_history() {
    let mut cluster = refounded().await;
    fs::remove_file(cluster.data_directory(1).join("history")).expect("it has one");
    fs::write(cluster.data_directory(2).join("history"), "damaged").expect("written");
    assert_rejoins(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restored_member_serves_beside_the_quorum_of_the_old_cluster() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    let backup = save(&cluster).await;
    let restoring = restore(&cluster, 0, &backup);
    grow(&mut cluster).await;
    stop_all_and_lose_disk(&mut cluster, 0);
    succeed(restoring).await;
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    start_others(&mut cluster);
    assert_both_serve(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_second_founding_gives_way_to_a_restored_cluster() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    let backup = save(&cluster).await;
    stop_all_and_lose_disk(&mut cluster, 0);
    succeed(restore(&cluster, 0, &backup)).await;
    cluster.start_member(0);
    grow(&mut cluster).await;
    found_again(&mut cluster).await;
    assert_rejoins(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_second_founding_gives_way_to_a_recovered_cluster() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    grow(&mut cluster).await;
    stop_all_and_lose_disk(&mut cluster, 1);
    assert_eq!(on_directory(&cluster, &["recover", "--force"]).await.status, Some(0));
    cluster.start_member(0);
    add_others_after_recovery(&mut cluster).await;
    found_again(&mut cluster).await;
    assert_rejoins(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_recovery_of_a_second_cluster_does_not_stop_the_first() {
    let mut cluster = refounded().await;
    cluster.put(0, "second", "1").await;
    let added = add(&mut cluster).await;
    cluster.server(added).until_logged("voters=2").await;
    start_others(&mut cluster);
    for index in [0, added] {
        assert_asks_operator(&mut cluster, index).await;
    }
    assert_eq!(on_directory(&cluster, &["recover", "--force"]).await.status, Some(0));
    cluster.start_member(0);
    until_only(&cluster, 0, "second").await;
    assert_both_serve(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn an_empty_founder_rejoins_although_all_other_founders_were_replaced() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "first", "1").await;
    stop_all_and_lose_disk(&mut cluster, 1);
    assert_eq!(on_directory(&cluster, &["recover", "--force"]).await.status, Some(0));
    cluster.start_member(0);
    add_others_after_recovery(&mut cluster).await;

    stop_all_and_lose_disk(&mut cluster, 0);
    cluster.start_member(0);
    until("its empty log", async || cluster.status(0).await.is_ok()).await;
    assert_rejoins(&mut cluster).await;
}

/// Members 0 and 1 have founded a cluster of three and are down, and member 1 has lost its disk.
async fn without_third_founder() -> Cluster {
    let mut cluster = Cluster::prepare(3, QUICK);
    (0..2).for_each(|index| cluster.start_member(index));
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "first", "1").await;
    stop_all_and_lose_disk(&mut cluster, 1);
    cluster
}

#[tokio::test]
#[ignore = "slow"]
async fn the_logs_of_two_foundings_stay_apart() {
    let mut cluster = without_third_founder().await;
    start_others(&mut cluster);
    cluster.wait_until_it_serves(2).await;
    cluster.put(2, "second", "1").await;
    cluster.start_member(0);
    for index in 0..3 {
        cluster.server(index).until_logged(MET).await;
    }
    until_only(&cluster, 1, "second").await;

    (0..3).for_each(|index| cluster.kill(index));
    assert_eq!(on_directory(&cluster, &["recover", "--force"]).await.status, Some(0));
    cluster.start_member(0);
    until_only(&cluster, 0, "first").await;
}

#[tokio::test]
async fn by_default_founders_wait_for_all_and_found_no_second_cluster() {
    let mut cluster = without_third_founder().await;
    let start = |cluster: &mut Cluster, index| {
        let mut with_defaults = cluster.command(index);
        cluster.server(index).spawn(&mut with_defaults);
    };
    for index in [1, 2] {
        start(&mut cluster, index);
        cluster.server(index).until_logged("waits until these peers answer").await;
    }
    assert!(cluster.log(2).contains(NO_WAIT), "the warning names the flag");
    assert_eq!(cluster.stop(2).await, Some(0));
    assert!(!cluster.data_directory(2).join("log").exists());
    for index in [2, 0] {
        start(&mut cluster, index);
    }
    for index in 0..3 {
        until_only(&cluster, index, "first").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_copy_from_before_the_cluster_grew_does_not_start_beside_it() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    cluster.stop(0).await;
    let image = testkit::DiskImage::take(&cluster.data_directory(0));
    cluster.start_member(0);
    grow(&mut cluster).await;
    cluster.kill(0);
    image.copy_to(&cluster.data_directory(0));
    cluster.start_member(0);
    assert_eq!(cluster.ended(0).await, Some(1));
    cluster.server(0).until_logged("before its cluster grew").await;
    until_only(&cluster, 1, "first").await;
}
