use quorate_disk::DiskError;
use quorate_wal::{Identity, LogStart, Prepared, WalConfig};

use super::*;
use crate::support::{self, overwrite, segment};

fn compact(group: GroupId, index: u64) -> GroupWrite {
    GroupWrite::Compact { group, base: snapshot(1, index) }
}

#[test]
fn ten_thousand_groups_share_one_durable_write() {
    let disk = MemoryDisk::new(1);
    let config = WalConfig { prepare_bytes: usize::MAX, ..WalConfig::default() };
    let mut log = SharedWal::create(shared(&disk), directory(), IDENTITY, config).unwrap();
    let writes =
        (0..10_000).map(GroupId).flat_map(|group| [create(group), put(group, 1..=group.0 % 2)]);
    let before = disk.operations();
    log.append(&writes.collect::<Vec<_>>()).unwrap();
    let (group, index) = (A, LogIndex(0));
    log.append(&[create(A), compact(A, 0), GroupWrite::Commit { group, index }]).unwrap();
    assert_eq!(disk.operations() - before, 1, "writes without an effect cost nothing");
    disk.crash();
    assert_eq!(open(&disk).unwrap().groups.len(), 10_000);
}

#[test]
fn idle_groups_neither_pin_segments_nor_are_restated_all_the_time() {
    let disk = MemoryDisk::new(1);
    let mut log = new_log(&disk);
    log.append(&Vec::from_iter((0..400).map(GroupId).map(create))).unwrap();
    for index in 1..=150 {
        log.append(&[put(A, index..=index), compact(A, index)]).unwrap();
        assert!(log.bytes() <= 9 * config().segment_bytes);
    }
    assert!(*log.reader().segments().end() < 42);
    disk.crash();
    assert_eq!(open(&disk).unwrap().groups.len(), 400);
}

#[test]
fn a_full_disk_is_announced_and_loses_nothing() {
    let disk = MemoryDisk::new(1);
    disk.set_quota(Some(3 * config().segment_bytes));
    let mut log = new_log(&disk);
    log.append(&[create(A)]).unwrap();
    let mut last = 0;
    while log.prepare().is_ok() {
        last += 1;
        log.append(&[put(A, last..=last)]).unwrap();
    }
    log.append(&[compact(A, last)]).unwrap();
    while log.prepare().unwrap() != Prepared::Ready {}

    let fails = |index| Some((index, log.append(&[put(A, index..=index)]).err()?));
    let (refused, error) = (last + 1..100).find_map(fails).unwrap();
    assert!(matches!(error, WalError::Disk(DiskError::NoSpace { .. })), "{error}");
    disk.crash();
    let mut log = open(&disk).unwrap().log;
    disk.set_quota(None);
    log.append(&[put(A, refused..=refused)]).unwrap();
    assert_eq!(read_all(&log, A), entries(A, last + 1..=refused));
}

#[test]
fn an_interrupted_creation_leaves_a_whole_log_or_none() {
    for seed in 0..60 {
        let disk = MemoryDisk::new(seed);
        disk.cut_power_after(seed / 5);
        let is_created = SharedWal::create(shared(&disk), directory(), IDENTITY, config()).is_ok();
        disk.crash();
        match open(&disk) {
            Err(WalError::NoLog { .. }) if !is_created => drop(new_log(&disk)),
            opened => assert!(opened.unwrap().groups.is_empty()),
        }
    }
}

#[test]
fn writes_that_do_not_fit_their_group_are_refused() {
    let one = |entry| GroupWrite::Persist { group: A, persist: persist(vec![entry]) };
    for (write, text) in [
        (put(B, 1..=1), "no group 2"),
        (put(A, 4..=4), "cannot append"),
        (one(entry(0, 3, b"an earlier term")), "cannot append"),
        (one(entry(1, 3, &vec![0; 1 << 20])), "exceeds the limit"),
        (compact(A, 3), "cannot compact"),
    ] {
        let mut log = new_log(&MemoryDisk::new(1));
        let error = log.append(&[create(A), put(A, 1..=2), write]).unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
        assert!(matches!(log.free_oldest(), Err(WalError::Poisoned)));
        assert_eq!(log.group(A), None);
    }
}

#[test]
fn other_formats_and_other_owners_are_refused() {
    let single = MemoryDisk::new(1);
    drop(support::create(&single));
    assert!(matches!(open(&single), Err(WalError::SingleGroupFormat { .. })));

    let disk = MemoryDisk::new(1);
    let log = new_log(&disk);
    assert!(matches!(open(&disk), Err(WalError::InUse { .. })));
    drop(log);
    let start =
        LogStart::read(shared(&disk), directory(), IDENTITY.cluster, IDENTITY.member, config());
    assert!(matches!(start, Err(WalError::NewerFormat { found: 2, supported: 1, .. })));
    let open_as = |identity| {
        SharedWal::open(shared(&disk), directory(), identity, config(), &Opening::default())
    };
    assert!(matches!(
        open_as(Identity { member: 9, ..IDENTITY }),
        Err(WalError::ForeignMember { .. })
    ));
    assert!(matches!(
        open_as(Identity { incarnation: 9, ..IDENTITY }),
        Err(WalError::Corrupt { .. })
    ));
    for copy in [0, 4096] {
        overwrite(&disk, &segment(1), copy + 8, &[3]);
    }
    assert!(matches!(open(&disk), Err(WalError::NewerFormat { found: 3, supported: 2, .. })));
}
