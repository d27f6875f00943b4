//! Reads that may examine much more than they return: read-only transactions, ranges that sort by
//! values, and the weighing of a transaction before it is proposed. Their steps with the store and
//! with the history alternate. Each step is short, except the one that reads the values of a
//! response.
//!
//! ```text
//!   begin_long_read -> step (store), step ... -> read (history) -> step ... -> into_response
//! ```

mod transaction;
mod walk;
mod weighing;

use std::sync::Arc;

use self::transaction::Transaction;
use self::weighing::Weighing;
use crate::error::KvError;
use crate::history::{History, HistoryError};
use crate::kv::{Kv, Reads};
use crate::request::{RangeRequest, TxnRequest};
use crate::response::TxnResponse;

/// What a [`LongRead`] does. Cheap to clone.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum LongRequest {
    /// Reads a range. The response is that of a transaction with this range alone.
    Range(Arc<RangeRequest>),
    /// As `Range`, but ends at the limit, as [`Kv::begin_range_uncounted`] does.
    UncountedRange(Arc<RangeRequest>),
    /// Runs a [read-only](TxnRequest::is_read_only) transaction.
    Transaction(Arc<TxnRequest>),
    /// Checks that a transaction that writes would read at most 200,000 keys, and this many bytes of
    /// keys and values. Every member applies it in one step. Both branches count. The response is
    /// empty.
    Weigh(Arc<TxnRequest>, usize),
}

/// A read in progress. It sees the state at which it began, and pins the records that it needs.
#[derive(Debug)]
pub struct LongRead(Kind);

#[derive(Debug)]
enum Kind {
    Transaction(Transaction),
    Weighing(Weighing),
}

/// What a read needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Store,
    History,
    Nothing,
}

impl Kv {
    /// Begins a read.
    ///
    /// # Panics
    /// If a transaction that must be read-only is not.
    pub fn begin_long_read(&mut self, request: &LongRequest) -> LongRead {
        self.reads().begin_long_read(request)
    }
}

impl Reads<'_> {
    /// As [`Kv::begin_long_read`], also for its panics.
    pub fn begin_long_read(self, request: &LongRequest) -> LongRead {
        LongRead(match request {
            LongRequest::Range(range) => {
                let cursor = self.begin_range(range);
                Kind::Transaction(Transaction::of_range(self.0, cursor))
            }
            LongRequest::UncountedRange(range) => {
                let cursor = self.begin_range_uncounted(range);
                Kind::Transaction(Transaction::of_range(self.0, cursor))
            }
            LongRequest::Transaction(txn) => Kind::Transaction(Transaction::begin(self.0, txn)),
            LongRequest::Weigh(txn, bytes_max) => {
                Kind::Weighing(Weighing::begin(self.0, txn, *bytes_max))
            }
        })
    }
}

impl LongRead {
    fn next(&self) -> Next {
        match &self.0 {
            Kind::Transaction(transaction) => transaction.next(),
            Kind::Weighing(weighing) => weighing.next(),
        }
    }

    /// Whether [`read`](Self::read) is next, which may wait for the disk.
    pub fn needs_history(&self) -> bool {
        self.next() == Next::History
    }

    /// Whether the read has finished.
    pub fn is_done(&self) -> bool {
        self.next() == Next::Nothing
    }

    /// Visits up to `keys_max` keys of the store in which the read began. Does nothing while the
    /// read needs the history.
    pub fn step(&mut self, kv: &Kv, keys_max: usize) {
        let mut left = keys_max;
        while left > 0 && self.next() == Next::Store {
            match &mut self.0 {
                Kind::Transaction(transaction) => transaction.step(kv, &mut left),
                Kind::Weighing(weighing) => weighing.step(kv, &mut left),
            }
            left = left.saturating_sub(1);
        }
    }

    /// Runs the next step that needs the history, if there is one.
    ///
    /// # Errors
    /// A record could not be read; the member must stop.
    pub fn read(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        if !self.needs_history() {
            return Ok(());
        }
        match &mut self.0 {
            Kind::Transaction(transaction) => transaction.read(history),
            Kind::Weighing(weighing) => weighing.read(history),
        }
    }

    /// Returns the result.
    ///
    /// # Errors
    /// As [`Kv::read_transaction`] or [`Kv::range`]; `ReturnsTooMuch`, `SortsTooMuch`; for a
    /// weighing only `ReadsTooMuch`.
    ///
    /// # Panics
    /// If the read has not finished.
    pub fn into_response(self) -> Result<TxnResponse, KvError> {
        assert!(self.is_done(), "a read is used once it is done");
        match self.0 {
            Kind::Transaction(transaction) => transaction.into_response(),
            Kind::Weighing(weighing) => weighing.verdict().map(|()| TxnResponse::default()),
        }
    }
}
