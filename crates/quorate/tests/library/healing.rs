//! Damage in running members, and directories that were rolled back.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::Config;
use testkit_core::DiskImage;

use crate::damage::damage_snapshots;
use crate::trio::{Trio, start, stop};
use crate::{count, eventually, free_addresses, increment, snapshots, until};

const OFTEN: Duration = Duration::from_millis(20);
const NO_REPAIRS: &str = "\nquorate_repairs_total 0\n";
const MARK: u64 = 0x0123_4567_89ab_cdef;

/// The segment with the command `MARK`, and its offset.
fn find_mark(directory: &Path) -> Option<(PathBuf, usize)> {
    fs::read_dir(directory.join("log")).unwrap().find_map(|entry| {
        let path = entry.unwrap().path();
        let bytes = fs::read(&path).ok()?;
        Some((path, bytes.windows(8).take(200_000).position(|bytes| bytes == MARK.to_be_bytes())?))
    })
}

#[test]
fn scrubbing_replaces_a_damaged_entry_with_the_copy_of_a_peer() {
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| start(trio.config(index).scrub_interval(OFTEN)));
    let ticket = eventually(|| members[0].ticket());
    eventually(|| members[0].propose_once(ticket, &MARK));
    increment(&members[0], 3);
    let (path, offset) = eventually(|| find_mark(&trio.directory(0)).ok_or("not written"));
    assert!(members[0].metrics().contains(NO_REPAIRS));
    fs::File::options().write(true).open(path).unwrap().write_at(&[0xff], offset as u64).unwrap();
    until("the repair is counted", || !members[0].metrics().contains(NO_REPAIRS));
    assert!(find_mark(&trio.directory(0)).is_some());
    stop(&members);
}

/// Without scrubbing, its next start would fail for good.
#[test]
#[ignore = "slow"]
fn scrubbing_replaces_the_damaged_or_missing_snapshot_of_a_sole_member() {
    fn remove_snapshots(directory: &Path) {
        for name in snapshots(directory) {
            fs::remove_file(directory.join("snapshots").join(name)).unwrap();
        }
    }
    let (root, [own]) = (tempfile::tempdir().unwrap(), free_addresses());
    let config = Config::new(root.path(), &own, [&own]);
    let mut member = start(config.clone().snapshot_after_bytes(2048));
    increment(&member, 150);
    for harm in [damage_snapshots, remove_snapshots] {
        member.stop();
        member = start(config.clone().snapshot_after_bytes(1 << 20).scrub_interval(OFTEN));
        harm(root.path());
        until("the repair is counted", || !member.metrics().contains(NO_REPAIRS));
    }
    member.stop();
    assert_eq!(count(&start(config)), 150);
}

#[test]
#[ignore = "slow"]
fn a_member_that_must_discard_committed_commands_keeps_them_and_raises_an_alarm() {
    let trio = Trio::new();
    let run = |indexes: &[usize], increments| {
        let members = Vec::from_iter(indexes.iter().map(|&index| trio.start(index)));
        increment(&members[0], increments);
        members.iter().for_each(|member| _ = count(member));
        stop(&members);
        members[0].group().term
    };
    run(&[0, 1, 2], 1);
    let images = [1, 2].map(|index| DiskImage::take(&trio.directory(index)));
    let lost_term = run(&[0, 1, 2], 40);
    images.into_iter().for_each(DiskImage::roll_back);
    until("their term is the later one", || run(&[1, 2], 0) > lost_term + 1);
    let others = [1, 2].map(|index| trio.start(index));
    increment(&others[0], 1);

    let member = trio.start(0);
    until("the alarm", || member.metrics().contains("\nquorate_lost_writes 1\n"));
    assert_eq!(count(&member), 2);
    assert!(!member.metrics().contains(NO_REPAIRS));
    let record = trio.directory(0).join("lost-writes");
    let kept = fs::read_to_string(&record).unwrap();
    assert!(kept.trim_end().split(" and ").all(|path| Path::new(path).is_dir()), "{kept}");
    fs::remove_file(record).unwrap();
    until("the end of the alarm", || member.metrics().contains("\nquorate_lost_writes 0\n"));
    member.stop();
    stop(&others);
}
