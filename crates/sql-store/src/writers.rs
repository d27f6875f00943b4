//! Lets a transaction that writes without an ID hold back the [bound](crate::transaction_ids).
//!
//! PostgreSQL gives every writer an ID. So a poller can read the highest value of a serial column, draw
//! an ID, and wait until the bound has passed that. All lower values are then final:
//!
//! **A transaction that began to write before an ID was drawn keeps the bound below that ID, until it has
//! ended and the reader's snapshot sees its commit.**
//!
//! An ID would cost each writer a round trip. Instead, it joins its node's present *cohort*, whose
//! *stand-in* is a timestamp that the node knew before. That is below every ID that is drawn later.
//!
//! Each answer about the bound starts a new cohort, with a stand-in of at least the reader's snapshot. So
//! later writers cannot take the bound back, and a steady stream of writers cannot hold it for ever.
//! A node that joins begins at the commit of its join, which follows every snapshot that does not ask it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_range_placement::Timestamp;
use quorate_range_txn::{Epoch, Error};

use crate::sessions::lock;
use crate::store::Shared;
use crate::transaction_ids::timestamp_after_commit;

/// The transactions of one node that began to write in one period. Each holds a reference until it ends.
#[derive(Default)]
pub(crate) struct Cohort {
    pub(crate) epoch: Epoch,
    pub(crate) stand_in: Timestamp,
    /// Every snapshot from this timestamp on sees all its commits. Zero without a commit.
    pub(crate) visible_from: AtomicU64,
}

impl Cohort {
    fn note_commit(&self, at: Timestamp) {
        self.visible_from.fetch_max(at.0, Ordering::Relaxed);
    }
}

/// A transaction's place in a cohort. It must last until the transaction has committed, or never will.
#[derive(Default)]
pub(crate) struct Writer {
    cohort: Option<Arc<Cohort>>,
    /// Set from the start of a commit until its answer.
    may_have_committed: AtomicBool,
}

impl Writer {
    /// Comes before a statement that can write.
    pub(crate) fn enlist(&mut self, shared: &Shared) {
        self.cohort.get_or_insert_with(|| lock(&shared.ids).present_cohort());
    }

    /// For a transaction that has not written yet. Returns whether it was in a cohort.
    pub(crate) fn withdraw(&mut self) -> bool {
        self.cohort.take().is_some()
    }

    pub(crate) fn begin_commit(&self) {
        self.may_have_committed.store(true, Ordering::Relaxed);
    }

    /// Takes the commit's timestamp, unless it has written nothing.
    pub(crate) fn end_commit(&self, outcome: Result<Option<Timestamp>, &Error>) {
        if let (Some(cohort), Ok(Some(at))) = (&self.cohort, outcome) {
            cohort.note_commit(at);
        }
        let is_unknown = matches!(outcome, Err(Error::UnknownOutcome(_)));
        self.may_have_committed.store(is_unknown, Ordering::Relaxed);
    }

    /// Comes once the outcome is final.
    pub(crate) fn finish(&mut self, shared: &Arc<Shared>) {
        if *self.may_have_committed.get_mut()
            && let Some(cohort) = self.cohort.take()
        {
            let own = Arc::clone(shared);
            let note = async move { cohort.note_commit(timestamp_after_commit(&own).await) };
            shared.node.runtime().spawn(Box::pin(note));
        }
    }
}
