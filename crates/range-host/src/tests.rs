//! The formats. The simulator of the ranges tests the behaviour.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_range_mvcc::RangeState;
use quorate_range_placement::{Descriptor, RangeId, Span};

use crate::command::Guarded;
use crate::record::Record;
use crate::snapshot_file::{SnapshotFiles, SnapshotName};
use crate::{Command, HostError, Proposal};

const SNAPSHOT: &str = "1d000000e5db7d6201070161017a0400010300010100010300000103000000000000000000\
                        0c0000005c89ffc20101036b65790576616c7565\
                        020000009943aa120100";
const PATH: &str = "node/snapshots/7-1";

fn record() -> Record {
    let (id, span, replicas) = (RangeId(7), Span::new("a", "z"), vec![3.into()]);
    Record::new(
        Descriptor { id, span, generation: 4, configuration: 0, replicas },
        RangeState::default(),
    )
}

fn snapshot() -> Vec<u8> {
    let disk = Arc::new(MemoryDisk::new(0));
    let files = SnapshotFiles::open(disk.clone(), Path::new("node")).unwrap();
    let mut file = files.create(&record()).unwrap();
    file.write_rows(&[("key".into(), "value".into())]).unwrap();
    file.write_rows(&[]).unwrap();
    files.finish(&file).unwrap();
    let file = disk.open(Path::new(PATH), OpenOptions::ReadOnly).unwrap();
    let mut bytes = vec![0; file.length().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
    bytes
}

/// Reads a file like that of `snapshot`, and checks whatever it returns.
fn read_snapshot(bytes: &[u8]) -> Result<(), HostError> {
    let disk = Arc::new(MemoryDisk::new(0));
    let files = SnapshotFiles::open(disk.clone(), Path::new("node"))?;
    disk.open(Path::new(PATH), OpenOptions::Create)?.write_at(0, bytes)?;
    let (read, mut file) = files.read(SnapshotName::of(&record()))?;
    assert_eq!(read, record());
    assert_eq!(file.read_rows()?, [("key".into(), "value".into())]);
    assert_eq!(file.read_rows()?, []);
    Ok(())
}

#[test]
fn snapshots_and_records_keep_their_bytes() {
    assert_eq!(format!("{:x}", Bytes::from(snapshot())), SNAPSHOT);
}

#[test]
fn a_damaged_or_short_snapshot_is_refused() {
    let whole = snapshot();
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        for bytes in [&flipped, &whole[..at]] {
            assert!(matches!(read_snapshot(bytes), Err(HostError::SnapshotDamaged { .. })), "{at}");
        }
    }
}

#[test]
fn fuzz_snapshots() {
    quorate_fuzz::fuzz(5, &[snapshot()], |bytes| read_snapshot(bytes).is_ok());
}

#[test]
fn entries_keep_their_bytes_and_name_a_newer_format() {
    let split = Command::Split { key: "m".into(), right: RangeId(8), left_bytes: 300 };
    let entry = Proposal::new(&record().descriptor, 9, split).data;
    assert_eq!(*entry, [1, 9, 4, 2, 1, b'm', 8, 172, 2]);
    let refused = Guarded::decode(&[2]).unwrap_err().to_string();
    assert_eq!(refused, "a log entry has format 2, but this program knows only 1: upgrade it");
}
