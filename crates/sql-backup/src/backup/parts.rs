//! The open parts of a stage, and the files that they have produced.
//!
//! Only a window of parts exists at a time, so no step grows with the size of the database. A file
//! belongs to the backup once its row has committed, which needs the part's current claim.

use bytes::Bytes;
use quorate_range_placement::{NodeNumber, Process, Span, Timestamp};
use quorate_range_txn::{LockMode, Purpose, ScanOptions, Transaction};
use quorate_sql_store::Store;
use serde::{Deserialize, Serialize};

use super::cuts::Cuts;
use super::packer::Place;
use super::records::{self, Record, decode, encode};
use super::run::Stage;
use crate::error::{BackupError, Result, retry, retry_commit};
use crate::format::{INDEX_FILES_MAX, Name, PartFile};

/// The open parts. It also limits the nodes that work at a time.
const SLOTS: u8 = 64;

/// How far a stage has been cut into parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Frontier {
    stage: Stage,
    uncut: Span,
    parts: u32,
    /// Of the parts that have left their slots.
    done: Amount,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Amount {
    pub(crate) files: u32,
    /// Of keys and values, before compression.
    pub(crate) bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(super) stage: Stage,
    pub(super) slot: u8,
    /// Ascends with the keys.
    pub(super) number: u32,
    pub(super) span: Span,
    /// The nodes with its data, the leader first.
    pub(super) holders: Vec<NodeNumber>,
    /// Counts its claims. Each has its own names of files.
    pub(super) attempt: u32,
    pub(super) state: PartState,
    /// The last entry in its files.
    pub(super) written_to: Option<Place>,
    pub(super) written: Amount,
    /// Also counts the entries that are in no file yet.
    pub(super) bytes_read: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PartState {
    Free,
    Claimed { by: Process, reported: Timestamp },
    Finished,
}

/// The progress of a stage.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) done: Amount,
    /// Ascending.
    pub(crate) workers: Vec<NodeNumber>,
    pub(super) is_complete: bool,
}

impl Amount {
    fn add(&mut self, files: u32, bytes: u64) {
        self.files += files;
        self.bytes += bytes;
    }
}

fn slot_key(slot: u8) -> Bytes {
    Record::Part.key_with(&[slot])
}

fn files_prefix(backup: Name) -> Vec<u8> {
    [backup.at.0.to_be_bytes(), backup.chain.0.to_be_bytes()].concat()
}

pub(super) async fn open_parts(store: &Store) -> Result<Vec<Part>> {
    let transactions = store.node().transactions();
    let rows = transactions.scan(Record::Part.span(&[]), ScanOptions::default()).await?;
    rows.iter().map(decode).collect()
}

/// Removes the parts of any other stage, which deposes their workers.
pub(super) async fn set_stage(transaction: &mut Transaction, stage: Option<Stage>) -> Result {
    let present = records::lock::<Frontier>(transaction, Record::Frontier.key()).await?;
    if present.map(|frontier| frontier.stage) == stage {
        return Ok(());
    }
    let slots = Vec::from_iter((0..SLOTS).map(slot_key));
    let grants = transaction.lock_all(&slots, LockMode::Update, Purpose::Newest).await?;
    for (key, granted) in slots.into_iter().zip(grants) {
        if granted.row.is_some() {
            transaction.write_covered(key, None).await?;
        }
    }
    let new = |stage| Frontier { stage, uncut: Span::all(), parts: 0, done: Amount::default() };
    let value = stage.map(|stage| encode(&new(stage)));
    Ok(transaction.write_covered(Record::Frontier.key(), value).await?)
}

/// Replaces finished parts with new ones. No worker writes a finished part or an empty slot, so the
/// frontier's lock covers them.
pub(super) async fn refill(store: &Store, stage: Stage, cuts: &Cuts) -> Result<Tally> {
    let mut transaction = records::begin(store);
    let stored = records::lock::<Frontier>(&mut transaction, Record::Frontier.key()).await?;
    let before = stored.filter(|own| own.stage == stage).ok_or(BackupError::Abandoned)?;
    // One read has both, so it shows the truth even if a failover has lost the lock.
    let (current, mut parts) = read_window(store).await?;
    let mut frontier = current.filter(|own| own.stage == stage).ok_or(BackupError::Abandoned)?;
    if frontier != before {
        return Ok(Tally::of(&frontier, &parts));
    }
    let mut has_changed = false;
    for slot in 0..SLOTS {
        let finished = match parts.iter().position(|part| part.slot == slot) {
            Some(place) if parts[place].state != PartState::Finished => continue,
            place => place.map(|place| parts.swap_remove(place).written),
        };
        let next = frontier.cut(slot, cuts);
        if finished.is_some() || next.is_some() {
            let Amount { files, bytes } = finished.unwrap_or_default();
            frontier.done.add(files, bytes);
            let value = next.as_ref().map(encode);
            transaction.write_covered(slot_key(slot), value).await?;
            parts.extend(next);
            has_changed = true;
        }
    }
    if has_changed {
        transaction.write_covered(Record::Frontier.key(), Some(encode(&frontier))).await?;
        transaction.commit().await?;
    }
    Ok(Tally::of(&frontier, &parts))
}

async fn read_window(store: &Store) -> Result<(Option<Frontier>, Vec<Part>)> {
    let span = Span { start: Record::Frontier.key(), ..Record::Part.span(&[]) };
    let rows = store.node().transactions().scan(span, ScanOptions::default()).await?;
    match rows.split_first().filter(|(first, _)| first.key == Record::Frontier.key()) {
        Some((first, parts)) => {
            Ok((Some(decode(first)?), parts.iter().map(decode).collect::<Result<_>>()?))
        }
        None => Ok((None, Vec::new())),
    }
}

impl Frontier {
    fn cut(&mut self, slot: u8, cuts: &Cuts) -> Option<Part> {
        let cut = cuts.after(&self.uncut.start)?;
        let start = std::mem::replace(&mut self.uncut.start, cut.end.clone());
        self.parts += 1;
        Some(Part {
            stage: self.stage,
            slot,
            number: self.parts,
            span: Span { start, end: cut.end.clone() },
            holders: cut.holders.clone(),
            attempt: 0,
            state: PartState::Free,
            written_to: None,
            written: Amount::default(),
            bytes_read: 0,
        })
    }
}

impl Tally {
    /// `None` without a stage.
    pub(crate) async fn read(store: &Store) -> Result<Option<Self>> {
        let (frontier, parts) = read_window(store).await?;
        Ok(frontier.map(|frontier| Self::of(&frontier, &parts)))
    }

    fn of(frontier: &Frontier, parts: &[Part]) -> Self {
        let (mut done, mut workers) = (frontier.done, Vec::new());
        for part in parts {
            done.add(part.written.files, part.bytes_read.max(part.written.bytes));
            if let PartState::Claimed { by, .. } = part.state {
                workers.push(by.node);
            }
        }
        workers.sort();
        workers.dedup();
        Self { done, workers, is_complete: frontier.uncut.is_empty() && parts.is_empty() }
    }
}

impl Part {
    /// Commits an idempotent change, perhaps with a new file, and returns the new state. Fails with
    /// `Abandoned` if the part is finished or gone, or has had another claim.
    pub(super) async fn update(
        &self,
        store: &Store,
        file: Option<&PartFile>,
        change: &(dyn Fn(&mut Self) + Sync),
    ) -> Result<Self> {
        retry_commit!(store, self.try_update(store, file, change))
    }

    async fn try_update(
        &self,
        store: &Store,
        file: Option<&PartFile>,
        change: &(dyn Fn(&mut Self) + Sync),
    ) -> Result<Self> {
        let mut transaction = records::begin(store);
        let stored = records::lock::<Self>(&mut transaction, slot_key(self.slot)).await?;
        let same = stored.filter(|part| {
            (part.stage, part.number, part.attempt) == (self.stage, self.number, self.attempt)
                && part.state != PartState::Finished
        });
        let mut part = same.ok_or(BackupError::Abandoned)?;
        change(&mut part);
        transaction.write_covered(slot_key(self.slot), Some(encode(&part))).await?;
        if let Some(new) = file {
            let mut suffix = files_prefix(self.stage.name);
            suffix.extend([new.part.to_be_bytes(), new.file.number.to_be_bytes()].concat());
            transaction.write_covered(Record::File.key_with(&suffix), Some(encode(new))).await?;
        }
        transaction.commit().await?;
        Ok(part)
    }
}

/// Reads the files of a complete stage in the order of their keys, one index at a time.
pub(super) struct RecordedFiles(Span);

impl RecordedFiles {
    pub(super) fn of(backup: Name) -> Self {
        Self(Record::File.span(&files_prefix(backup)))
    }

    /// Empty at the end.
    pub(super) async fn next(&mut self, store: &Store) -> Result<Vec<PartFile>> {
        self.next_rows(store).await?.iter().map(decode).collect()
    }

    async fn next_rows(&mut self, store: &Store) -> Result<Vec<quorate_range_txn::Row>> {
        let page = || ScanOptions { limit: Some(INDEX_FILES_MAX), ..ScanOptions::default() };
        let rows = retry!(store, store.node().transactions().scan(self.0.clone(), page()))?;
        if let Some(last) = rows.last() {
            self.0.start = Span::of_key(&last.key).end;
        }
        Ok(rows)
    }
}

/// Deletes the rows of files for all runs up to this position, which must have ended.
pub(super) async fn forget_files(store: &Store, until: Timestamp) -> Result {
    let end = Record::File.key_with(&(until.0 + 1).to_be_bytes());
    let mut files = RecordedFiles(Span::new(Record::File.key(), end));
    loop {
        let (rows, mut transaction) = (files.next_rows(store).await?, records::begin(store));
        if rows.is_empty() {
            return Ok(());
        }
        for row in rows {
            transaction.delete_blind(row.key).await?;
        }
        transaction.commit().await?;
    }
}
