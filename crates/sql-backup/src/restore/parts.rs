//! The stages and parts of a restore. Each backup of the chain is a stage, and each file a part.

use std::collections::VecDeque;

use quorate_range_placement::{NodeNumber, Timestamp};
use quorate_range_txn::Transaction;
use serde::{Deserialize, Serialize};

use super::load::{Pace, Portion};
use crate::error::Result;
use crate::format::{Manifest, Name};
use crate::parts::{self, Amount, PartState, SLOTS, Standing};
use crate::records::Record;
use crate::repository::{DataFiles, NamedFile, Repository, Wanted};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadStage {
    pub(super) run: Timestamp,
    pub(super) backup: Name,
    /// Later versions are left out. At most the backup's position.
    pub(super) until: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadFrontier {
    pub(super) stage: LoadStage,
    /// So many of the stage's needed files have become parts.
    pub(super) parts: u32,
    is_at_end: bool,
    /// Of the parts that have left their slots, also in earlier stages.
    done: Amount,
    /// The highest number in their row IDs.
    pub(super) row_number: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LoadPart {
    pub(super) stage: LoadStage,
    standing: Standing,
    pub(super) portion: Portion,
    pub(super) pace: Pace,
    /// The highest number in its row IDs, once it is loaded.
    pub(super) row_number: u64,
}

/// The needed files of a backup, each with what it takes to load it by itself.
pub(super) struct Portions<'a> {
    files: DataFiles<'a>,
    is_full: bool,
    /// It was read ahead.
    next: Option<NamedFile>,
}

/// The portions that the next refill may cut. A refill reads no file, because it holds a lock.
pub(super) struct Upcoming<'a> {
    /// `None` at the end.
    rest: Option<Portions<'a>>,
    /// The portions before the queue.
    passed: u32,
    /// At most one for each slot.
    queue: VecDeque<Portion>,
    pace: Pace,
}

impl LoadStage {
    pub(super) fn new(run: Timestamp, backup: Name, at: Timestamp) -> Self {
        Self { run, backup, until: at.min(backup.at) }
    }

    /// Whether this stage leaves the right rows after any share of the other one. It does if it
    /// writes at least the same keys.
    pub(super) fn covers(self, other: Self) -> bool {
        (self.run, self.backup) == (other.run, other.backup) && self.until >= other.until
    }
}

/// Removes the parts of any other stage, which deposes their workers.
pub(super) async fn set_stage(transaction: &mut Transaction, stage: Option<LoadStage>) -> Result {
    let next = |present: Option<&LoadFrontier>| {
        let (done, row_number) = present.map(|it| (it.done, it.row_number)).unwrap_or_default();
        stage.map(|stage| LoadFrontier { stage, parts: 0, is_at_end: false, done, row_number })
    };
    parts::set_stage(transaction, next).await
}

impl<'a> Portions<'a> {
    pub(super) fn new(from: &'a Repository, manifest: &'a Manifest, wanted: Wanted<'a>) -> Self {
        let is_full = manifest.after.is_none();
        Self { files: from.data_files(manifest, wanted), is_full, next: None }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Portion>> {
        if self.next.is_none() {
            self.next = self.files.next().await?;
        }
        let Some(file) = self.next.take() else { return Ok(None) };
        if self.is_full {
            return Ok(Some(Portion::Rows(file)));
        }
        self.next = self.files.next().await?;
        let last_storage = file.file.storages.end();
        let next = self.next.clone().filter(|next| next.file.storages.start() == last_storage);
        Ok(Some(Portion::Changes { file, next }))
    }
}

impl<'a> Upcoming<'a> {
    pub(super) fn new(portions: Portions<'a>, pace: Pace) -> Self {
        Self { rest: Some(portions), passed: 0, queue: VecDeque::new(), pace }
    }

    /// Passes the portions that are parts already, and fills the queue.
    pub(super) async fn advance_to(&mut self, parts: u32) -> Result {
        loop {
            while self.passed < parts && self.queue.pop_front().is_some() {
                self.passed += 1;
            }
            let has_room = self.queue.len() < usize::from(SLOTS);
            let Some(rest) = self.rest.as_mut().filter(|_| has_room) else { return Ok(()) };
            match rest.next().await? {
                Some(portion) => self.queue.push_back(portion),
                None => self.rest = None,
            }
        }
    }

    pub(super) fn cut(&self, frontier: &mut LoadFrontier, slot: u8) -> Option<LoadPart> {
        let place = frontier.parts.checked_sub(self.passed)? as usize;
        frontier.is_at_end |= self.rest.is_none() && place + 1 >= self.queue.len();
        let portion = self.queue.get(place)?.clone();
        frontier.parts += 1;
        let (number, state) = (frontier.parts, PartState::Free);
        let standing = Standing { slot, number, attempt: 0, state, bytes_read: 0 };
        Some(LoadPart { stage: frontier.stage, standing, portion, pace: self.pace, row_number: 0 })
    }
}

impl parts::Frontier for LoadFrontier {
    type Part = LoadPart;
    const RECORD: Record = Record::LoadFrontier;

    fn stage(&self) -> LoadStage {
        self.stage
    }

    fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    fn done(&self) -> Amount {
        self.done
    }

    fn retire(&mut self, part: &LoadPart) {
        self.done.add(parts::Part::kept(part));
        self.row_number = self.row_number.max(part.row_number);
    }
}

impl parts::Part for LoadPart {
    type Stage = LoadStage;
    const RECORD: Record = Record::LoadPart;

    fn stage(&self) -> LoadStage {
        self.stage
    }

    fn standing(&self) -> Standing {
        self.standing
    }

    fn set_standing(&mut self, standing: Standing) {
        self.standing = standing;
    }

    /// The ranges of its rows arise only while it loads.
    fn holders(&self) -> &[NodeNumber] {
        &[]
    }

    fn kept(&self) -> Amount {
        match self.standing.state {
            PartState::Finished => Amount { files: 1, bytes: self.portion.bytes() },
            PartState::Free | PartState::Claimed { .. } => Amount::default(),
        }
    }
}
