//! Lost and damaged disks.

use std::fs;
use std::path::Path;

use quorate::blocking::Member;
use quorate::testing::Cluster;
use quorate::{Config, Error, Recovery, StartError};

use crate::{Counter, count, increment, snapshots, until};

/// Three members whose logs no longer begin with the first entry.
fn filled() -> Cluster<Counter> {
    let cluster = Cluster::start(3, Counter::default);
    increment(&cluster.member(cluster.leader()), 150);
    (0..3).for_each(|index| assert_eq!(count(&cluster.member(index)), 150));
    cluster
}

pub(crate) fn damage_snapshots(directory: &Path) {
    let names = snapshots(directory);
    assert!(!names.is_empty());
    for path in names.iter().map(|name| directory.join("snapshots").join(name)) {
        // A running member may replace it meanwhile.
        let Ok(mut bytes) = fs::read(&path) else { continue };
        bytes.iter_mut().rev().take(5).for_each(|byte| *byte ^= 1);
        fs::write(path, bytes).unwrap();
    }
}

/// Shows that a member votes again: no leader can be elected without it.
fn assert_votes(cluster: &Cluster<Counter>, index: usize, expected: u64) {
    let member = cluster.member(index);
    assert_eq!(count(&member), expected);
    crate::eventually(|| member.transfer_leadership(member.address()));
    cluster.stop((index + 1) % 3);
    increment(&member, 1);
    assert_eq!(count(&cluster.member((index + 2) % 3)), expected + 1);
}

#[test]
fn a_member_that_lost_its_disk_returns_and_votes() {
    let mut cluster = filled();
    let leader = cluster.leader();
    cluster.wipe(leader);
    assert_votes(&cluster, leader, 150);
}

#[test]
fn a_member_that_lost_its_disk_while_the_others_were_down_founds_no_new_group() {
    let mut cluster = filled();
    (1..3).for_each(|index| cluster.stop(index));
    cluster.wipe(0);
    (1..3).for_each(|index| cluster.restart(index));
    assert_votes(&cluster, 0, 150);
}

/// Its list of peers is not that of the founders.
#[test]
fn a_later_member_that_lost_its_disk_founds_no_new_group_either() {
    let mut cluster = Cluster::start(1, Counter::default);
    let (second, third) = (cluster.add_voter(), cluster.add_voter());
    increment(&cluster.member(0), 1);
    [0, second].into_iter().for_each(|index| cluster.stop(index));
    cluster.wipe(third);
    [0, second].into_iter().for_each(|index| cluster.restart(index));
    assert_votes(&cluster, third, 1);
}

/// The two empty members would be a majority, and would write other entries under the same terms.
#[test]
fn empty_members_found_no_group_while_a_founder_is_down() {
    let mut cluster = filled();
    (0..3).for_each(|index| cluster.stop(index));
    (0..2).for_each(|index| cluster.wipe(index));
    assert!(matches!(cluster.member(0).propose(&1), Err(Error::Unavailable)));
    cluster.restart(2);
    until("they have joined", || cluster.member(0).group().members.len() == 3);
    let outcome = cluster.member(0).propose(&1);
    assert!(matches!(outcome, Err(Error::Unavailable)), "{outcome:?}");
    // The survivor may not know that its last entries are committed.
    assert!(crate::eventually(|| cluster.member(2).read_local(|counter| counter.0)) > 100);
}

#[test]
fn a_member_without_its_log_keeps_the_rest_and_returns() {
    let mut cluster = filled();
    cluster.stop(1);
    fs::remove_dir_all(cluster.directory(1).join("log")).unwrap();
    cluster.restart(1);
    assert!(cluster.directory(1).join("snapshots.discarded").exists());
    assert_votes(&cluster, 1, 150);
}

#[test]
fn a_damaged_snapshot_is_replaced_while_another_member_is_down() {
    let mut cluster = filled();
    (1..3).for_each(|index| cluster.stop(index));
    damage_snapshots(&cluster.directory(1));
    cluster.restart(1);
    assert_eq!(count(&cluster.member(1)), 150);
    let is_counted = || !cluster.member(1).metrics().contains("\nquorate_repairs_total 0\n");
    until("the repair is counted", is_counted);
    cluster.restart(1);
    assert_eq!(count(&cluster.member(1)), 150);
}

#[test]
fn a_leader_with_a_damaged_snapshot_writes_another_for_a_new_member() {
    let mut cluster = Cluster::start(1, Counter::default);
    increment(&cluster.member(0), 150);
    cluster.restart(0);
    damage_snapshots(&cluster.directory(0));
    let added = cluster.add_voter();
    assert_eq!(count(&cluster.member(added)), 150);
}

#[test]
fn a_damaged_log_is_repaired() {
    const MARK: u64 = 0x0123_4567_89ab_cdef;
    let mut cluster = Cluster::start(3, Counter::default);
    let member = cluster.member(0);
    member.propose_once(member.ticket().unwrap(), &MARK).unwrap();
    increment(&member, 5);
    cluster.stop(0);
    let mut flipped = 0;
    for entry in fs::read_dir(cluster.directory(0).join("log")).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(8).take(200_000).position(|it| it == MARK.to_be_bytes()) {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
            flipped += 1;
        }
    }
    assert!(flipped > 0);
    cluster.restart(0);
    assert_votes(&cluster, 0, MARK + 5);
}

#[test]
fn a_sole_member_refuses_to_start_without_its_state() {
    let cluster = Cluster::start(1, Counter::default);
    let member = cluster.member(0);
    increment(&member, 150);
    member.stop();
    damage_snapshots(&cluster.directory(0));
    let config = Config::new(cluster.directory(0), member.address(), [member.address()]);
    let error = Member::start(config, Counter::default).unwrap_err();
    assert!(matches!(error, StartError::Storage(_)), "{error}");
    assert!(error.to_string().ends_with(".snapshot is damaged"), "{error}");
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// A backup of a running member copies its snapshots before its log.
#[test]
fn a_recovery_continues_from_a_snapshot_that_is_behind_its_log() {
    let (root, [own]) = (tempfile::tempdir().unwrap(), crate::free_addresses());
    let [directory, backup] = ["data", "backup"].map(|name| root.path().join(name));
    let config = Config::new(&directory, &own, [&own]).snapshot_after_bytes(2048);
    let start = || Member::start(config.clone(), Counter::default);
    let member = start().unwrap();
    increment(&member, 50);
    until("a snapshot", || snapshots(&directory).iter().any(|name| name.ends_with(".snapshot")));
    member.stop();
    copy_files(&directory.join("snapshots"), &backup);
    let member = start().unwrap();
    increment(&member, 100);
    member.stop();
    fs::remove_dir_all(directory.join("snapshots")).unwrap();
    copy_files(&backup, &directory.join("snapshots"));

    let error = start().unwrap_err().to_string();
    assert!(error.contains("quorate::Recovery"), "{error}");
    Recovery::open(&config, Counter::default).unwrap().force().unwrap();
    // The first segment still has the compacted commands.
    assert_eq!(count(&start().unwrap()), 150);
}

/// A backup of a running member copies its log before its snapshots.
#[test]
fn a_member_continues_from_a_snapshot_that_is_ahead_of_its_log() {
    let mut cluster = Cluster::start(1, Counter::default);
    let (directory, backup) = (cluster.directory(0), tempfile::tempdir().unwrap());
    increment(&cluster.member(0), 1);
    cluster.stop(0);
    copy_files(&directory.join("log"), backup.path());
    cluster.restart(0);
    increment(&cluster.member(0), 150);
    until("a snapshot", || !snapshots(&directory).is_empty());
    cluster.stop(0);
    fs::remove_dir_all(directory.join("log")).unwrap();
    copy_files(backup.path(), &directory.join("log"));
    cluster.restart(0);
    assert!(count(&cluster.member(0)) > 1);
}
