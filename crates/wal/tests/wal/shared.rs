//! Tests of `SharedWal`, and their helpers.

/// Damage at a start and during use, and the debts that it causes.
mod damage;
/// Batches that are lost whole, and writes that tear an echo.
mod holes;
/// Refused writes, foreign logs, full disks, and the cost of many groups.
mod limits;
/// Random writes compared with a model, with a failure at every step.
mod model;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_disk::MemoryDisk;
use quorate_raft::{Entry, GroupId, HardState, LogIndex, SnapshotMeta};
use quorate_wal::WalError;
use quorate_wal::shared::{GroupWrite, Opened, Opening, SharedWal};

use crate::support::{IDENTITY, config, directory, entry, persist, shared, snapshot};

const A: GroupId = GroupId(1);
const B: GroupId = GroupId(2);

fn new_log(disk: &MemoryDisk) -> SharedWal {
    SharedWal::create(shared(disk), directory(), IDENTITY, config()).unwrap()
}

fn open(disk: &MemoryDisk) -> Result<Opened, WalError> {
    open_with(disk, &BTreeMap::new())
}

fn open_with(
    disk: &MemoryDisk,
    states: &BTreeMap<GroupId, SnapshotMeta>,
) -> Result<Opened, WalError> {
    open_as(disk, &Opening { states: states.clone(), ..Opening::default() })
}

fn open_as(disk: &MemoryDisk, opening: &Opening) -> Result<Opened, WalError> {
    SharedWal::open(shared(disk), directory(), IDENTITY, config(), opening)
}

fn create(group: GroupId) -> GroupWrite {
    GroupWrite::Create { group, hard_state: HardState::default(), base: snapshot(0, 0) }
}

/// Entries of term 1, each with bytes of its own.
fn entries(group: GroupId, indexes: RangeInclusive<u64>) -> Vec<Entry> {
    indexes.map(|index| entry(1, index, &data(group, index))).collect()
}

fn data(group: GroupId, index: u64) -> Vec<u8> {
    format!("<{} {index}>", group.0).repeat(120).into_bytes()
}

fn put(group: GroupId, indexes: RangeInclusive<u64>) -> GroupWrite {
    GroupWrite::Persist { group, persist: persist(entries(group, indexes)) }
}

fn read_all(log: &SharedWal, group: GroupId) -> Vec<Entry> {
    let found = log.group(group).unwrap().recovered;
    let first: LogIndex = found.snapshot.last.index.next();
    if first > found.last {
        return Vec::new();
    }
    log.reader().read(group, first, found.last, usize::MAX).unwrap()
}

/// Writes batches without a lasting effect until a new segment begins.
fn fill_segment(log: &mut SharedWal) {
    let (group, last) = (GroupId(u64::MAX), *log.reader().segments().end());
    while *log.reader().segments().end() == last {
        log.append(&[create(group), GroupWrite::Drop { group }]).unwrap();
    }
}
