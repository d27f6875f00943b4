use std::path::Path;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_kv::{Command, KvConfig, PutRequest, Revision};
use quorate_store::{Identity, LogExtent, Position, StoreConfig, StoreError, StoredKv};

fn open(disk: &Arc<MemoryDisk>) -> Result<StoredKv, StoreError> {
    // A log with one entry, of term 1.
    let log = LogExtent { first: 0, last: 1, term_of: &|index| Some(index.min(1)) };
    let identity = Identity { cluster: 7, member: 1 };
    let (store, kv) = (StoreConfig::default(), KvConfig::default());
    let opened = StoredKv::open(disk.clone(), Path::new("store"), identity, &log, store, kv)?;
    Ok(opened.stored)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // A disk that can crash. `RealDisk` has the same calls and uses the file system.
    let disk = Arc::new(MemoryDisk::new(1));
    let mut stored = open(&disk)?;
    let (key, value) = (b"greeting".to_vec(), b"hello".to_vec());
    let put = Command::Put(PutRequest { key, value, ..PutRequest::default() });
    stored.apply(1, 1, &put)?.result?;

    // The job writes. Run it on another thread where commands must not wait for the disk.
    let position = Position { index: 1, term: 1, configuration: Vec::new() };
    let job = stored.take_flush(position, Vec::new());
    stored.done(job.run()?);

    disk.crash();
    drop(stored);

    let stored = open(&disk)?;
    assert_eq!(stored.kv().revision(), Revision(2));
    assert_eq!(stored.store().position().index, 1);
    Ok(())
}
