//! Formats and starts. The simulator of the ranges tests the rest.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_range_mvcc::RangeState;
use quorate_range_placement::{
    Descriptor, FormatLevel, NodeNumber, NodeRecord, NodeState, Process, RangeId, Roster, Span,
};
use quorate_wal::WalConfig;

use crate::command::Guarded;
use crate::flush_count::{CountFile, FlushCount};
use crate::record::{Record, encode_versioned};
use crate::snapshot_file::{SnapshotFiles, SnapshotName};
use crate::tombstone::Tombstone;
use crate::{Command, Config, HostError, Pressure, Proposal, Request, Setup, Started};

const SNAPSHOT: &str = "22000000a4e04e4101070161017a04000103000001010001030000010300000000000000000000000000\
    0c0000007684c7f90101036b65790576616c75650200000000ccd1690100";
const PATH: &str = "node/snapshots/7-1";

pub(crate) fn record() -> Record {
    let (id, span, replicas) = (RangeId(7), Span::new("a", "z"), vec![3.into()]);
    Record::new(
        Descriptor { id, span, generation: 4, configuration: 0, replicas, learners: Vec::new() },
        RangeState::default(),
    )
}

fn snapshot() -> Vec<u8> {
    let disk = Arc::new(MemoryDisk::new(0));
    let files = SnapshotFiles::open(disk.clone(), Path::new("node"), &Config::tiny()).unwrap();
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
    let files = SnapshotFiles::open(disk.clone(), Path::new("node"), &Config::tiny())?;
    disk.open(Path::new(PATH), OpenOptions::Create)?.write_at(0, bytes)?;
    let (read, mut file) = files.read(SnapshotName::of(&record()))?;
    assert_eq!(read, record());
    assert_eq!(file.read_rows()?, [("key".into(), "value".into())]);
    assert_eq!(file.read_rows()?, []);
    Ok(())
}

#[test]
fn the_history_of_a_record_follows_its_released_bytes() {
    let mut later = record();
    later.history.end_term(quorate_raft::EntryId::new(3, 4));
    let released = encode_versioned(&record());
    assert_eq!(encode_versioned(&later), released, "comparisons and frames leave it out");
    assert_eq!(later.encode(), [&released[..], &[1, 3, 4]].concat());
    assert_eq!(Record::decode(&later.encode(), "a record").unwrap(), later);
}

#[test]
fn snapshots_and_records_keep_their_bytes() {
    assert_eq!(format!("{:x}", Bytes::from(snapshot())), SNAPSHOT);
}

#[test]
fn the_level_keeps_its_place_in_the_state() {
    let mut state = RangeState::default();
    state.correct_size(5);
    state.raise_level(FormatLevel::TWO);
    let bytes = postcard::to_vec(&state).unwrap();
    assert_eq!(bytes, [0, 0, 0, 0, 0x85, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 1, 0, 0]);
    assert_eq!(postcard::from_bytes(&bytes), Ok(state));
}

#[test]
fn tombstones_keep_their_bytes() {
    let tombstone =
        Tombstone { range: RangeId(7), replica: 3.into(), remains: Some(Span::new("a", "z")) };
    assert_eq!(encode_versioned(&tombstone), [1, 7, 3, 0, 1, 1, b'a', 1, b'z']);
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
    let rise = Proposal::new(&record().descriptor, 9, Command::RaiseLevel(FormatLevel::TWO));
    assert_eq!(*rise.data, [2, 9, 4, 8, 2]);
    let refused = Guarded::decode(&[5]).unwrap_err().to_string();
    assert_eq!(refused, "a log entry has format 5, but this program knows only 4: upgrade it");
}

/// Lets a new node work, and then takes that work out of its log.
fn assert_lost_log_is_refused(level: FormatLevel, work: impl FnOnce(&mut Started)) {
    let (disk, node) = (Arc::new(MemoryDisk::new(0)), NodeNumber(1));
    let record = NodeRecord {
        number: node,
        incarnation: 1,
        address: String::new(),
        zone: String::new(),
        state: NodeState::Active,
    };
    let setup = Setup {
        origin: crate::Origin::default(),
        disk: disk.clone(),
        directory: "node".into(),
        roster: Roster { level, ..Roster::of_founders(1, vec![record]) },
        process: Process { node, boot: 1 },
        config: Config {
            log: WalConfig { segment_bytes: 1 << 18, ..WalConfig::default() },
            ..Config::tiny()
        },
    };
    crate::found(&setup).unwrap();
    let log = Path::new("node/log");
    let segment =
        disk.list(log).unwrap().into_iter().find(|name| name.ends_with(".segment")).unwrap();
    let (segment, mut earlier) =
        (disk.open(&log.join(segment), OpenOptions::ReadWrite).unwrap(), vec![0; 1 << 18]);
    segment.read_at(0, &mut earlier).unwrap();

    work(&mut crate::start(&setup, || 0).unwrap());
    assert!(crate::start(&setup, || 0).is_ok());
    segment.write_durable_at(0, &earlier).unwrap();
    for _ in 0..2 {
        assert!(matches!(crate::start(&setup, || 0), Err(HostError::LogLost(_))));
    }
    // A copy asks its peers for what its log has missed, and then starts like any other node.
    let origin = crate::Origin { trust: crate::Trust::Doubtful, ..setup.origin };
    assert!(crate::start(&Setup { origin, ..setup.clone() }, || 0).unwrap().host.is_doubtful());
    assert!(crate::start(&setup, || 0).is_ok());
}

fn run_jobs(Started { host, workers, .. }: &mut Started) {
    loop {
        let jobs = host.take_outputs().unwrap().jobs;
        if jobs.is_empty() {
            return;
        }
        for job in jobs {
            host.done(workers[job.lane() as usize].work(vec![job], &crate::InTurn).unwrap());
        }
    }
}

/// Regression test: such a node started, and could help to elect a leader without acknowledged writes.
#[test]
fn a_log_that_has_lost_its_end_is_refused_at_every_start() {
    assert_lost_log_is_refused(FormatLevel::ONE, |started| {
        let (reply, mut flushed) = futures_channel::oneshot::channel();
        started.host.request(Request::Flush(reply));
        while flushed.try_recv().unwrap().is_none() {
            run_jobs(started);
        }
    });
}

#[test]
fn steady_writes_put_off_the_flush_but_a_lost_log_still_shows() {
    for level in [FormatLevel::ONE, FormatLevel::TWO] {
        assert_lost_log_is_refused(level, |started| {
            for now_ms in (0..3000).step_by(300) {
                started.host.begin(now_ms, Pressure::default());
                let range = started.states.all().pop().unwrap();
                let proposal =
                    Proposal::new(&range.descriptor, range.last.term.0, Command::CorrectSize(1));
                let (reply, _outcome) = futures_channel::oneshot::channel();
                started.host.request(Request::Propose { proposal, reply });
                run_jobs(started);
            }
            assert_eq!(started.states.written().flushed_bytes == 0, level == FormatLevel::TWO);
        });
    }
}

#[test]
fn the_count_of_flushes_keeps_its_bytes_and_ignores_damage() {
    let (memory, directory) = (MemoryDisk::new(0), Path::new("data"));
    let (disk, path): (Arc<dyn Disk>, _) =
        (Arc::new(memory.clone()), directory.join("flush-count"));
    disk.create_directory(directory).unwrap();
    let (mut file, mut bytes) = (CountFile::new(&disk, directory), [0; 12]);
    file.write(FlushCount(258)).unwrap();
    disk.open(&path, OpenOptions::ReadOnly).unwrap().read_at(0, &mut bytes).unwrap();
    assert_eq!(bytes, [2, 1, 0, 0, 0, 0, 0, 0, 12, 100, 83, 118]);
    assert_eq!(file.read().unwrap(), FlushCount(258));
    memory.flip_bit(&path, 5, 0).unwrap();
    assert_eq!(file.read().unwrap(), FlushCount(0));
}
