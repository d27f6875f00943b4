//! Changed rows, checkpoints and snapshots, with correct checksums so that the changes reach the readers.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_fuzz::fuzz;
use quorate_kv::{
    Command, DeleteRangeRequest, KeyRange, KvConfig, LeaseGrantRequest, LeaseId, Loader,
    PutRequest, RangeRequest, RecordId, Revision,
};

use crate::checksum::{checksum, seal};
use crate::position::{POSITION_ROW, PositionRow};
use crate::{Identity, LogExtent, Position, StoreConfig, StoredKv, record};

const IDENTITY: Identity = Identity { cluster: 1, member: 1 };

fn empty() -> StoredKv {
    let (disk, log) =
        (Arc::new(MemoryDisk::new(1)), LogExtent { first: 0, last: 9, term_of: &|_| Some(0) });
    StoredKv::open(
        disk,
        Path::new("s"),
        IDENTITY,
        &log,
        StoreConfig::default(),
        KvConfig::default(),
    )
    .unwrap()
    .stored
}

fn filled() -> StoredKv {
    let (mut stored, lease) = (empty(), LeaseId(7));
    let put = |key: &str| Command::Put(PutRequest { key: key.into(), lease, ..Default::default() });
    let range = KeyRange { key: "a".into(), range_end: Vec::new() };
    let delete = Command::DeleteRange(DeleteRangeRequest { range, previous: false });
    let grant = Command::LeaseGrant(LeaseGrantRequest { lease, ttl_seconds: 60 });
    for command in [grant, put("a"), put("ab"), delete, put("a"), put("ab")] {
        stored.apply(1, 1, &command).unwrap();
    }
    let flush = stored.take_flush(Position { index: 6, ..Position::default() }, vec![(1, vec![1])]);
    stored.done(flush.run().unwrap());
    stored
}

fn sealed(binding: &[u8], body: &[u8]) -> Vec<u8> {
    let mut row = [&[0; 4], body].concat();
    seal(binding, &mut row);
    row
}

#[test]
fn fuzz_store_rows() {
    let position = PositionRow::new(IDENTITY, filled().store().state()).encode();
    let id = RecordId::first_of(Revision(9));
    fuzz(
        1,
        &[&position[4..], b"\x01\x02\x02\xac\x02\x03\x03keyvalue", b"\x01\x01key", b"\x02\x3c\x05"],
        |input| {
            record::decode(id, &sealed(&record::key_of(id), input)).is_ok()
                | crate::lease::decode(LeaseId(0), &sealed(b"lease\0\0\0\0\0\0\0\0", input)).is_ok()
                | PositionRow::decode(Path::new("f"), &sealed(&POSITION_ROW.to_le_bytes(), input))
                    .is_ok()
        },
    );
}

#[test]
fn fuzz_checkpoint_blocks() {
    let stored = filled();
    let (store, state) = (stored.store(), stored.store().state());
    let loader = |checkpoint| {
        let mut loader =
            Loader::new(KvConfig::default(), state, store.clone(), checkpoint).unwrap();
        loader.lease(LeaseId(7), quorate_kv::KeptLease { ttl_seconds: 60, granted_at: 1 }).unwrap();
        loader
    };
    let (mut whole, mut sample) = (loader(None), Vec::new());
    for (id, event) in
        quorate_kv::History::slice(&**store, RecordId::first_of(Revision(0)), state.revision, 9)
            .unwrap()
    {
        whole.record(id, &event).unwrap();
    }
    let mut kv = whole.finish().unwrap();
    let mut cursor = kv.begin_checkpoint();
    let _ = kv.checkpoint_slice(&mut cursor, 9, &mut sample);
    let range = KeyRange { key: vec![0], range_end: vec![0] };
    let count =
        RangeRequest { range, count_only: true, revision: Revision(4), ..Default::default() };
    fuzz(2, &[sample], |input| {
        let mut loader = loader(Some(state.revision));
        loader.rows(input).is_ok() && loader.finish().is_ok_and(|kv| kv.range(&count).is_ok())
    });
}

/// An input replaces the chunk with its number.
#[test]
fn fuzz_snapshots() {
    let (sender, receiver) = (filled(), empty());
    let mut reader = sender.snapshot().unwrap();
    let chunks: Vec<_> = std::iter::from_fn(|| reader.read().unwrap()).map(|it| it.bytes).collect();
    fuzz(300, &chunks, |input| {
        let mut chunks = chunks.clone();
        let place = input.get(8).and_then(|&number| chunks.get_mut(usize::from(number)));
        let Some(place) = place.filter(|_| input.len() >= 40) else { return false };
        *place = input.to_vec();
        let announcement = checksum(&[&chunks[0][40..]]).to_le_bytes();
        let mut writer = receiver.home().receive().unwrap();
        let is_written = chunks.iter_mut().all(|chunk| {
            chunk[32..36].copy_from_slice(&announcement);
            seal(&[], chunk);
            writer.write(chunk).is_ok()
        });
        is_written && writer.finish().and_then(crate::StagedKv::discard).is_ok()
    });
}
