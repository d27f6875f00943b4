//! The keys of the bucket `key`: revisions.

use super::records::KeyValue;

const REVISION_BYTES: usize = 17;
const SEPARATOR: u8 = b'_';
pub(super) const TOMBSTONE: u8 = b't';

/// The revision of one change.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct Revision {
    /// The store's revision, which all changes of a transaction share.
    pub main: i64,
    /// Counts the changes of a transaction from 0.
    pub sub: i64,
}

/// A record of the bucket `key`: a put or a deletion.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct KeyRecord {
    /// The revision of the change.
    pub revision: Revision,
    /// Whether the change deleted the key.
    pub is_tombstone: bool,
    /// The new version of the key. A tombstone has only the key.
    ///
    /// `etcdutl snapshot restore --bump-revision` adds a record without a key, which only raises the
    /// store's revision.
    pub kv: KeyValue,
}

impl Revision {
    /// Reads the key of a record. Returns also whether the record is a tombstone.
    pub(super) fn parse(key: &[u8]) -> Option<(Self, bool)> {
        let (revision, mark) = key.split_at_checked(REVISION_BYTES)?;
        let is_tombstone = match mark {
            [] => false,
            [TOMBSTONE] => true,
            _ => return None,
        };
        let (main, rest) = revision.split_first_chunk()?;
        let (separator, sub) = rest.split_first()?;
        let main = i64::from_be_bytes(*main);
        let sub = i64::from_be_bytes(sub.try_into().ok()?);
        let is_valid = *separator == SEPARATOR && main >= 0 && sub >= 0;
        is_valid.then_some((Self { main, sub }, is_tombstone))
    }

    pub(super) fn to_key(self) -> Vec<u8> {
        let mut key = Vec::with_capacity(REVISION_BYTES + 1);
        key.extend_from_slice(&self.main.to_be_bytes());
        key.push(SEPARATOR);
        key.extend_from_slice(&self.sub.to_be_bytes());
        key
    }
}
