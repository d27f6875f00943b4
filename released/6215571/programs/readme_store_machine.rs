use std::path::Path;
use std::sync::Arc;

use quorate_store_machine::{Applied, Command, Database, DatabaseConfig, MachineError};
use quorate_disk::MemoryDisk;
use quorate_kv::{PutRequest, Response};
use quorate_raft::{EntryId, Recovered, RequestId};
use quorate_replica::StateMachine;
use quorate_store::Identity;

fn main() -> Result<(), MachineError> {
    // A disk that can crash. `RealDisk` has the same calls and uses the file system.
    let disk = Arc::new(MemoryDisk::new(1));
    let identity = Identity { cluster: 1, member: 1 };
    // The log is new, too.
    let (log, config) = (Recovered::default(), DatabaseConfig::default());
    let (mut database, _applied, _warnings) =
        <Database>::open(disk, Path::new("store"), identity, &log, config)?;

    let put = PutRequest { key: b"key".into(), value: b"value".into(), ..PutRequest::default() };
    let command = Command::Kv(quorate_kv::Command::Put(put)).encode();
    let response = database.apply(EntryId::new(1, 1), RequestId::default(), &command)?;
    assert!(matches!(response, Ok(Applied::Kv(Response::Put(_)))));
    assert_eq!(database.kv().key_count(), 1);
    Ok(())
}
