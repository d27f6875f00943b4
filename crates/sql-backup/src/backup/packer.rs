//! Packs ascending entries into blocks and files. It holds one of each in memory.

use std::collections::VecDeque;
use std::mem::take;
use std::ops::RangeInclusive;

use bytes::Bytes;
use quorate_range_placement::Timestamp;
use quorate_sql_schema::StorageId;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::format::{self, BLOCK_BYTES, BLOCK_ENTRIES_MAX, DataFile, Entry, FILE_BYTES_MAX};
use crate::repository::Repository;
use crate::target::compute;

/// A file ends once its entries have the size of a range, or this one, however well they compress.
/// So the restore of one table unpacks little else, and a successor repeats little.
const FILE_ENTRY_BYTES_MAX: u64 = 64 << 20;

/// Identifies an entry within a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) key: Bytes,
    pub(super) at: Timestamp,
}

pub(super) struct Packer {
    file_entry_bytes: u64,
    block: Vec<Entry>,
    block_bytes: u64,
    open: Option<PackedFile>,
    pub(super) ready: VecDeque<PackedFile>,
}

pub(super) struct PackedFile {
    content: Vec<u8>,
    storages: RangeInclusive<StorageId>,
    pub(super) entry_bytes: u64,
    pub(super) last: Place,
}

impl Packer {
    pub(super) fn new(range_bytes_max: u64) -> Self {
        let file_entry_bytes = range_bytes_max.min(FILE_ENTRY_BYTES_MAX);
        let (block, block_bytes, open, ready) = Default::default();
        Self { file_entry_bytes, block, block_bytes, open, ready }
    }

    pub(super) async fn extend(&mut self, entries: Vec<Entry>) {
        let block_bytes_max = self.file_entry_bytes.min(BLOCK_BYTES as u64);
        for entry in entries {
            self.block_bytes += entry.bytes() as u64;
            self.block.push(entry);
            if self.block_bytes >= block_bytes_max || self.block.len() == BLOCK_ENTRIES_MAX {
                self.end_block().await;
            }
        }
    }

    pub(super) async fn finish(&mut self) {
        self.end_block().await;
        self.ready.extend(self.open.take());
    }

    async fn end_block(&mut self) {
        let (entries, entry_bytes) = (take(&mut self.block), take(&mut self.block_bytes));
        let Some((first, last)) = entries.first().zip(entries.last()) else { return };
        let storages = first.storage()..=last.storage();
        let last = Place { key: last.key.clone(), at: last.at };
        let content = compute(move || format::encode_block(&entries)).await;
        match &mut self.open {
            Some(file)
                if file.entry_bytes < self.file_entry_bytes
                    && file.content.len() + content.len() <= FILE_BYTES_MAX =>
            {
                file.content.extend(content);
                file.entry_bytes += entry_bytes;
                file.storages = *file.storages.start()..=*storages.end();
                file.last = last;
            }
            open => {
                self.ready.extend(open.replace(PackedFile {
                    content,
                    storages,
                    entry_bytes,
                    last,
                }));
            }
        }
    }
}

impl PackedFile {
    /// Returns the description of the file, and the bytes to store.
    pub(super) async fn encrypt(self, to: &Repository, number: u32) -> Result<(DataFile, Bytes)> {
        let (stored, storages) = (to.files.encrypt(self.content.into()).await?, self.storages);
        Ok(compute(move || (DataFile::of(number, storages, &stored), stored)).await)
    }
}
