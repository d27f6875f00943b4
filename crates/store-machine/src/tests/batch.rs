//! Writes that share an entry.

use quorate_kv::{DeleteRangeRequest, LeaseGrantRequest, LeaseId, TxnRequest};

use super::*;
use crate::{Author, batch};

#[test]
fn a_batch_has_these_bytes() {
    let (batch, write) = (Command::Batch(vec![put("k", "v"); 2]), put("k", "v").encode());
    let item = [&[write.len() as u8, 0], &write[..]].concat();
    let bytes = [&[11], &item[..], &item[..]].concat();
    assert_eq!((batch.encode(), batch.format_level(), batch::count(&bytes)), (bytes.clone(), 7, 2));
    assert_eq!(Command::decode(&bytes), Ok(batch));
    for malformed in [&bytes[..bytes.len() - 1], &[&bytes[..], &[0]].concat()] {
        assert_eq!(Command::decode(malformed), Err(CommandError::Malformed));
    }
}

#[test]
fn only_small_puts_and_transactions_share_an_entry() {
    use quorate_kv::Command::{DeleteRange, LeaseGrant, Txn};
    let as_client = |command| Command::KvAs { author: Author::Anonymous, command };
    let deletion = DeleteRange(DeleteRangeRequest::default());
    for write in [put("k", "v"), as_client(Txn(TxnRequest::default()))] {
        assert!(batch::room_for(&write.encode()).is_some(), "{write:?}");
    }
    let grant = LeaseGrant(LeaseGrantRequest { lease: LeaseId(1), ttl_seconds: 1 });
    assert_eq!(batch::room_for(&put("k", &"v".repeat(5000)).encode()), None);
    let nested = Command::Batch(vec![put("k", "v")]);
    for other in
        [Command::Kv(grant.clone()), as_client(grant), compact(1), Command::Kv(deletion), nested]
    {
        assert_eq!(batch::room_for(&other.encode()), None, "{other:?}");
        let encoded = Command::Batch(vec![other]).encode();
        assert_eq!(Command::decode(&encoded), Err(CommandError::Malformed));
    }
}

#[test]
fn a_batch_acts_as_its_writes_do_one_after_another() {
    // The second is refused for its empty key, and stops no other.
    let writes = vec![put("a", "1"), put("", "2"), put("a", "3"), put("b", "4")];
    let ((_disk, mut single), (_other_disk, mut shared)) = (fresh(), fresh());
    let results = Vec::from_iter(writes.iter().map(|write| apply(&mut single, write)));
    assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, false, true, true]);
    assert_eq!(apply(&mut shared, &Command::Batch(writes)), Ok(Applied::Batch(results)));
    assert_eq!(shared.digest(), single.digest());
    let fingerprints = shared.fingerprints();
    let after_entry = fingerprints.at(fingerprints.last_index()).unwrap();
    assert_eq!(after_entry.revision, single.kv().revision());
}
