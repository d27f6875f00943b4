//! The figures that `etcdutl snapshot status` prints.

use std::io::{Read, Seek};

use super::key_count::KeyCount;
use super::revision::KeyRecord;
use super::{KEY, META, STORAGE_VERSION};
use crate::bolt::Database;
use crate::error::Error;

/// A summary of a database, with the same values as `etcdutl snapshot status`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Status {
    /// A CRC-32C of all buckets and records.
    pub hash: u32,
    /// The store's revision, or 0 if it has no records.
    pub revision: i64,
    /// The number of keys that exist at that revision.
    pub total_key: u64,
    /// The length of the database in bytes.
    pub total_size: u64,
    /// The storage version, or an empty text before etcd 3.6.
    pub version: String,
}

impl<F: Read + Seek> Database<F> {
    /// Reads all records. Takes about 50 bytes of memory for each key.
    pub fn status(&mut self) -> Result<Status, Error> {
        self.status_with(|_| Ok(()))
    }

    /// As [`status`](Self::status), and passes each change of a key to `visit`, in order.
    pub fn status_with<E: From<Error>>(
        &mut self,
        mut visit: impl FnMut(KeyRecord) -> Result<(), E>,
    ) -> Result<Status, E> {
        let mut status = Status { total_size: self.bytes(), ..Status::default() };
        let mut keys = KeyCount::default();
        let buckets: Vec<Vec<u8>> = self.buckets().map(<[u8]>::to_vec).collect();
        for bucket in buckets {
            status.hash = crc32c::crc32c_append(status.hash, &bucket);
            let mut records = self.records(&bucket)?;
            while let Some(record) = records.next_record()? {
                status.hash = crc32c::crc32c_append(status.hash, record.key);
                status.hash = crc32c::crc32c_append(status.hash, record.value);
                if bucket == META.as_bytes() && record.key == STORAGE_VERSION.as_bytes() {
                    status.version = String::from_utf8_lossy(record.value).into_owned();
                }
                if bucket != KEY.as_bytes() {
                    continue;
                }
                let change = KeyRecord::decode(record.key, record.value).map_err(|damage| {
                    Error::Record { bucket: KEY, key: record.key.to_vec(), damage }
                })?;
                status.revision = change.revision.main;
                keys.change(&change.kv.key, change.is_tombstone);
                visit(change)?;
            }
        }
        status.total_key = keys.count() as u64;
        Ok(status)
    }
}
