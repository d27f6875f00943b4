//! Golden bytes of the format. If they must change, raise `FORMAT_VERSION` and keep reading the old
//! format.

use std::fmt::Write;

use quorate_raft::{Configuration, Entry, Payload, RequestId, SnapshotMeta};

use super::*;
use crate::GROUP;
use crate::record::{Base, encode_base, encode_entry};

const PLACE: Place =
    Place { identity: Identity { cluster: 0xc1, member: 0x3e, incarnation: 0x1c }, segment: 5 };

/// 16 bytes a line with their offset, without lines of zeros.
fn dump(bytes: &[u8]) -> String {
    let mut out = String::new();
    for (line, at) in bytes.chunks(16).zip((0..).step_by(16)) {
        if line.iter().all(|&byte| byte == 0) {
            continue;
        }
        write!(out, "{at:04x}").unwrap();
        for word in line.chunks(4) {
            out.push(' ');
            for byte in word {
                write!(out, "{byte:02x}").unwrap();
            }
        }
        out.push('\n');
    }
    out
}

fn batch() -> (Vec<u8>, BatchDirectory) {
    let mut builder = BatchBuilder::default();
    let request = RequestId { member: NodeId(1), boot: 2, sequence: 3 };
    let payload = Payload::Command { request, data: b"put".as_slice().into() };
    let entry = Entry { id: EntryId::new(9, 7), payload };
    builder.push(RecordKind::Entry, GROUP, entry.id, |out| encode_entry(&entry, out));
    let configuration = Configuration::of_voters([NodeId(4)]);
    let snapshot = SnapshotMeta { last: EntryId::new(8, 6), configuration };
    let base = Base { snapshot, last: entry.id };
    builder.push(RecordKind::Base, GROUP, base.snapshot.last, |out| encode_base(&base, out));
    let state = HardState { term: Term(9), vote: Some(NodeId(4)) };
    let hard_state = HardStateCopy { generation: 2, state };
    let link = ChainLink { sequence: 11, previous: 0xabcd };
    builder.finish(&PLACE, 8192, link, hard_state, Uncommitted::default())
}

#[test]
fn the_bytes_of_a_segment_header_are_these() {
    let bytes = SegmentHeader { place: PLACE, segment_bytes: 65_536 }.encode();
    assert_eq!(bytes.len(), SEGMENT_HEADER_BYTES);
    assert_eq!(bytes[..BLOCK_BYTES], bytes[BLOCK_BYTES..]);
    assert_eq!(dump(&bytes[..BLOCK_BYTES]), include_str!("golden_header.txt"));
}

#[test]
fn the_bytes_of_a_batch_are_these() {
    let (bytes, _) = batch();
    assert_eq!(dump(&bytes), include_str!("golden_batch.txt"));
}

#[test]
fn the_commit_index_takes_the_four_bytes_that_were_reserved() {
    let builder = BatchBuilder::default();
    let link = ChainLink { sequence: 1, previous: 0 };
    let (commit, last) = (LogIndex(7), LogIndex(9));
    let uncommitted = Uncommitted::new(commit, last);
    let (bytes, _) = builder.finish(&PLACE, 0, link, HardStateCopy::default(), uncommitted);
    assert_eq!(bytes[76..80], 3_u32.to_le_bytes());
    let directory = BatchDirectory::parse(&bytes, 0, HEAD_MAGIC, &PLACE).unwrap();
    assert_eq!(directory.uncommitted.commit(last), Some(commit));
    assert_eq!(Uncommitted::default().commit(last), None);
    let far = LogIndex(u64::from(u32::MAX) + 1);
    for (commit, last) in [(0, 9), (10, 9), (1, far.0)] {
        assert_eq!(Uncommitted::new(LogIndex(commit), LogIndex(last)), Uncommitted::default());
    }
    assert_eq!(Uncommitted::new(LogIndex(2), far).commit(far), Some(LogIndex(2)));
}

#[test]
fn a_batch_is_read_back_from_either_copy_and_at_its_own_place_alone() {
    let (bytes, directory) = batch();
    let mut segment = vec![0; 8192];
    segment.extend(&bytes);
    let tail = segment.len() - directory.body_offset as usize;
    assert_eq!(BatchDirectory::parse(&segment, 8192, HEAD_MAGIC, &PLACE), Some(directory.clone()));
    assert_eq!(BatchDirectory::parse(&segment, tail, TAIL_MAGIC, &PLACE), Some(directory));
    assert_eq!(BatchDirectory::parse(&segment, tail, HEAD_MAGIC, &PLACE), None);
    let Identity { cluster, member, incarnation } = PLACE.identity;
    for place in [
        Place { segment: 6, ..PLACE },
        Place { identity: Identity { cluster: 0, member, incarnation }, ..PLACE },
        Place { identity: Identity { cluster, member: 0, incarnation }, ..PLACE },
        Place { identity: Identity { cluster, member, incarnation: 0 }, ..PLACE },
    ] {
        assert_eq!(BatchDirectory::parse(&segment, 8192, HEAD_MAGIC, &place), None);
    }
    let moved = [vec![0; 4096], segment].concat();
    assert_eq!(BatchDirectory::parse(&moved, 8192 + 4096, HEAD_MAGIC, &PLACE), None);
}

#[test]
fn every_flipped_bit_of_a_directory_is_noticed() {
    let (bytes, directory) = batch();
    let mut segment = vec![0; 8192];
    segment.extend(&bytes);
    for at in 8192..8192 + BatchDirectory::bytes(2, directory.body_bytes as usize) {
        for bit in 0..8 {
            segment[at] ^= 1 << bit;
            assert_eq!(BatchDirectory::parse(&segment, 8192, HEAD_MAGIC, &PLACE), None, "{at}");
            segment[at] ^= 1 << bit;
        }
    }
}

#[test]
fn bytes_of_any_length_are_parsed_without_a_panic() {
    let (bytes, _) = batch();
    for length in 0..bytes.len() {
        assert_eq!(BatchDirectory::parse(&bytes[..length], 0, HEAD_MAGIC, &PLACE), None);
        SegmentHeader::parse(&bytes[..length]);
    }
}

#[test]
fn the_greatest_sequence_number_has_a_successor() {
    let link = ChainLink { sequence: u64::MAX, previous: 0 };
    assert_eq!(ChainLink::after(&BatchDirectory { link, ..batch().1 }).sequence, 0);
}
