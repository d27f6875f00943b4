//! Changed records and segments, with correct checksums so that the changes reach the readers.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk as _, MemoryDisk, OpenOptions};
use quorate_fuzz::fuzz;
use quorate_raft::{Configuration, Entry, Payload, Persist, RequestId, SnapshotMeta, WriteId};

use super::*;
use crate::record::{decode_base, decode_entry, encode_entry};
use crate::{Promises, Wal, WalConfig};

const PLACE: Place =
    Place { identity: Identity { cluster: 1, member: 2, incarnation: 3 }, segment: 1 };
/// The bytes at the start of each block that an input sets: a header, or a directory.
const PART_BYTES: usize = 208;
/// The two headers, and three batches.
const BLOCKS: usize = 5;

fn entries() -> Vec<Entry> {
    let (request, configuration) =
        (RequestId::default(), Configuration::of_voters([NodeId(2)]).into());
    let payloads = [
        Payload::Empty,
        Payload::Command { request, data: b"put".as_slice().into() },
        Payload::Configuration { request: Some(request), configuration },
    ];
    (1..)
        .zip(payloads)
        .map(|(index, payload)| Entry { id: EntryId::new(1, index), payload })
        .collect()
}

#[test]
fn fuzz_log_records() {
    let encode = |entry: &Entry| {
        let mut bytes = Vec::new();
        encode_entry(entry, &mut bytes);
        bytes
    };
    fuzz(1, &entries().iter().map(encode).collect::<Vec<_>>(), |input| {
        let id = EntryId::new(1, 1);
        let Ok(entry) = decode_entry(id, input) else { return decode_base(id, input).is_ok() };
        assert_eq!(decode_entry(id, &encode(&entry)), Ok(entry));
        true
    });
}

/// Makes the checksums, links and copies agree with the first header and the heads.
fn reseal(segment: &mut [u8]) {
    let checksum = header_checksum(segment);
    segment[12..16].copy_from_slice(&checksum.to_le_bytes());
    let mut previous = [0; 4];
    for batch in segment[SEGMENT_HEADER_BYTES..].chunks_mut(BLOCK_BYTES) {
        batch[32..36].copy_from_slice(&previous);
        let checked = batch.get(DIRECTORY_CHECKED_FROM..usize::from(batch[12])).unwrap_or_default();
        previous = crc32c::crc32c_append(PLACE.checksum(), checked).to_le_bytes();
        batch[8..12].copy_from_slice(&previous);
        batch.copy_within(8..PART_BYTES, BLOCK_BYTES - SECTOR_BYTES + 8);
    }
}

#[test]
fn fuzz_log_segments() {
    let (disk, log, path) =
        (MemoryDisk::new(1), Path::new("log"), Path::new("log/00000001.segment"));
    let config = WalConfig { segment_bytes: 64 << 10, ..WalConfig::default() };
    let first = SnapshotMeta::default();
    let mut wal = Wal::create(Arc::new(disk.clone()), log, PLACE.identity, &first, config).unwrap();
    let hard_state = Some(HardState { term: Term(1), vote: None });
    wal.append(&[Persist { write: WriteId(1), hard_state, snapshot: None, entries: entries() }])
        .unwrap();
    wal.compact(&SnapshotMeta { last: EntryId::new(1, 1), ..first }).unwrap();
    drop(wal);
    let mut intact = vec![0; BLOCKS * BLOCK_BYTES];
    disk.open(path, OpenOptions::ReadOnly).unwrap().read_at(0, &mut intact).unwrap();
    let sample: Vec<_> = intact.chunks(BLOCK_BYTES).map(|block| &block[..PART_BYTES]).collect();
    fuzz(50, &[sample.concat()], |input| {
        let (disk, mut segment) = (disk.fork(), intact.clone());
        for (block, part) in segment.chunks_mut(BLOCK_BYTES).zip(input.chunks(PART_BYTES)) {
            block[..part.len()].copy_from_slice(part);
        }
        reseal(&mut segment);
        disk.open(path, OpenOptions::ReadWrite).unwrap().write_durable_at(0, &segment).unwrap();
        drop(Promises::read(&disk, log));
        Wal::open(Arc::new(disk), log, 1, 2, config).is_ok_and(|(wal, found)| {
            let (reader, first) = (wal.reader(), found.snapshot.last.index.next());
            reader.scrub(1).is_ok()
                && first <= found.last
                && reader.read(first, found.last, 1000).is_ok()
        })
    });
}
