//! The parts of a backup, and the files that they have produced.
//!
//! A file belongs to the backup once its row has committed, which needs the part's current claim.

use quorate_range_placement::{NodeNumber, Span, Timestamp};
use quorate_range_txn::{ScanOptions, Transaction};
use quorate_sql_store::Store;
use serde::{Deserialize, Serialize};

use super::cuts::Cuts;
use super::packer::Place;
use super::run::Stage;
use crate::error::{Result, retry};
use crate::format::{Claim, INDEX_FILES_MAX, Name, PartFile};
use crate::parts::{self, Amount, Attachment, PartState, Standing, Window};
use crate::records::{self, Record, decode, encode};

/// How far a stage has been cut into parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Frontier {
    stage: Stage,
    uncut: Span,
    parts: u32,
    /// Of the parts that have left their slots.
    done: Amount,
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

fn files_prefix(backup: Name) -> Vec<u8> {
    [backup.at.0.to_be_bytes(), backup.chain.0.to_be_bytes()].concat()
}

/// The row that adds a file to a backup.
pub(super) fn file_row(backup: Name, file: &PartFile) -> Attachment {
    let mut suffix = files_prefix(backup);
    suffix.extend([file.part.to_be_bytes(), file.file.number.to_be_bytes()].concat());
    Attachment { key: Record::File.key_with(&suffix), value: encode(file) }
}

/// Removes the parts of any other stage, which deposes their workers.
pub(super) async fn set_stage(transaction: &mut Transaction, stage: Option<Stage>) -> Result {
    let new = |stage| Frontier { stage, uncut: Span::all(), parts: 0, done: Amount::default() };
    parts::set_stage(transaction, |_| stage.map(new)).await
}

impl Frontier {
    pub(super) fn cut(&mut self, slot: u8, cuts: &Cuts) -> Option<Part> {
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

impl Window<Frontier> {
    /// Whether a worker of this cluster can have written files under this claim.
    pub(super) fn has_granted(&self, claim: Claim) -> bool {
        let open = self.parts.iter().find(|part| part.number == claim.part);
        claim.part <= self.frontier.parts && open.is_none_or(|part| claim.attempt <= part.attempt)
    }
}

impl parts::Frontier for Frontier {
    type Part = Part;
    const RECORD: Record = Record::Frontier;

    fn stage(&self) -> Stage {
        self.stage
    }

    fn is_at_end(&self) -> bool {
        self.uncut.is_empty()
    }

    fn done(&self) -> Amount {
        self.done
    }

    fn retire(&mut self, part: &Part) {
        self.done.add(part.written);
    }
}

impl parts::Part for Part {
    type Stage = Stage;
    const RECORD: Record = Record::Part;

    fn stage(&self) -> Stage {
        self.stage
    }

    fn standing(&self) -> Standing {
        let Self { slot, number, attempt, state, bytes_read, .. } = *self;
        Standing { slot, number, attempt, state, bytes_read }
    }

    fn set_standing(&mut self, standing: Standing) {
        Standing {
            slot: self.slot,
            number: self.number,
            attempt: self.attempt,
            state: self.state,
            bytes_read: self.bytes_read,
        } = standing;
    }

    fn holders(&self) -> &[NodeNumber] {
        &self.holders
    }

    fn kept(&self) -> Amount {
        self.written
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
