//! Files that are missing, and losses that no repair can prevent.

use std::fs;
use std::path::{Path, PathBuf};

use testkit::DiskImage;
use testkit::cluster::Cluster;
use testkit::process::{quorate, run, until};
use tokio::net::TcpStream;

use crate::bad_input::assert_no_panic;
use crate::chaos::disks::damage;
use crate::repair::{FLAGS, FOUND, MARK, REPAIRED, SCRUB_OFTEN, flip};

fn segments(log: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(log).expect("a directory").map(|it| it.expect("an entry").path());
    let mut segments: Vec<_> =
        paths.filter(|it| it.extension() == Some("segment".as_ref())).collect();
    segments.sort();
    segments
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_returns_whatever_is_missing() {
    let mut cluster = Cluster::start_with(3, FLAGS).await;
    let (data, value) = (cluster.data_directory(0), "x".repeat(1 << 20));
    let (log, mut number) = (data.join("log"), 0);
    for missing in ["the first segment", "the store", "the last segment", "the log"] {
        cluster.put(1, missing, "value").await;
        while missing.ends_with("segment") && segments(&log).len() < 2 {
            cluster.put(0, &format!("large{}", number % 4), &value).await;
            number += 1;
        }
        cluster.wait_until_caught_up(0).await;
        cluster.kill(0);
        let removed = match missing {
            "the first segment" => fs::remove_file(&segments(&log)[0]),
            "the last segment" => fs::remove_file(segments(&log).last().expect("a segment")),
            "the store" => fs::remove_dir_all(data.join("store")),
            _ => fs::remove_dir_all(&log),
        };
        removed.expect("removed");
        cluster.start_member(0);
        let is_well = async || cluster.status(0).await.is_ok_and(|it| it.errors.is_empty());
        until(&format!("the return without {missing}"), is_well).await;
        cluster.wait_until_it_serves(0).await;
        assert_eq!(cluster.everything(0, "the").await, cluster.everything(1, "the").await);
    }
    assert_no_panic(&cluster);
}

/// The only member with a member list was behind, so no member could be elected.
#[tokio::test]
#[ignore = "slow"]
async fn logs_that_lose_their_member_list_take_it_from_the_flags() {
    let mut cluster = Cluster::start_with(3, FLAGS).await;
    cluster.wait_until_caught_up(2).await;
    cluster.kill(2);
    cluster.leader().await;
    cluster.put(0, "key", "value").await;
    for member in 0..2 {
        cluster.kill(member);
        let data = cluster.data_directory(member);
        fs::remove_dir_all(data.join("store")).expect("removed");
        damage(&data.join("log"), "127.0.0.1").await;
    }
    (0..3).for_each(|member| cluster.start_member(member));
    cluster.leader().await;
    for member in 0..3 {
        cluster.wait_until_it_serves(member).await;
        assert_eq!(cluster.get(member, "key").await.expect("it serves"), Some("value".into()));
    }
    assert!(cluster.log(0).contains(FOUND), "{}", cluster.log(0));
}

/// The leader notices that the directory was rolled back, and the member starts again in its process.
#[tokio::test]
#[ignore = "slow"]
async fn the_port_for_clients_stays_open_while_a_member_rejoins() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let member = (leader + 1) % 3;
    let (data, address) = (cluster.data_directory(member), cluster.client_address(member));
    cluster.wait_until_caught_up(member).await;
    cluster.stop(member).await;
    let image = DiskImage::take(&data);
    cluster.start_member(member);
    cluster.put(leader, "key", "value").await;
    cluster.wait_until_it_serves(member).await;
    cluster.wait_until_caught_up(member).await;
    cluster.kill(member);
    image.roll_back();

    cluster.start_member(member);
    until("the port", async || TcpStream::connect(&address).await.is_ok()).await;
    until("the rejoin", async || {
        TcpStream::connect(&address).await.expect("the port stays open");
        cluster.log(member).contains("votes again")
    })
    .await;
}

/// The member kept writing to the removed file, and could not start again.
#[tokio::test]
async fn a_running_member_replaces_its_removed_segment() {
    let mut cluster = Cluster::start_with(1, &[FLAGS, &[SCRUB_OFTEN]].concat()).await;
    cluster.put(0, "before", "value").await;
    fs::remove_file(&segments(&cluster.data_directory(0).join("log"))[0]).expect("removed");
    until("the repair", async || cluster.log(0).contains(REPAIRED)).await;
    cluster.put(0, "after", "value").await;
    cluster.kill(0);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    for key in ["before", "after"] {
        assert_eq!(cluster.get(0, key).await.expect("it serves"), Some("value".into()));
    }
}

/// A power failure can leave any sector of the last write unwritten.
#[tokio::test]
async fn a_single_member_keeps_the_remains_of_a_torn_write_and_serves() {
    let mut cluster = Cluster::start_with(1, FLAGS).await;
    cluster.put(0, "key", "old").await;
    let segment = &segments(&cluster.data_directory(0).join("log"))[0];
    cluster.put(0, "key", &"torn".repeat(1000)).await;
    cluster.kill(0);
    let mut bytes = fs::read(segment).expect("a segment");
    let at = bytes.windows(8).position(|it| it == b"torntorn").expect("it is logged") / 512 * 512;
    bytes[at + 1024..at + 1536].fill(0);
    fs::write(segment, bytes).expect("written");
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "after", "value").await;
    let log = cluster.log(0);
    if cluster.get(0, "key").await.expect("it serves") == Some("old".into()) {
        let line = log.lines().find(|line| line.contains("no member has an intact copy"));
        let line: serde_json::Value = serde_json::from_str(line.expect("a warning")).expect("JSON");
        assert!(Path::new(line["remains"].as_str().expect("a path")).exists(), "{log}");
    } else {
        assert!(log.contains("repaired the data"), "only the store can have the value: {log}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_single_member_with_a_damaged_committed_entry_changes_nothing() {
    let mut cluster = Cluster::start_with(1, FLAGS).await;
    cluster.put(0, "key", MARK).await;
    cluster.put(0, "later", "value").await;
    cluster.stop(0).await;
    flip(&cluster, 0, "log");
    fs::remove_dir_all(cluster.data_directory(0).join("store")).expect("removed");
    let segment = &segments(&cluster.data_directory(0).join("log"))[0];
    let before = fs::read(segment).expect("a segment");
    cluster.start_member(0);
    assert_ne!(cluster.ended(0).await, Some(0));
    assert!(cluster.log(0).contains("may hold the last copy"), "{}", cluster.log(0));
    assert!(fs::read(segment).expect("a segment") == before);
}

/// Two directories of three return to an earlier state, as with snapshots of virtual machines.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_must_discard_committed_entries_keeps_them_and_raises_an_alarm() {
    let mut cluster = Cluster::start_with(3, FLAGS).await;
    let mut images = Vec::new();
    cluster.put(0, "key", "old").await;
    for member in 1..3 {
        cluster.wait_until_caught_up(member).await;
        cluster.process(member).pause();
        images.push(DiskImage::take(&cluster.data_directory(member)));
        cluster.process(member).resume();
    }
    cluster.leader().await;
    // More entries than the others will write in a term of the same number.
    for _ in 0..20 {
        cluster.put(0, "key", MARK).await;
    }
    let is_flushed = async || cluster.status(0).await.is_ok_and(|it| it.db_size_in_use > 800);
    until("a store that shows the entries as committed", is_flushed).await;
    cluster.stop(0).await;
    (1..3).for_each(|member| cluster.kill(member));
    images.into_iter().for_each(DiskImage::roll_back);
    // Later terms than member 0 has seen.
    for _ in 0..3 {
        (1..3).for_each(|member| cluster.start_member(member));
        cluster.leader().await;
        cluster.put(1, "other", "value").await;
        (1..3).for_each(|member| cluster.kill(member));
    }
    (1..3).for_each(|member| cluster.start_member(member));
    cluster.leader().await;
    cluster.start_member(0);
    let address = cluster.client_address(1);
    let alarm = async |verb| {
        let mut command = quorate();
        command.args(["--endpoints", &address, "alarm", verb]);
        run(command).await.stdout
    };
    until("the alarm", async || alarm("list").await.contains("alarm:LOST_WRITES")).await;
    // It outlasts a restart, refuses no write, and is no failure to etcd's tools.
    cluster.stop(0).await;
    cluster.start_member(0);
    let is_well = async || cluster.status(0).await.is_ok_and(|it| it.errors.is_empty());
    until("a status without errors", is_well).await;
    cluster.put(0, "meanwhile", "value").await;
    assert_eq!(cluster.metric(0, "quorate_lost_writes").await, 1);
    let note = cluster.data_directory(0).join("lost-writes");
    let kept = fs::read_to_string(&note).expect("a note");
    assert!(cluster.log(0).contains(kept.trim_end()), "{}", cluster.log(0));
    let log = Path::new(kept.split(' ').next().expect("a directory"));
    let bytes = fs::read(&segments(log)[0]).expect("a segment");
    assert!(bytes.windows(MARK.len()).any(|it| it == MARK.as_bytes()));

    assert!(alarm("disarm").await.contains("alarm:LOST_WRITES"));
    assert!(!note.exists());
    assert_eq!(alarm("list").await, "");
    assert_eq!(cluster.metric(0, "quorate_lost_writes").await, 0);
    cluster.put(0, "after", "value").await;
    assert!(log.exists());
}
