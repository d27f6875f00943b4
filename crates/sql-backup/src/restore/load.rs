//! Fills the staged storages: first from the full backup, then from each incremental one in turn.

use std::collections::{BTreeSet, VecDeque};

use quorate_range_placement::{FormatLevel, Timestamp};
use quorate_range_txn::{Existing, Isolation, LoadRow, Task, Transactions};
use quorate_sql_schema::{Object, StorageId, renumbered_value};
use quorate_sql_store::transfer::{self, Conversion};

use super::contents::Contents;
use super::numbering::Numbering;
use crate::error::{Result, retry_commit};
use crate::format::{Entry, Manifest};
use crate::job::Job;
use crate::ledger::Ledger;
use crate::repository::Wanted;

/// The commits under way at full pace. Each has one block.
const COMMITS_MAX: usize = 2;
const REST_MS_MAX: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// The cluster has no other data.
    Full,
    /// One commit at a time, with an equal pause after it, and within the rate of backups.
    Gentle,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    /// The rows of a full backup meet no others, so they need no intents.
    Load,
    Intents,
}

pub(super) struct Loader<'a> {
    job: &'a Job,
    numbering: &'a Numbering,
    pace: Pace,
    /// The storages with values of enums whose OIDs change.
    converted: BTreeSet<StorageId>,
    /// The last version of each key so far, with its new key.
    batch: Vec<Entry>,
    commits: VecDeque<Task<Result>>,
    row_number: u64,
}

impl<'a> Loader<'a> {
    pub(super) fn new(
        job: &'a Job,
        contents: &Contents,
        numbering: &'a Numbering,
        pace: Pace,
    ) -> Self {
        let tables = contents.tables().filter(|table| {
            table
                .columns
                .iter()
                .filter_map(|it| it.ty.definition())
                .any(|oid| numbering.changes_values_of(oid))
        });
        let converted = tables.flat_map(|table| Object::Table(table.clone()).storages()).collect();
        Self {
            job,
            numbering,
            pace,
            converted,
            batch: Vec::new(),
            commits: VecDeque::new(),
            row_number: 0,
        }
    }

    /// Returns the highest number in a row ID.
    pub(super) async fn load(
        mut self,
        wanted: Wanted<'_>,
        chain: &[Manifest],
        at: Timestamp,
    ) -> Result<u64> {
        let repository = &self.job.repository;
        for manifest in chain {
            let can_load = manifest.after.is_none()
                && self.job.store().node().format_level() >= FormatLevel::TWO;
            let method = if can_load { Method::Load } else { Method::Intents };
            let mut files = repository.data_files(manifest, wanted);
            while let Some(file) = files.next().await? {
                let mut blocks = repository.open(&file).await?;
                let mut left = blocks.rest.len();
                while let Some(entries) = blocks.next().await? {
                    entries
                        .into_iter()
                        .filter(|entry| entry.at <= at)
                        .try_for_each(|entry| self.add(entry))?;
                    // The next block may have a later version of the last key.
                    let last = self.batch.pop();
                    self.send(method).await?;
                    self.batch.extend(last);
                    self.job.advance(std::mem::replace(&mut left, blocks.rest.len()) - left)?;
                }
            }
            // The next backup may write the same keys.
            self.send(method).await?;
            self.until_running(0).await?;
        }
        Ok(self.row_number)
    }

    fn add(&mut self, entry: Entry) -> Result {
        let (old, numbering) = (entry.storage(), self.numbering);
        let Some(key) =
            numbering.storages.get(&old).and_then(|new| transfer::moved_key(&entry.key, *new))
        else {
            return Ok(());
        };
        let convert: Conversion<'_> = &|value| renumbered_value(value, &|oid| numbering.oid(oid));
        let conversion = self.converted.contains(&old).then_some(convert);
        let level = self.job.store().node().format_level();
        let value = entry.value.map(|value| {
            transfer::moved_value(&key, value, level, conversion, &mut self.row_number)
        });
        self.batch.pop_if(|last| last.key == key);
        self.batch.push(Entry { key, at: entry.at, value: value.transpose()? });
        Ok(())
    }

    async fn send(&mut self, method: Method) -> Result {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.until_running(COMMITS_MAX - 1).await?;
        let (site, batch) = (&self.job.site, std::mem::take(&mut self.batch));
        let (began_ms, bytes) = (site.now_ms(), batch.iter().map(Entry::bytes).sum::<usize>());
        let (store, job) = (site.store.clone(), self.job.started);
        self.commits.push_back(site.detach(Box::pin(async move {
            retry_commit!(store, commit(store.node().transactions(), job, &batch, method))
        })));
        if self.pace == Pace::Gentle {
            self.until_running(0).await?;
            site.sleep((site.now_ms() - began_ms).min(REST_MS_MAX)).await;
            site.keep_rate(began_ms, bytes as u64).await;
        }
        Ok(())
    }

    async fn until_running(&mut self, count: usize) -> Result {
        while self.commits.len() > count
            && let Some(oldest) = self.commits.pop_front()
        {
            oldest.await?;
        }
        Ok(())
    }
}

/// The snapshot makes a late commit harmless. It cannot overwrite a later batch. And since it saw the
/// job, it began before any mark for erasure, so collection settles it before that erasure.
async fn commit(
    transactions: &Transactions,
    job: Timestamp,
    batch: &[Entry],
    method: Method,
) -> Result {
    let mut transaction = transactions.begin(Isolation::RepeatableRead);
    Ledger::of(transaction.get(transfer::ledger_key()).await?)?.job(job)?;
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
