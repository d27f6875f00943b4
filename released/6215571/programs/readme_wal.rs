use std::path::Path;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_raft::{
    Configuration, Entry, EntryId, HardState, LogIndex, NodeId, Payload, Persist, SnapshotMeta,
    Term, WriteId,
};
use quorate_wal::{Identity, Wal, WalConfig, WalError};

fn main() -> Result<(), WalError> {
    // A disk that can crash. `RealDisk` has the same calls and uses the file system.
    let disk = Arc::new(MemoryDisk::new(1));
    let directory = Path::new("log");
    let identity = Identity { cluster: 7, member: 1, incarnation: 1 };
    let configuration = Configuration::of_voters([NodeId(1)]);
    let first = SnapshotMeta { last: EntryId::default(), configuration };
    let mut wal = Wal::create(disk.clone(), directory, identity, &first, WalConfig::default())?;

    let hard_state = HardState { term: Term(1), vote: Some(NodeId(1)) };
    let id = EntryId { term: Term(1), index: LogIndex(1) };
    let entry = Entry { id, payload: Payload::Empty };
    wal.append(&[Persist {
        write: WriteId(1),
        hard_state: Some(hard_state),
        snapshot: None,
        entries: vec![entry.clone()],
    }])?;

    disk.crash();
    drop(wal);

    let (wal, recovered) = Wal::open(disk, directory, 7, 1, WalConfig::default())?;
    assert_eq!(recovered.hard_state, hard_state);
    assert_eq!(wal.read(LogIndex(1), LogIndex(1), 1024)?, [entry]);
    Ok(())
}
