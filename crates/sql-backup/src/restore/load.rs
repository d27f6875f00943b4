//! Loads one data file into the staged storages.
//!
//! Each key of a backup is written from one file only, and always with the same value. So the files
//! of a backup can load in any order, at the same time, and more than once.
//!
//! The versions of a key can span several files. So a worker also reads the start of the next file,
//! and leaves its own last key out if that file has a needed version of it.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use quorate_range_txn::{Existing, Isolation, LoadRow, Task, Transactions};
use quorate_sql_store::transfer;
use serde::{Deserialize, Serialize};

use super::mapping::Mapping;
use super::parts::LoadPart;
use crate::error::{BackupError, Result, retry_commit};
use crate::format::Entry;
use crate::parts::{self, Meter, Role};
use crate::repository::{Blocks, NamedFile, Repository};
use crate::site::Site;

/// A node's commits under way at full pace. Each has one block.
const COMMITS_MAX: usize = 2;
const REST_MS_MAX: u64 = 1000;
/// A helper gives its part back if it gets no file within this time, as from a mount that hangs.
const HELPER_READ_MS_MAX: u64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Pace {
    /// The cluster has no other data.
    Full,
    /// One commit at a time on each node, with an equal pause after it, and within the rate of backups.
    Gentle,
}

/// A file to load.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Portion {
    /// Of a full backup.
    Rows(NamedFile),
    /// Of an incremental one. `next` may begin with further versions of its last key.
    Changes { file: NamedFile, next: Option<NamedFile> },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    /// The rows of a full backup meet no others, so they need no intents.
    Load,
    Intents,
}

pub(super) struct Loader<'a> {
    pub(super) site: &'a Site,
    pub(super) repository: &'a Repository,
    pub(super) role: Role,
    pub(super) mapping: &'a Mapping,
    pub(super) meter: &'a Meter,
    /// Each commit needs this claim. It ends before the next stage begins, and before the storages are
    /// published or marked for erasure.
    pub(super) part: &'a LoadPart,
}

type Commits = VecDeque<Task<Result>>;

impl Portion {
    fn file(&self) -> &NamedFile {
        let (Self::Rows(file) | Self::Changes { file, .. }) = self;
        file
    }

    pub(super) fn bytes(&self) -> u64 {
        self.file().file.bytes.into()
    }
}

impl Loader<'_> {
    /// Returns the highest number in a row ID.
    pub(super) async fn load(&self, portion: &Portion) -> Result<u64> {
        let (method, left_to_next) = match portion {
            Portion::Rows(_) => (Method::Load, None),
            Portion::Changes { next: Some(next), .. } => {
                (Method::Intents, self.first_key(next).await?)
            }
            Portion::Changes { next: None, .. } => (Method::Intents, None),
        };
        let mut blocks = self.open(portion.file()).await?;
        let (mut batch, mut commits) = (Vec::<Entry>::new(), Commits::new());
        let (mut left, mut row_number) = (blocks.rest.len(), 0);
        while let Some(entries) = blocks.next().await? {
            for entry in entries.into_iter().filter(|entry| entry.at <= self.part.stage.until) {
                if let Some(entry) = self.mapping.entry(entry, &mut row_number)? {
                    batch.pop_if(|last| last.key == entry.key);
                    batch.push(entry);
                }
            }
            // The next block or file may have a later version of the last key.
            let held = batch
                .pop_if(|last| !blocks.rest.is_empty() || left_to_next.as_ref() == Some(&last.key));
            self.send(std::mem::take(&mut batch), method, &mut commits).await?;
            batch.extend(held);
            let bytes = std::mem::replace(&mut left, blocks.rest.len()) - left;
            self.meter.bytes_read.fetch_add(bytes as u64, Relaxed);
        }
        until_running(&mut commits, 0).await?;
        Ok(row_number)
    }

    /// The new key of a file's first entry, if the restore needs that version.
    async fn first_key(&self, file: &NamedFile) -> Result<Option<Bytes>> {
        let entries = self.open(file).await?.next().await?.unwrap_or_default();
        let needed = entries.first().filter(|entry| entry.at <= self.part.stage.until);
        Ok(needed.and_then(|entry| self.mapping.key(entry)))
    }

    async fn open(&self, file: &NamedFile) -> Result<Blocks> {
        let opening = self.repository.open(file);
        if self.role == Role::Coordinator {
            return opening.await;
        }
        self.site.within(HELPER_READ_MS_MAX, opening).await.unwrap_or_else(|| {
            let cause = format!("reading {} takes too long", file.name);
            Err(BackupError::Target { location: self.repository.to_string(), cause })
        })
    }

    async fn send(&self, batch: Vec<Entry>, method: Method, commits: &mut Commits) -> Result {
        if batch.is_empty() {
            return Ok(());
        }
        until_running(commits, COMMITS_MAX - 1).await?;
        let site = self.site;
        let (began_ms, bytes) = (site.now_ms(), batch.iter().map(Entry::bytes).sum::<usize>());
        let (store, part) = (site.store.clone(), self.part.clone());
        commits.push_back(site.detach(Box::pin(async move {
            retry_commit!(store, commit(store.node().transactions(), &part, &batch, method))
        })));
        if self.part.pace == Pace::Gentle {
            until_running(commits, 0).await?;
            site.sleep((site.now_ms() - began_ms).min(REST_MS_MAX)).await;
            self.meter.keep_rate(site, began_ms, bytes as u64).await;
        }
        Ok(())
    }
}

async fn until_running(commits: &mut Commits, count: usize) -> Result {
    while commits.len() > count
        && let Some(oldest) = commits.pop_front()
    {
        oldest.await?;
    }
    Ok(())
}

/// The snapshot makes a late commit harmless. It saw the claim, so it is older than all writes of a
/// later stage, and cannot overwrite them. It is also older than any mark for erasure, so collection
/// settles the commit before that erasure.
async fn commit(
    transactions: &Transactions,
    part: &LoadPart,
    batch: &[Entry],
    method: Method,
) -> Result {
    let mut transaction = transactions.begin(Isolation::RepeatableRead);
    parts::confirm(&mut transaction, part).await?;
    let mut rows = Vec::new();
    for Entry { key, value, .. } in batch.iter().cloned() {
        match value {
            // An incremental backup looks for loaded rows only in tables and indexes.
            Some(value) if method == Method::Load && !transfer::is_counter(&key) => {
                rows.push(LoadRow { key, value });
            }
            Some(value) => transaction.write_sorted([(key, value)], Existing::Replace).await?,
            None => transaction.delete_blind(key).await?,
        }
    }
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    let skipped = transaction.load(&rows).await?;
    rows.retain(|row| skipped.binary_search(&row.key).is_ok());
    for LoadRow { key, value } in rows {
        transaction.put_blind(key, value).await?;
    }
    transaction.commit().await?;
    Ok(())
}
