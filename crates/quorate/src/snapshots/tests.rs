use std::io::Read;
use std::path::Path;

use quorate_disk::MemoryDisk;
use quorate_raft::{Configuration, EntryId, NodeId, Recovered};
use quorate_replica::repair::{Mender as _, Mending};
use quorate_replica::{SessionId, SessionRow, SnapshotSource as _};

use super::*;
use crate::level::Level;
use crate::machine::StateMachine;

const CLUSTER: u64 = 9;
const BLOCK_BYTES: usize = (256 << 10) + 4;

/// Its snapshot is its bytes.
#[derive(Default)]
struct Blob(Vec<u8>);

impl StateMachine for Blob {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) {}

    fn snapshot(&self) -> Snapshot {
        let bytes = self.0.clone();
        Snapshot::new(move |output| output.write_all(&bytes))
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        // A careless program: the error must count all the same.
        let _ = input.read_to_end(&mut self.0);
        Ok(())
    }
}

fn header(index: u64) -> Header {
    let configuration = Configuration::of_voters([NodeId(1), NodeId(2)]);
    let answers = vec![(4, Some(b"\x07".as_slice().into()))];
    let row =
        SessionRow { id: SessionId(LogIndex(2)), used: LogIndex(3), answered_below: 4, answers };
    let meta = SnapshotMeta { last: EntryId::new(1, index), configuration };
    Header { level: Level::FIRST, cluster: CLUSTER, meta, commands: 3, series: vec![row] }
}

/// A log of term 1 with the entries after `first` up to `last`.
fn log(first: u64, last: u64) -> Recovered {
    let snapshot = if first == 0 { SnapshotMeta::default() } else { header(first).meta };
    let terms = Vec::from_iter((last > first).then(|| EntryId::new(1, first + 1)));
    Recovered { snapshot, terms, last: LogIndex(last), ..Recovered::default() }
}

fn load(disk: &MemoryDisk, log: &Recovered) -> Result<Loaded<Blob>, MachineError> {
    let place = Place { disk: Arc::new(disk.clone()), directory: "s".into(), cluster: CLUSTER };
    place.load(in_memory(Blob::default), log, EntryId::default())
}

fn saved(index: u64, bytes: &[u8]) -> MemoryDisk {
    let disk = MemoryDisk::new(0);
    let snapshots = load(&disk, &log(0, 0)).unwrap().snapshots;
    snapshots.save(&header(index), Blob(bytes.to_vec()).snapshot()).unwrap();
    disk
}

fn names(disk: &MemoryDisk) -> Vec<String> {
    disk.list(Path::new("s")).unwrap()
}

fn only_file(disk: &MemoryDisk) -> Box<dyn quorate_disk::File> {
    let [name] = &names(disk)[..] else { panic!("{:?}", names(disk)) };
    disk.open(&Path::new("s").join(name), OpenOptions::ReadWrite).unwrap()
}

/// Receives the first `blocks` of the other's snapshot.
fn receive(
    to: &Snapshots<Blob>,
    from: &Snapshots<Blob>,
    blocks: u64,
) -> Result<Staged<Blob>, MachineError> {
    let mut reader = from.open()?;
    let mut sink = to.receive(reader.meta())?;
    for number in 0..blocks {
        let Some(chunk) = reader.chunk(number)? else { break };
        sink.write(number, &chunk)?;
    }
    sink.finish()
}

#[test]
fn the_first_format_is_written_and_read() {
    const SAMPLE: &[u8] = b"QRSNAP\x01\x19\0\0\0\
        \x09\x01\x05\x0c\x0a\x02\x01\x02\x22\x02\x08\x01\x22\x02\x08\x02\x03\
        \x02\x03\x04\x01\x04\x01\x01\x07\
        state\xdf\xeb\xf0\x0c";
    let disk = saved(5, b"state");
    let mut bytes = vec![0; 200];
    let length = only_file(&disk).read_at(0, &mut bytes).unwrap();
    assert_eq!(bytes[..length].escape_ascii().to_string(), SAMPLE.escape_ascii().to_string());
    assert_eq!(names(&disk), ["5-0.snapshot"]);
    let Loaded { state, meta, .. } = load(&disk, &log(5, 5)).unwrap();
    assert_eq!((&*state.machine.0, state.ledger.commands), (&b"state"[..], 3));
    assert_eq!(Vec::from_iter(state.ledger.series.rows()), header(5).series);
    assert_eq!(meta, Some(header(5).meta));
}

#[test]
fn the_version_is_the_level_of_the_group() {
    let raised = Header { level: Level::BATCHES, ..header(5) };
    let mut bytes = raised.encode();
    assert_eq!((&bytes[..7], &bytes[7..]), (&b"QRSNAP\x02"[..], &header(5).encode()[7..]));
    assert_eq!(Header::read(&mut &bytes[..]), Ok(raised));
    bytes[6] += 1;
    assert_eq!(Header::read(&mut &bytes[..]), Err(HeaderError::Version(3)));
}

#[test]
fn states_around_the_end_of_a_block_come_back() {
    let fits = (256 << 10) - header(5).encode().len();
    for length in [0, fits - 1, fits, fits + 1] {
        let state = vec![7; length];
        let loaded = load(&saved(5, &state), &log(5, 5)).unwrap();
        assert!(loaded.state.machine.0 == state, "{length} bytes");
    }
}

#[test]
fn a_shortened_or_changed_file_is_never_used() {
    let state = vec![7; 2 * BLOCK_BYTES];
    for length in [0, 10, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 4, 2 * BLOCK_BYTES] {
        let disk = saved(5, &state);
        only_file(&disk).set_length(length as u64).unwrap();
        assert!(load(&disk, &log(5, 5)).unwrap().snapshots.is_lost(), "cut to {length}");
        assert_eq!(names(&disk).len(), 1, "it may be the last copy");
    }
    let disk = saved(5, &state);
    only_file(&disk).write_at(BLOCK_BYTES as u64 + 9, &[6]).unwrap();
    assert!(load(&disk, &log(5, 5)).unwrap().snapshots.is_lost());
    // A whole log replaces it.
    let Loaded { snapshots, state, meta, damage } = load(&disk, &log(0, 5)).unwrap();
    assert!(!snapshots.is_lost() && state.machine.0.is_empty() && meta.is_none());
    assert!(matches!(damage, Some(MachineError::Damaged { .. })));
}

#[test]
fn only_an_intact_own_snapshot_may_be_ahead_of_the_log() {
    let mut other_term = log(0, 5);
    other_term.terms = vec![EntryId::new(2, 1)];
    for log in [log(0, 4), other_term] {
        assert_eq!(load(&saved(5, b""), &log).unwrap().meta, Some(header(5).meta));
    }
    let disk = saved(5, b"");
    only_file(&disk).set_length(10).unwrap();
    assert!(matches!(load(&disk, &log(0, 4)), Err(MachineError::BeyondLog { .. })));
}

#[test]
fn a_received_snapshot_counts_once_the_log_refers_to_it() {
    let leader = load(&saved(9, b"new"), &log(9, 9)).unwrap().snapshots;
    for (log, expected) in [(log(0, 6), "old"), (log(9, 9), "new")] {
        let disk = saved(5, b"old");
        let follower = load(&disk, &self::log(0, 6)).unwrap().snapshots;
        // The process is killed.
        std::mem::forget(receive(&follower, &leader, u64::MAX).unwrap());
        assert_eq!(load(&disk, &log).unwrap().state.machine.0, expected.as_bytes());
        assert_eq!(names(&disk).len(), 1);
    }
}

/// It would make the member doubtful, although its log has only lost an end.
#[test]
fn a_received_snapshot_is_no_lost_entry_of_an_earlier_term() {
    let leader = load(&saved(9, b"new"), &log(9, 9)).unwrap().snapshots;
    for (lost_term, expected) in [(0, "old"), (1, "new")] {
        let disk = saved(5, b"old");
        let follower = load(&disk, &log(0, 6)).unwrap().snapshots;
        std::mem::forget(receive(&follower, &leader, u64::MAX).unwrap());
        let place = Place { disk: Arc::new(disk), directory: "s".into(), cluster: CLUSTER };
        let loaded = place.load(in_memory(Blob::default), &log(0, 6), EntryId::new(lost_term, 20));
        assert_eq!(loaded.unwrap().state.machine.0, expected.as_bytes());
    }
}

/// A backup that has listed the latest snapshot still finds it after the next.
#[test]
fn a_snapshot_stays_until_the_second_after_it() {
    let disk = saved(3, b"");
    let snapshots = load(&disk, &log(0, 9)).unwrap().snapshots;
    snapshots.save(&header(5), Blob::default().snapshot()).unwrap();
    assert_eq!(names(&disk), ["3-0.snapshot", "5-1.snapshot"]);
    snapshots.save(&header(7), Blob::default().snapshot()).unwrap();
    assert_eq!(names(&disk), ["5-1.snapshot", "7-2.snapshot"]);
}

#[test]
fn an_incomplete_or_unused_snapshot_of_a_peer_leaves_nothing() {
    let leader = load(&saved(9, &vec![7; BLOCK_BYTES]), &log(9, 9)).unwrap().snapshots;
    let disk = MemoryDisk::new(0);
    let follower = load(&disk, &log(0, 0)).unwrap().snapshots;
    assert!(matches!(receive(&follower, &leader, 1), Err(MachineError::Damaged { .. })));
    drop(receive(&follower, &leader, 2).unwrap());
    assert!(names(&disk).is_empty());
}

#[test]
fn a_late_snapshot_does_not_replace_an_installed_one() {
    let leader = load(&saved(9, b"new"), &log(9, 9)).unwrap().snapshots;
    let disk = saved(3, b"oldest");
    let follower = load(&disk, &log(0, 6)).unwrap().snapshots;
    let Staged { file, meta, .. } = receive(&follower, &leader, u64::MAX).unwrap();
    drop(follower.keep(file, meta));
    follower.save(&header(5), Blob::default().snapshot()).unwrap();
    assert_eq!(names(&disk), ["9-1.received"]);
    assert_eq!(follower.open().unwrap().meta().last.index, LogIndex(9));
}

#[test]
fn a_peer_whose_snapshot_is_too_old_takes_a_new_one() {
    let lost = load(&MemoryDisk::new(0), &log(7, 9)).unwrap().snapshots;
    let Mending::Needs(question) = lost.work(None).unwrap() else { panic!("it must ask") };
    let peer = load(&saved(5, b""), &log(0, 9)).unwrap().snapshots;
    assert_eq!(peer.lend(&question), None);
    assert!(peer.take_wanted());
    peer.save(&header(9), Blob::default().snapshot()).unwrap();
    assert_eq!(lost.work(peer.lend(&question).as_deref()).unwrap(), Mending::Lost);
    assert!(!peer.take_wanted());
}

#[test]
fn a_file_of_another_group_or_a_later_version_is_refused() {
    let disk = MemoryDisk::new(0);
    let snapshots = load(&disk, &log(0, 0)).unwrap().snapshots;
    snapshots.save(&Header { cluster: 1, ..header(5) }, Blob::default().snapshot()).unwrap();
    assert!(matches!(load(&disk, &log(5, 5)), Err(MachineError::Foreign { .. })));
    assert_eq!(Header::read(&mut &b"QRSNAP\x03"[..]), Err(HeaderError::Version(3)));
}

#[test]
fn fuzzed_headers_are_read_or_refused() {
    quorate_fuzz::fuzz(1, &[header(5).encode()], |mut bytes| Header::read(&mut bytes).is_ok());
}
