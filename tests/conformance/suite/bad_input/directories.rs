//! Data directories of other members, and damaged or lost ones. A member that used another member's
//! directory would continue with the wrong votes.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Stdio;

use testkit::cluster::Cluster;
use testkit::process::{quorate, run, until};

use super::{QUICK, REFUSED, assert_contains, assert_no_panic, contents, refused, skipped};

/// The data determines the identity of a member, so the mistake would make one of them disappear.
#[tokio::test]
#[ignore = "slow"]
async fn a_directory_of_another_member_is_refused() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    assert_eq!(cluster.stop(1).await, Some(0));
    let mut command = cluster.command(1);
    assert_eq!(cluster.stop(0).await, Some(0));
    command.arg("--data-dir").arg(cluster.data_directory(0));
    let ended = run(command).await;
    assert_eq!(ended.status, Some(REFUSED), "{}", ended.stderr);
    let last = ended.stderr.lines().last().unwrap_or_default();
    assert_contains(last, &["contains the data of member", "set --data-dir"]);
    cluster.start_member(1);
    cluster.wait_until_it_serves(2).await;
}

#[tokio::test]
async fn etcds_directory_is_refused_and_unchanged() {
    let cluster = Cluster::prepare(1, QUICK);
    let directory = cluster.data_directory(0);
    for below in ["member/wal", "member/snap"] {
        fs::create_dir_all(directory.join(below)).expect("made");
    }
    fs::write(directory.join("member/wal/0000000000000000-0000000000000000.wal"), [7; 64])
        .expect("written");
    let before = contents(&directory);
    let words = &["is an etcd data directory", "run `quorate import"];
    refused(cluster.command(0), REFUSED, words).await;
    assert!(contents(&directory) == before);
}

#[tokio::test]
async fn a_file_instead_of_a_directory_is_refused() {
    let cluster = Cluster::prepare(1, QUICK);
    let directory = cluster.data_directory(0);
    fs::write(&directory, "years of work").expect("written");
    let shown = directory.display().to_string();
    refused(cluster.command(0), REFUSED, &["data directory", &shown]).await;
    assert_eq!(fs::read_to_string(&directory).expect("there"), "years of work");

    fs::remove_file(&directory).expect("removed");
    fs::create_dir(&directory).expect("made");
    fs::write(directory.join("log"), "a log of another kind").expect("written");
    refused(cluster.command(0), REFUSED, &["data directory", &shown]).await;
    assert_eq!(contents(&directory).len(), 1);
}

#[tokio::test]
async fn a_directory_that_cannot_be_written_is_refused() {
    let cluster = Cluster::prepare(1, QUICK);
    let directory = cluster.data_directory(0);
    fs::create_dir(&directory).expect("made");
    let mut command = cluster.command(0);
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o555);
    fs::set_permissions(&directory, mode).expect("ours");
    // SAFETY: the call only returns a number.
    if unsafe { libc::geteuid() } == 0 {
        // Root ignores permissions, so the member runs as another user.
        const USER: u32 = 65534;
        command.uid(USER).gid(USER);
        let mut probe = quorate();
        probe.arg("--version").stdout(Stdio::null()).uid(USER).gid(USER);
        if !probe.status().is_ok_and(|status| status.success()) {
            skipped("only root can run the program here");
            return;
        }
    }
    let shown = directory.display().to_string();
    refused(command, REFUSED, &["data directory", &shown, "ermission denied"]).await;
    assert!(contents(&directory).is_empty());
}

#[tokio::test]
async fn a_directory_in_use_is_refused_and_its_member_keeps_running() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let elsewhere = Cluster::prepare(1, QUICK);
    let mut second = elsewhere.command(0);
    second.arg("--data-dir").arg(cluster.data_directory(0));
    refused(second, REFUSED, &["in use"]).await;
    cluster.put(0, "key", "value").await;
}

/// The member may have forgotten its votes, but the others know its incarnation.
#[tokio::test]
async fn a_member_that_lost_its_data_is_rejected_and_the_others_keep_serving() {
    let mut cluster = Cluster::start_with(3, &[QUICK, &["--auto-rejoin=false"]].concat()).await;
    cluster.put(0, "kept", "value").await;
    let leader = cluster.leader().await;
    let wiped = (leader + 1) % 3;
    cluster.kill(wiped);
    fs::remove_dir_all(cluster.data_directory(wiped)).expect("removed");
    cluster.start_member(wiped);
    until("the wiped member to be rejected", async || {
        cluster.log(wiped).contains("could vote twice in one term")
    })
    .await;
    assert_eq!(cluster.ended(wiped).await, Some(REFUSED));
    assert!(cluster.log(wiped).contains("--initial-cluster-state existing"));
    assert!(!cluster.data_directory(wiped).exists());
    for index in (0..3).filter(|&index| index != wiped) {
        cluster.put(index, "after", "value").await;
        assert_eq!(cluster.get(index, "kept").await.expect("served"), Some(b"value".to_vec()));
    }
    assert_no_panic(&cluster);
}

/// Two of three members write meanwhile; the third must catch up.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_starts_much_later_catches_up() {
    let mut cluster = Cluster::prepare(3, QUICK);
    cluster.start_member(0);
    cluster.start_member(1);
    cluster.leader().await;
    for number in 0..200 {
        cluster.put(number % 2, &format!("key{number:03}"), &"x".repeat(5000)).await;
    }
    cluster.start_member(2);
    cluster.wait_until_it_serves(2).await;
    assert_eq!(cluster.everything(2, "key").await.len(), 200);
    assert_no_panic(&cluster);
}
