//! Reads keys and leases one by one.

use std::io::{Read, Seek};

use prost::Message;

use super::records::{KeyValue, Lease};
use super::revision::{KeyRecord, Revision};
use super::{KEY, LEASE};
use crate::bolt::{Database, Records};
use crate::error::{Error, RecordDamage};

/// The changes to keys, in the order of their revisions.
#[derive(Debug)]
pub struct KeyRecords<'a, F>(Records<'a, F>);

/// The leases, in the order of their IDs.
#[derive(Debug)]
pub struct Leases<'a, F>(Records<'a, F>);

impl<F: Read + Seek> Database<F> {
    /// Reads all versions of all keys that were not compacted.
    pub fn key_records(&mut self) -> Result<KeyRecords<'_, F>, Error> {
        self.records(KEY.as_bytes()).map(KeyRecords)
    }

    /// Reads the leases.
    pub fn leases(&mut self) -> Result<Leases<'_, F>, Error> {
        self.records(LEASE.as_bytes()).map(Leases)
    }
}

impl<F: Read + Seek> Iterator for KeyRecords<'_, F> {
    type Item = Result<KeyRecord, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        next(&mut self.0, KEY, KeyRecord::decode)
    }
}

impl<F: Read + Seek> Iterator for Leases<'_, F> {
    type Item = Result<Lease, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        next(&mut self.0, LEASE, |_, value| Ok(Lease::decode(value)?))
    }
}

impl KeyRecord {
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Self, RecordDamage> {
        let (revision, is_tombstone) = Revision::parse(key).ok_or(RecordDamage::InvalidKey)?;
        let kv = usual_key_value(value).map_or_else(|| KeyValue::decode(value), Ok)?;
        Ok(Self { revision, is_tombstone, kv })
    }
}

/// Decodes a message that has only the known fields; prost would copy key and value twice.
fn usual_key_value(mut rest: &[u8]) -> Option<KeyValue> {
    const NUMBER: u8 = 0;
    const BYTES: u8 = 2;
    let mut kv = KeyValue::default();
    while let Some(tag) = rest.split_off_first() {
        let number = prost::decode_length_delimiter(&mut rest).ok()?;
        match (tag >> 3, tag & 7) {
            (1, BYTES) => kv.key = rest.split_off(..number)?.to_vec(),
            (2, NUMBER) => kv.create_revision = number as i64,
            (3, NUMBER) => kv.mod_revision = number as i64,
            (4, NUMBER) => kv.version = number as i64,
            (5, BYTES) => kv.value = rest.split_off(..number)?.to_vec(),
            (6, NUMBER) => kv.lease = number as i64,
            _ => return None,
        }
    }
    Some(kv)
}

fn next<T, F: Read + Seek>(
    records: &mut Records<'_, F>,
    bucket: &'static str,
    decode: impl Fn(&[u8], &[u8]) -> Result<T, RecordDamage>,
) -> Option<Result<T, Error>> {
    let record = match records.next_record() {
        Ok(record) => record?,
        Err(error) => return Some(Err(error)),
    };
    let damaged = |damage| Error::Record { bucket, key: record.key.to_vec(), damage };
    Some(decode(record.key, record.value).map_err(damaged))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortcut_agrees_with_prost() {
        let (key, value) = (b"key".to_vec(), vec![7; 130]);
        let kv =
            KeyValue { key, create_revision: 2, mod_revision: 300, version: 4, value, lease: -5 };
        let bytes = kv.encode_to_vec();
        assert_eq!(usual_key_value(&bytes), Some(kv));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            for damaged in [&flipped[..], &bytes[..bit / 8]] {
                let found = usual_key_value(damaged);
                assert!(found.is_none() || found == KeyValue::decode(damaged).ok(), "bit {bit}");
            }
        }
    }
}
