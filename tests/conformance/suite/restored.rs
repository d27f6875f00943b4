//! A restored cluster and the members of the old one. `cargo xtask restored` runs other tests on
//! restored clusters too.

use std::fs;
use std::path::{Path, PathBuf};

use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::MemberRemoveRequest;
use testkit::origin::{restore, save};
use testkit::process::{succeed, until};

use crate::bad_input::QUICK;

/// The token that members have without the flag. A restore with it keeps all IDs.
const USUAL_TOKEN: &[&str] = &["--initial-cluster-token=etcd-cluster"];
/// The member that keeps its old directory.
const OLD: usize = 2;

/// A cluster of three with one key, and its backup.
async fn saved() -> (Cluster, PathBuf) {
    let cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "saved", "1").await;
    let backup = save(&cluster).await;
    (cluster, backup)
}

fn lose_disk(cluster: &mut Cluster, index: usize) {
    cluster.kill(index);
    fs::remove_dir_all(cluster.data_directory(index)).expect("it has run");
}

/// Stops all members, and replaces the data of the first `count` by the backup.
async fn restore_first(cluster: &mut Cluster, count: usize, backup: &Path, flags: &[&str]) {
    (0..cluster.count()).for_each(|index| cluster.kill(index));
    for index in 0..count {
        lose_disk(cluster, index);
        let mut command = restore(cluster, index, backup);
        command.args(flags);
        succeed(command).await;
    }
}

async fn start_first(cluster: &mut Cluster, count: usize) {
    (0..count).for_each(|index| cluster.start_member(index));
    for index in 0..count {
        cluster.wait_until_it_serves(index).await;
    }
}

/// The latest member list in the log of each of the first `count` members records that many.
async fn until_recorded(cluster: &Cluster, count: usize) {
    let has_recorded = |index| {
        let log = cluster.log(index);
        let line = log.lines().rfind(|line| line.contains("recorded=")).unwrap_or_default();
        line.contains(&format!("recorded={count}"))
    };
    until("the incarnations to be recorded", async || (0..count).all(has_recorded)).await;
}

async fn has(cluster: &Cluster, index: usize, key: &str) -> bool {
    cluster.wait_until_it_serves(index).await;
    cluster.get(index, key).await.expect("it serves").is_some()
}

async fn until_logged(cluster: &Cluster, index: usize, text: &str) {
    until(text, async || cluster.log(index).contains(text)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_loses_its_disk_rejoins_with_its_usual_flags() {
    let (mut cluster, backup) = saved().await;
    restore_first(&mut cluster, 3, &backup, &[]).await;
    start_first(&mut cluster, 3).await;
    until_recorded(&cluster, 3).await;
    lose_disk(&mut cluster, 2);
    cluster.start_member(2);
    until_logged(&cluster, 2, "votes again").await;
    assert!(has(&cluster, 2, "saved").await);

    // It creates a log for the cluster of its flags, because no member can tell it better.
    (0..2).for_each(|index| cluster.kill(index));
    lose_disk(&mut cluster, 1);
    cluster.kill(2);
    cluster.start_member(1);
    let log = cluster.data_directory(1).join("log");
    until("a new log", async || log.exists()).await;
    for index in [0, 2] {
        cluster.start_member(index);
    }
    until_logged(&cluster, 1, "votes again").await;
    assert!(has(&cluster, 1, "saved").await);
}

/// Restores two members while the third keeps its directory, which has a later log.
async fn outlast_old_member(mut cluster: Cluster, backup: &Path) {
    for number in 0..10 {
        cluster.put(OLD, "lost", &number.to_string()).await;
    }
    restore_first(&mut cluster, OLD, backup, USUAL_TOKEN).await;
    cluster.start_member(OLD);
    until("the old member", async || cluster.status(OLD).await.is_ok()).await;
    start_first(&mut cluster, OLD).await;
    until_logged(&cluster, OLD, "the peer was restored from a backup without this member").await;
    cluster.put(0, "later", "1").await;
    // A restarted member meets the old one before it has a quorum.
    (0..OLD).for_each(|index| cluster.kill(index));
    start_first(&mut cluster, OLD).await;
    until_recorded(&cluster, OLD).await;
    assert!(!has(&cluster, 1, "lost").await);

    lose_disk(&mut cluster, OLD);
    cluster.start_member(OLD);
    assert!(has(&cluster, OLD, "later").await && !has(&cluster, OLD, "lost").await);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_of_the_old_cluster_neither_stops_nor_joins_it() {
    let (cluster, backup) = saved().await;
    until_recorded(&cluster, 3).await;
    outlast_old_member(cluster, &backup).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_of_an_earlier_restore_neither_stops_nor_joins_it() {
    let (mut cluster, backup) = saved().await;
    restore_first(&mut cluster, 3, &backup, USUAL_TOKEN).await;
    start_first(&mut cluster, 3).await;
    until_recorded(&cluster, 3).await;
    outlast_old_member(cluster, &backup).await;
}

/// The old member admits the member without a disk, and then seemed to share the restored history.
#[tokio::test]
#[ignore = "slow"]
async fn a_lost_disk_beside_an_old_member_stops_no_other_member() {
    let (mut cluster, backup) = saved().await;
    until_recorded(&cluster, 3).await;
    restore_first(&mut cluster, OLD, &backup, USUAL_TOKEN).await;
    cluster.start_member(OLD);
    until("the old member", async || cluster.status(OLD).await.is_ok()).await;
    start_first(&mut cluster, OLD).await;
    until_recorded(&cluster, OLD).await;
    cluster.put(0, "later", "1").await;
    let leader_id = cluster.status(0).await.expect("it serves").leader;
    let leader = usize::from(leader_id != cluster.id(0).await);
    lose_disk(&mut cluster, 1 - leader);
    let connections =
        |cluster: &Cluster| cluster.log(1 - leader).matches("connected to peer").count();
    let before = connections(&cluster);
    cluster.start_member(1 - leader);
    until("its cluster to admit it", async || connections(&cluster) > before).await;
    until_logged(&cluster, leader, "peer rejoined after losing its data").await;

    // Its first refusal after a start is logged.
    cluster.kill(leader);
    let logged = cluster.log(leader).len();
    cluster.start_member(leader);
    let is_refused =
        async || cluster.log(leader)[logged..].contains("seems to have data from before");
    until("the refusal of the old member", is_refused).await;
    for log in [leader, OLD].map(|index| cluster.log(index)) {
        assert!(!log.contains("different data directory"), "{log}");
    }
    assert!(!cluster.log(OLD).contains("peer rejoined after losing its data"));
    lose_disk(&mut cluster, OLD);
    cluster.start_member(OLD);
    assert!(has(&cluster, OLD, "later").await);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_removal_in_the_old_cluster_does_not_count() {
    let (mut cluster, backup) = saved().await;
    restore_first(&mut cluster, 3, &backup, USUAL_TOKEN).await;
    start_first(&mut cluster, 3).await;
    until_recorded(&cluster, 3).await;
    let removal = MemberRemoveRequest { id: cluster.id(0).await };
    until("the removal", async || cluster.cluster(OLD).member_remove(removal).await.is_ok()).await;
    restore_first(&mut cluster, OLD, &backup, USUAL_TOKEN).await;
    cluster.start_member(OLD);
    until("the old member", async || cluster.status(OLD).await.is_ok()).await;
    cluster.start_member(0);
    until_logged(&cluster, 0, "seems to have data from before this cluster was restored").await;
    cluster.start_member(1);
    assert!(has(&cluster, 0, "saved").await);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_is_restored_again_by_itself_stops() {
    let (mut cluster, backup) = saved().await;
    restore_first(&mut cluster, 3, &backup, &[]).await;
    start_first(&mut cluster, 3).await;
    until_recorded(&cluster, 3).await;
    lose_disk(&mut cluster, 2);
    succeed(restore(&cluster, 2, &backup)).await;
    cluster.start_member(2);
    assert_eq!(cluster.ended(2).await, Some(1));
    assert!(cluster.log(2).contains("with a different data directory"), "{}", cluster.log(2));
    assert!(has(&cluster, 0, "saved").await);
}
