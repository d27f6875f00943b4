//! Divides a stage of a backup or restore among the nodes.
//!
//! The coordinator cuts the stage into *parts*, and keeps them in a fixed number of rows, the
//! *slots*. Workers claim them there. Only that window of parts exists at a time, so no step grows
//! with the size of the database. Backups and restores have separate slots, and can run together.
//!
//! The parts of a backup follow the borders of ranges, and a node prefers those of the ranges that
//! it leads. After each file, it commits a row for that file, with the last key and timestamp in
//! it. The next claim continues there. Nodes exchange no messages apart from these rows.

mod worker;

use bytes::Bytes;
use quorate_range_placement::{NodeNumber, Process, Span, Timestamp};
use quorate_range_txn::{LockMode, Purpose, ScanOptions, Transaction};
use quorate_sql_store::Store;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::worker::{IDLE_MS, Labor, Meter, Role, Signals, Worker, keep_helping};
use crate::error::{BackupError, Result, retry_commit};
use crate::records::{self, Record, decode, encode};

/// The open parts. It also limits the nodes that work at a time.
pub(crate) const SLOTS: u8 = 64;

/// The row that says how far a stage has been cut into parts.
pub(crate) trait Frontier:
    Clone + PartialEq + Serialize + DeserializeOwned + Send + Sync
{
    type Part: Part;
    /// It directly precedes the record of the parts, so one scan reads both.
    const RECORD: Record;

    fn stage(&self) -> StageOf<Self>;

    /// Whether the stage has no further parts.
    fn is_at_end(&self) -> bool;

    /// Of the parts that have left their slots.
    fn done(&self) -> Amount;

    /// Takes over the result of a finished part.
    fn retire(&mut self, part: &Self::Part);
}

/// The row in a slot.
pub(crate) trait Part: Clone + Serialize + DeserializeOwned + Send + Sync {
    type Stage: Copy + PartialEq + Send + Sync;
    const RECORD: Record;

    fn stage(&self) -> Self::Stage;

    fn standing(&self) -> Standing;

    fn set_standing(&mut self, standing: Standing);

    /// The nodes that should claim it, the best first.
    fn holders(&self) -> &[NodeNumber];

    /// The work that a further claim would not repeat.
    fn kept(&self) -> Amount;
}

pub(crate) type StageOf<F> = <<F as Frontier>::Part as Part>::Stage;

/// What every part records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) slot: u8,
    /// Ascends with the keys.
    pub(crate) number: u32,
    /// Counts its claims.
    pub(crate) attempt: u32,
    pub(crate) state: PartState,
    /// Also counts the work that is not kept yet.
    pub(crate) bytes_read: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PartState {
    Free,
    Claimed { by: Process, reported: Timestamp },
    Finished,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Amount {
    pub(crate) files: u32,
    /// A backup counts keys and values, and a restore the size of the files.
    pub(crate) bytes: u64,
}

/// A further row that commits together with the change of a part.
pub(crate) struct Attachment {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

/// A stage's rows at one moment.
pub(crate) struct Window<F: Frontier> {
    pub(crate) frontier: F,
    pub(crate) parts: Vec<F::Part>,
}

/// The progress of a stage.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) done: Amount,
    /// Ascending.
    pub(crate) workers: Vec<NodeNumber>,
    pub(crate) is_complete: bool,
}

impl Amount {
    pub(crate) fn add(&mut self, other: Self) {
        self.files += other.files;
        self.bytes += other.bytes;
    }
}

fn slot_key<P: Part>(slot: u8) -> Bytes {
    P::RECORD.key_with(&[slot])
}

async fn open_parts<P: Part>(store: &Store) -> Result<Vec<P>> {
    let transactions = store.node().transactions();
    let rows = transactions.scan(P::RECORD.span(&[]), ScanOptions::default()).await?;
    rows.iter().map(decode).collect()
}

/// Removes the parts of any other stage, which deposes their workers. `next` receives the present
/// frontier, and returns the one with which the wanted stage begins.
pub(crate) async fn set_stage<F: Frontier>(
    transaction: &mut Transaction,
    next: impl FnOnce(Option<&F>) -> Option<F>,
) -> Result {
    let present = records::lock::<F>(transaction, F::RECORD.key()).await?;
    let next = next(present.as_ref());
    if present.as_ref().map(F::stage) == next.as_ref().map(F::stage) {
        return Ok(());
    }
    let slots = Vec::from_iter((0..SLOTS).map(slot_key::<F::Part>));
    let grants = transaction.lock_all(&slots, LockMode::Update, Purpose::Newest).await?;
    for (key, granted) in slots.into_iter().zip(grants) {
        if granted.row.is_some() {
            transaction.write_covered(key, None).await?;
        }
    }
    Ok(transaction.write_covered(F::RECORD.key(), next.as_ref().map(encode)).await?)
}

/// Calls `cut` for a new part in each slot that is empty or finished. No worker writes a
/// finished part or an empty slot, so the frontier's lock covers them.
pub(crate) async fn refill<F: Frontier>(
    store: &Store,
    stage: StageOf<F>,
    cut: &(impl Fn(&mut F, u8) -> Option<F::Part> + Sync),
) -> Result<Window<F>> {
    let mut transaction = records::begin(store);
    let stored = records::lock::<F>(&mut transaction, F::RECORD.key()).await?;
    let before = stored.filter(|own| own.stage() == stage).ok_or(BackupError::Abandoned)?;
    // One read has both, so it shows the truth even if a failover has lost the lock.
    let current = Window::<F>::read(store).await?.filter(|own| own.frontier.stage() == stage);
    let Window { mut frontier, mut parts } = current.ok_or(BackupError::Abandoned)?;
    if frontier != before {
        return Ok(Window { frontier, parts });
    }
    let mut has_changed = false;
    for slot in 0..SLOTS {
        let finished = match parts.iter().position(|part| part.standing().slot == slot) {
            Some(place) if parts[place].standing().state != PartState::Finished => continue,
            place => place.map(|place| parts.swap_remove(place)),
        };
        finished.iter().for_each(|part| frontier.retire(part));
        let next = cut(&mut frontier, slot);
        if finished.is_some() || next.is_some() {
            let value = next.as_ref().map(encode);
            transaction.write_covered(slot_key::<F::Part>(slot), value).await?;
            parts.extend(next);
            has_changed = true;
        }
    }
    if has_changed || frontier != before {
        transaction.write_covered(F::RECORD.key(), Some(encode(&frontier))).await?;
        transaction.commit().await?;
    }
    Ok(Window { frontier, parts })
}

impl<F: Frontier> Window<F> {
    /// `None` without a stage.
    pub(crate) async fn read(store: &Store) -> Result<Option<Self>> {
        let span = Span { start: F::RECORD.key(), ..F::Part::RECORD.span(&[]) };
        let rows = store.node().transactions().scan(span, ScanOptions::default()).await?;
        let found = rows.split_first().filter(|(first, _)| first.key == F::RECORD.key());
        let Some((first, parts)) = found else { return Ok(None) };
        let parts = parts.iter().map(decode).collect::<Result<_>>()?;
        Ok(Some(Self { frontier: decode(first)?, parts }))
    }

    pub(crate) fn tally(&self) -> Tally {
        let (mut done, mut workers) = (self.frontier.done(), Vec::new());
        for part in &self.parts {
            let (kept, standing) = (part.kept(), part.standing());
            done.add(Amount { bytes: standing.bytes_read.max(kept.bytes), ..kept });
            if let PartState::Claimed { by, .. } = standing.state {
                workers.push(by.node);
            }
        }
        workers.sort();
        workers.dedup();
        Tally { done, workers, is_complete: self.frontier.is_at_end() && self.parts.is_empty() }
    }
}

impl Tally {
    /// Empty without a stage.
    pub(crate) async fn read<F: Frontier>(store: &Store) -> Result<Self> {
        Ok(Window::<F>::read(store).await?.map(|window| window.tally()).unwrap_or_default())
    }
}

/// Fails with `Abandoned` if the part is finished or gone, or has had another claim.
fn still_open<P: Part>(known: &P, stored: Option<P>) -> Result<P> {
    let same = stored.filter(|stored| {
        let [then, now] = [known, stored].map(P::standing);
        stored.stage() == known.stage()
            && (now.number, now.attempt) == (then.number, then.attempt)
            && now.state != PartState::Finished
    });
    same.ok_or(BackupError::Abandoned)
}

/// Fails with `Abandoned` unless the transaction's snapshot shows this claim.
pub(crate) async fn confirm<P: Part>(transaction: &mut Transaction, part: &P) -> Result {
    let row = transaction.get(slot_key::<P>(part.standing().slot)).await?;
    still_open(part, row.as_ref().map(decode).transpose()?).map(drop)
}

/// Commits an idempotent change, and returns the new state. Fails with `Abandoned` if the part is
/// finished or gone, or has had another claim.
pub(crate) async fn update<P: Part>(
    store: &Store,
    part: &P,
    attachment: Option<&Attachment>,
    change: &(dyn Fn(&mut P) + Sync),
) -> Result<P> {
    retry_commit!(store, try_update(store, part, attachment, change))
}

async fn try_update<P: Part>(
    store: &Store,
    known: &P,
    attachment: Option<&Attachment>,
    change: &(dyn Fn(&mut P) + Sync),
) -> Result<P> {
    let (mut transaction, key) = (records::begin(store), slot_key::<P>(known.standing().slot));
    let mut part = still_open(known, records::lock(&mut transaction, key.clone()).await?)?;
    change(&mut part);
    transaction.write_covered(key, Some(encode(&part))).await?;
    if let Some(Attachment { key, value }) = attachment {
        transaction.write_covered(key.clone(), Some(value.clone())).await?;
    }
    transaction.commit().await?;
    Ok(part)
}
