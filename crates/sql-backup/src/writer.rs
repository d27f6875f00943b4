//! Packs ascending entries into blocks and files. It holds one of each in memory.

use std::mem::take;
use std::ops::RangeInclusive;

use quorate_sql_schema::StorageId;

use crate::error::Result;
use crate::format::{self, BLOCK_BYTES, BLOCK_ENTRIES_MAX, DataFile, Entry, FILE_BYTES_MAX, Name};
use crate::target::{Target, compute};

/// However well they compress, so that the restore of one database unpacks little else.
const FILE_BLOCKS_MAX: usize = 64;

pub(crate) struct Writer<'a> {
    target: &'a Target,
    name: Name,
    block: Vec<Entry>,
    block_bytes: usize,
    file: Option<OpenFile>,
    files: Vec<DataFile>,
}

struct OpenFile {
    content: Vec<u8>,
    blocks: usize,
    storages: RangeInclusive<StorageId>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(target: &'a Target, name: Name) -> Self {
        Self { target, name, block: Vec::new(), block_bytes: 0, file: None, files: Vec::new() }
    }

    pub(crate) async fn extend(&mut self, entries: Vec<Entry>) -> Result {
        for entry in entries {
            self.block_bytes += entry.bytes();
            self.block.push(entry);
            if self.block_bytes >= BLOCK_BYTES || self.block.len() == BLOCK_ENTRIES_MAX {
                self.end_block().await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<Vec<DataFile>> {
        self.end_block().await?;
        self.end_file().await?;
        Ok(self.files)
    }

    async fn end_block(&mut self) -> Result {
        let entries = take(&mut self.block);
        self.block_bytes = 0;
        let [Some(first), Some(last)] =
            [entries.first(), entries.last()].map(|it| it.map(Entry::storage))
        else {
            return Ok(());
        };
        let block = compute(move || format::encode_block(&entries)).await;
        match &mut self.file {
            Some(file)
                if file.blocks < FILE_BLOCKS_MAX
                    && file.content.len() + block.len() <= FILE_BYTES_MAX =>
            {
                file.content.extend(block);
                file.blocks += 1;
                file.storages = *file.storages.start()..=last;
            }
            _ => {
                self.end_file().await?;
                self.file = Some(OpenFile { content: block, blocks: 1, storages: first..=last });
            }
        }
        Ok(())
    }

    async fn end_file(&mut self) -> Result {
        let Some(OpenFile { content, storages, .. }) = self.file.take() else { return Ok(()) };
        let content = self.target.encrypt(content.into()).await?;
        let (checksum, content) = compute(|| (format::checksum(&content), content)).await;
        let number = self.files.len() as u32 + 1;
        self.files.push(DataFile { number, bytes: content.len() as u32, checksum, storages });
        self.target.put(self.name.data_file(number), content).await
    }
}
