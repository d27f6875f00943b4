//! The bytes of format 2, and its parsers on changed bytes.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk as _, MemoryDisk, OpenOptions};
use quorate_fuzz::fuzz;
use quorate_raft::{Configuration, Entry, EntryId, NodeId, Payload, Term, WriteId};

use super::frame::Frame;
use super::scan::{Scan, read_whole};
use super::*;
use crate::format::{BLOCK_BYTES, Place};
use crate::{Identity, WalConfig};

const PLACE: Place =
    Place { identity: Identity { cluster: 1, member: 2, incarnation: 3 }, segment: 1 };
const SEGMENT: &str = "log/00000001.segment";

fn config() -> WalConfig {
    WalConfig { segment_bytes: WalConfig::SEGMENT_BYTES_MIN, ..WalConfig::default() }
}

fn open(disk: &MemoryDisk) -> Result<Opened, WalError> {
    let opening = Opening::default();
    SharedWal::open(Arc::new(disk.clone()), Path::new("log"), PLACE.identity, config(), &opening)
}

/// A log with entries, a debt and a dropped group, and the bytes of its segment.
fn sample() -> (MemoryDisk, Vec<u8>) {
    let (disk, group, dropped) = (MemoryDisk::new(1), GroupId(7), GroupId(300));
    let mut log =
        SharedWal::create(Arc::new(disk.clone()), Path::new("log"), PLACE.identity, config())
            .unwrap();
    let hard_state = HardState { term: Term(5), vote: Some(NodeId(2)) };
    let base = SnapshotMeta {
        last: EntryId::new(4, 8),
        configuration: Configuration::of_voters([NodeId(2)]),
    };
    let create = |group| GroupWrite::Create { group, hard_state, base: base.clone() };
    let persist = |indexes: &[u64]| {
        let entry = |&index| Entry { id: EntryId::new(5, index), payload: Payload::Empty };
        let entries = indexes.iter().map(entry).collect();
        GroupWrite::Persist {
            group,
            persist: Persist { write: WriteId(1), hard_state: None, snapshot: None, entries },
        }
    };
    let commit = GroupWrite::Commit { group, index: LogIndex(10) };
    log.append(&[create(group), create(dropped), persist(&[9, 10, 11]), commit]).unwrap();
    drop(log);
    disk.flip_bit(Path::new(SEGMENT), 0x4201, 7).unwrap();
    open(&disk)
        .unwrap()
        .log
        .append(&[persist(&[10]), GroupWrite::Drop { group: dropped }])
        .unwrap();
    let bytes = read_whole(&*disk.open(Path::new(SEGMENT), OpenOptions::ReadOnly).unwrap());
    (disk, bytes.unwrap())
}

/// Later releases read these bytes. The file omits rows of zeros.
#[test]
fn a_segment_has_these_bytes() {
    let mut text = String::new();
    for (row, bytes) in sample().1.chunks(32).enumerate().filter(|(_, it)| **it != [0; 32]) {
        let digits: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        writeln!(text, "{:04x} {}", row * 32, digits.concat()).unwrap();
    }
    assert!(text == include_str!("golden_segment.txt"), "the bytes are now:\n{text}");
}

/// The same for a debt of the database's format level 4.
#[test]
fn a_debt_with_a_complete_write_has_these_bytes() {
    let (log, debt) = ([1, 4, 8, 8, 8], [2, 2, 4, 8, 5, 9, 11, 8, 10]);
    let bytes = [&[1, 1, 7, 1, 5, 0][..], &log, &debt, &[0, 0]].concat();
    let found = directory::Directory::decode(&bytes).unwrap();
    assert_eq!(found.encode(), bytes);
    let debt = found.groups[&GroupId(7)].clone().unwrap().outline.debt.unwrap();
    assert_eq!((debt.owed, debt.written), (EntryId::new(5, 11), LogIndex(10)));
}

/// With correct checksums, so that the changes reach the start and the writer after it.
#[test]
fn fuzz_shared_directories() {
    let (disk, bytes) = sample();
    let scan = Scan::new(&bytes, usize::MAX, &PLACE, Path::new(SEGMENT)).unwrap();
    let samples: Vec<_> = scan.batches.iter().map(|batch| batch.directory()).collect();
    fuzz(1, &samples, |input| {
        let Some(directory) = directory::Directory::decode(input) else { return false };
        assert_eq!(directory::Directory::decode(&directory.encode()).as_ref(), Some(&directory));
        let body = vec![0; directory.body_bytes().min(100) as usize];
        let frame =
            Frame { directory_bytes: input.len(), body_bytes: body.len(), ..scan.last().frame };
        let disk = disk.fork();
        let file = disk.open(Path::new(SEGMENT), OpenOptions::ReadWrite).unwrap();
        let carried = &bytes[scan.last().frame.carried()];
        let batch = frame.encode(&frame.label(&PLACE, input).0, &body, carried);
        file.write_durable_at(frame.start as u64, &batch).unwrap();
        let Ok(Opened { mut log, groups, .. }) = open(&disk) else { return false };
        let settle: Vec<_> = groups.into_keys().map(|group| GroupWrite::Settle { group }).collect();
        log.append(&settle).is_ok()
    });
}

#[test]
fn fuzz_shared_frames() {
    const PART_BYTES: usize = 56;
    let intact = sample().1;
    let parts: Vec<_> = intact.chunks(BLOCK_BYTES).map(|block| &block[..PART_BYTES]).collect();
    fuzz(2, &[parts.concat()], |input| {
        let mut bytes = intact.clone();
        for (block, part) in bytes.chunks_mut(BLOCK_BYTES).zip(input.chunks(PART_BYTES)) {
            block[..part.len()].copy_from_slice(part);
        }
        let scan = Scan::new(&bytes, usize::MAX, &PLACE, Path::new(SEGMENT));
        scan.is_ok_and(|scan| {
            // If the last batch is lost, an earlier echo takes its place.
            let mut patches = scan.patches().into_iter().filter(|it| it.offset < scan.end());
            assert!(patches.all(|it| intact[it.offset..].starts_with(&it.bytes)));
            !scan.hides_batch()
        })
    });
}
