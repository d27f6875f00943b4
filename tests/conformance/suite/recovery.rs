//! Two of three disks are lost for good. The third member is recovered, and the other two can never
//! rejoin with their old identity.

mod tls;

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use quorate_disk::RealDisk;
use quorate_raft::{Entry, EntryId, Payload, Persist, RequestId, WriteId};
use quorate_wal::{Wal, WalConfig};
use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::{
    MemberAddRequest, MemberListRequest, WatchCreateRequest,
};
use testkit::cluster::quick::{ELECTION, HEARTBEAT};
use testkit::process::{quorate, run, succeed, until};

use crate::bad_input::{assert_no_panic, contents};
use crate::watch::{Watch, key};

const QUICK: &[&str] = &[HEARTBEAT, ELECTION];

pub(crate) fn recover(directory: &Path, flags: &[&str]) -> Command {
    let mut command = quorate();
    command.arg("recover").arg("--data-dir").arg(directory).args(flags);
    command
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("its kind").is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copied");
        }
    }
}

#[tokio::test]
async fn the_last_disk_restores_the_data_and_lost_members_are_rejected() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    for number in 0..100 {
        cluster.put(number % 3, &format!("key{number:02}"), "value").await;
    }
    let survivor = cluster.leader().await;
    let dead = [(survivor + 1) % 3, (survivor + 2) % 3];
    let directory = cluster.data_directory(survivor);
    let kept = cluster.directory().join("kept");

    let running = run(recover(&directory, &["--force"])).await;
    assert_eq!(running.status, Some(1), "{}", running.stderr);
    assert!(running.stderr.contains("in use"), "{}", running.stderr);
    // A recovery is refused if starting a member is enough.
    cluster.kill(survivor);
    cluster.kill(dead[1]);
    let before = contents(&directory);
    assert_refused(&directory, "2 of 3 voters are available").await;
    cluster.kill(dead[0]);
    // A paused member is not dead: its system accepts connections, but it does not answer.
    let paused = TcpListener::bind(cluster.peer_address(dead[0])).expect("the member is down");
    assert_refused(&directory, "accepts connections but does not answer").await;
    drop(paused);
    assert!(contents(&directory) == before, "nothing was changed");
    // Keep a copy of one lost directory.
    copy(&cluster.data_directory(dead[0]), &kept);
    for index in dead {
        fs::remove_dir_all(cluster.data_directory(index)).expect("removed");
    }

    let asked = succeed(recover(&directory, &[])).await;
    assert!(asked.stdout.contains("Nothing was changed"), "{}", asked.stdout);
    assert_eq!(asked.stdout.matches("unreachable, will be removed").count(), 2, "{}", asked.stdout);
    assert!(contents(&directory) == before, "nothing was changed");
    succeed(recover(&directory, &["--force"])).await;

    cluster.start_member(survivor);
    cluster.wait_until_it_serves(survivor).await;
    assert_eq!(cluster.everything(survivor, "key").await.len(), 100);
    cluster.put(survivor, "after", "value").await;

    // The cluster cannot be recovered a second time from the other directory.
    assert_refused(&kept, "was already recovered").await;

    // Both are rejected: one with its old data, the other with an empty directory and its original
    // flags.
    fs::rename(&kept, cluster.data_directory(dead[0])).expect("back");
    let reasons =
        ["was recovered by force without this member", "was removed from the running cluster"];
    for (index, reason) in dead.into_iter().zip(reasons) {
        cluster.start_member(index);
        assert_eq!(cluster.ended(index).await, Some(1));
        let log = cluster.log(index);
        assert!(log.contains(reason), "{log}");
    }
    // Bitnami's image would delete the data, which can have writes that the recovery lacks.
    assert!(!cluster.log(dead[0]).contains("the member has been permanently removed"));
    // They are also rejected when both run.
    for index in dead {
        cluster.start_member(index);
    }
    for index in dead {
        assert_eq!(cluster.ended(index).await, Some(1));
    }

    // After they are added again, with empty directories, they are members again.
    for index in dead {
        add_anew(&mut cluster, survivor, index).await;
        assert_eq!(cluster.everything(index, "key").await.len(), 100);
    }
    let request = MemberListRequest { linearizable: true };
    let members = cluster.cluster(dead[0]).member_list(request).await.expect("it serves");
    assert_eq!(members.into_inner().members.len(), 3);
    until("all to have votes", async || {
        (0..3).all(|index| cluster.log(index).rsplit("voters\":").next().is_some_and(three))
    })
    .await;
    cluster.kill(survivor);
    cluster.put(dead[0], "without it", "value").await;
    assert_no_panic(&cluster);
}

/// Member 0 has the revision 2, and the stopped others have 4.
async fn with_lost_writes() -> Cluster {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "key", "kept").await;
    cluster.kill(0);
    cluster.wait_until_it_serves(1).await;
    for value in ["lost", "lost too"] {
        cluster.put(1, "key", value).await;
    }
    (1..3).for_each(|index| cluster.kill(index));
    cluster
}

#[tokio::test]
async fn a_watcher_of_lost_writes_must_read_again() {
    let mut cluster = with_lost_writes().await;
    succeed(recover(&cluster.data_directory(0), &["--force"])).await;
    // The second start must not raise the revision again.
    for revision in [1_000_000_002, 1_000_000_003] {
        cluster.start_member(0);
        cluster.wait_until_it_serves(0).await;
        assert_eq!(cluster.revision(0).await, revision);
        let mut watch = Watch::open(&cluster, 0).await;
        watch.create(WatchCreateRequest { start_revision: 5, ..key("key") }).await;
        assert_eq!(watch.next().await.expect("an answer").compact_revision, 1_000_000_002);
        cluster.put(0, "key", "later").await;
        cluster.kill(0);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_keeps_the_revision_on_request() {
    let mut cluster = with_lost_writes().await;
    succeed(recover(&cluster.data_directory(0), &["--force", "--bump-revision=0"])).await;
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    assert_eq!(cluster.revision(0).await, 2);
}

/// Checks that a recovery is refused, with and without `--force`.
async fn assert_refused(directory: &Path, why: &str) {
    for flags in [&["--force"][..], &[]] {
        let refused = run(recover(directory, flags)).await;
        assert_eq!(refused.status, Some(1), "{}", refused.stdout);
        assert!(refused.stderr.contains(why), "{}", refused.stderr);
    }
}

pub(crate) async fn add_anew(cluster: &mut Cluster, at: usize, index: usize) {
    // A member that was refused at its start has none.
    let _ = fs::remove_dir_all(cluster.data_directory(index));
    let request = MemberAddRequest { peer_urls: vec![cluster.peer_url(index)], is_learner: false };
    until("the members to be up", async || {
        cluster.cluster(at).member_add(request.clone()).await.is_ok()
    })
    .await;
    cluster.start_member_with(index, &["--initial-cluster-state=existing".to_owned()]);
    cluster.wait_until_it_serves(index).await;
    cluster.wait_until_caught_up(index).await;
}

fn three(rest: &str) -> bool {
    rest.starts_with('3')
}

/// m0 lost its disk, got its data back and has no vote. Then the disks of the other two members are
/// lost.
#[tokio::test]
#[ignore = "slow"]
async fn the_last_survivor_is_recovered_though_it_has_no_vote() {
    let mut cluster = Cluster::start_with(3, &[QUICK, &["--auto-rejoin=false"]].concat()).await;
    for number in 0..30 {
        cluster.put(number % 3, &format!("key{number:02}"), "value").await;
    }
    cluster.kill(0);
    fs::remove_dir_all(cluster.data_directory(0)).expect("removed");
    cluster.start_member_with(0, &["--initial-cluster-state=existing".to_owned()]);
    cluster.wait_until_it_serves(0).await;
    cluster.wait_until_caught_up(0).await;
    cluster.kill(0);
    cluster.kill(1);
    let directory = cluster.data_directory(0);
    assert_refused(&directory, "has no vote and may lack acknowledged writes").await;
    // A running member that has never lost its data must be recovered instead.
    let better = run(recover(&directory, &["--last-survivor", "--force"])).await;
    assert_eq!(better.status, Some(1), "{}", better.stdout);
    assert!(better.stderr.contains("recover that member instead"), "{}", better.stderr);
    cluster.kill(2);

    let forced = succeed(recover(&directory, &["--last-survivor", "--force"])).await;
    let next = format!("quorate member add m1 --peer-urls={}", cluster.peer_url(1));
    assert!(forced.stdout.contains(&next), "{}", forced.stdout);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    assert_eq!(cluster.everything(0, "key").await.len(), 30);
    for index in [1, 2] {
        add_anew(&mut cluster, 0, index).await;
        assert_eq!(cluster.everything(index, "key").await.len(), 30);
    }
    // It has a vote again, also after a restart.
    until("all to have votes", async || {
        (0..3).all(|index| cluster.log(index).rsplit("voters\":").next().is_some_and(three))
    })
    .await;
    cluster.kill(0);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    cluster.kill(1);
    cluster.put(0, "after", "value").await;
    // The member list now has another disk of the survivor than the founding had.
    fs::remove_file(cluster.data_directory(1).join("history")).expect("it has one");
    cluster.start_member(1);
    cluster.wait_until_it_serves(1).await;
}

/// Otherwise an operator who has already deleted the other directories could lose everything.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_without_a_usable_store_is_not_recovered() {
    // The log is truncated, so the store is the only place of the first keys.
    let flags = [QUICK, &["--log-retained-bytes=65536", "--log-level=debug"]].concat();
    let mut cluster = Cluster::start_with(3, &flags).await;
    let large = "value".repeat(10_000);
    until("the log to be truncated", async || {
        cluster.put(0, "key", &large).await;
        cluster.log(0).contains("compacted the log")
    })
    .await;
    (0..3).for_each(|index| cluster.kill(index));
    let directory = cluster.data_directory(0);
    let store = directory.join("store");
    let before = contents(&directory);
    let asked = succeed(recover(&directory, &[])).await;
    assert!(asked.stdout.contains("Usable data: 1 key at revision"), "{}", asked.stdout);
    assert!(contents(&directory) == before, "nothing was changed");

    let elsewhere = cluster.directory().join("store");
    fs::rename(&store, &elsewhere).expect("moved");
    assert_refused(&directory, "the entries in between are missing").await;
    assert!(!store.exists());
    copy(&elsewhere, &store);
    for file in fs::read_dir(&store).expect("a store").map(|entry| entry.expect("an entry").path())
    {
        if file.extension().is_some_and(|extension| extension == "records") {
            fs::write(file, [1; 8192]).expect("damaged");
        }
    }
    assert_refused(&directory, "run this command on the data directory of another member").await;
    fs::remove_dir_all(&store).expect("removed");
    fs::rename(&elsewhere, &store).expect("back");
    assert!(contents(&directory) == before, "nothing was changed");
    succeed(recover(&directory, &["--force"])).await;
}

#[tokio::test]
async fn a_directory_without_data_is_refused() {
    let cluster = Cluster::prepare(1, QUICK);
    let nothing = cluster.directory().join("nothing");
    let ended = run(recover(&nothing, &["--force"])).await;
    assert_eq!(ended.status, Some(1));
    assert!(ended.stderr.contains("contains no member data"), "{}", ended.stderr);
    assert!(!nothing.exists());
    let mut without = quorate();
    without.arg("recover");
    assert_eq!(run(without).await.status, Some(2));
}

/// etcd's flag for the same. It is often still set at later starts.
#[tokio::test]
#[ignore = "slow"]
async fn force_new_cluster_recovers_a_member_once() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "kept", "value").await;
    let survivor = cluster.leader().await;
    (0..3).for_each(|index| cluster.kill(index));
    for _start in 0..2 {
        cluster.start_member_with(survivor, &["--force-new-cluster".to_owned()]);
        cluster.wait_until_it_serves(survivor).await;
        let kept = cluster.get(survivor, "kept").await.expect("served");
        assert_eq!(kept, Some(b"value".to_vec()));
        assert_eq!(cluster.revision(survivor).await, 2, "as in etcd");
        let listed = cluster.cluster(survivor).member_list(MemberListRequest::default()).await;
        assert_eq!(listed.expect("served").into_inner().members.len(), 1);
        assert_eq!(cluster.stop(survivor).await, Some(0));
    }
    let log = cluster.log(survivor);
    assert_eq!(log.matches("made this member the only one").count(), 1, "{log}");
}

/// The flag stayed in a manifest, and that member is the first to return after a power cut.
#[tokio::test]
async fn force_new_cluster_acts_again_only_after_a_start_without_it() {
    let mut cluster = Cluster::start_with(2, QUICK).await;
    cluster.put(0, "kept", "value").await;
    let force = |cluster: &mut Cluster| {
        (0..2).for_each(|index| cluster.kill(index));
        cluster.start_member_with(0, &["--force-new-cluster".to_owned()]);
    };
    let recoveries = |cluster: &Cluster| cluster.log(0).matches("member the only one").count();
    force(&mut cluster);
    cluster.wait_until_it_serves(0).await;
    assert_eq!(fs::read(cluster.data_directory(0).join("forced-new-cluster")).unwrap(), b"1\n");
    add_anew(&mut cluster, 0, 1).await;
    // The member list does not show that an added voter begins as a learner.
    let has_two_voters = |since: &str| since.contains(r#""voters":2"#);
    until("the promotion", async || {
        cluster.log(0).rsplit("member the only one").next().is_some_and(has_two_voters)
    })
    .await;
    cluster.put(0, "promoted", "value").await;

    force(&mut cluster);
    cluster.server(0).until_logged("ignored --force-new-cluster").await;
    cluster.kill(0);
    (0..2).for_each(|index| cluster.start_member(index));
    cluster.wait_until_it_serves(0).await;
    assert_eq!(recoveries(&cluster), 1);

    cluster.put(1, "later", "value").await;
    force(&mut cluster);
    until("the second recovery", async || recoveries(&cluster) == 2).await;
}

#[tokio::test]
async fn entries_that_a_leader_replaces_after_a_start_are_saved() {
    const VALUE: &str = "only the first leader has this";
    let has_value = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(VALUE);
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "kept", "value").await;
    let leader = cluster.leader().await;
    let header = cluster.status(leader).await.expect("it is up").header.expect("a header");
    for index in 0..3 {
        cluster.wait_until_caught_up(index).await;
    }
    (0..3).for_each(|index| cluster.kill(index));
    let directory = cluster.data_directory(leader).join("log");
    let (disk, config) = (Arc::new(RealDisk), WalConfig::default());
    let (mut log, recovered) =
        Wal::open(disk, &directory, header.cluster_id, header.member_id, config).expect("a log");
    let id = EntryId { index: recovered.last.next(), ..recovered.last_id() };
    let payload = Payload::Command { request: RequestId::default(), data: VALUE.as_bytes().into() };
    let entries = vec![Entry { id, payload }];
    log.append(&[Persist { write: WriteId(1), hard_state: None, snapshot: None, entries }])
        .expect("written");
    drop(log);

    (1..3).for_each(|step| cluster.start_member((leader + step) % 3));
    cluster.wait_until_it_serves((leader + 1) % 3).await;
    cluster.start_member(leader);
    cluster.server(leader).until_logged("saved the entries from before this start").await;
    let mut files = fs::read_dir(directory).expect("a directory").flatten();
    let saved =
        files.find(|file| file.file_name().to_string_lossy().starts_with("remains-replaced-"));
    assert!(has_value(&fs::read(saved.expect("a file").path()).expect("readable")));
}
