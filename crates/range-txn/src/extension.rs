//! What the layer above adds to a node.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_mvcc::{Change, RowRef, Step, TransactionId};
use quorate_range_placement::WriterNumber;
use serde::{Deserialize, Serialize};

use crate::Task;

/// Serves the messages, programs and locks that transactions carry without knowing their content.
pub trait Extension: Send + Sync {
    /// Answers [`Transactions::ask`](crate::Transactions::ask). `None` refuses the message.
    fn answer(self: Arc<Self>, message: Bytes) -> Task<Option<Bytes>>;

    /// Loads a program for one page of a scan. With `None`, the reader gets the rows themselves.
    fn reducer(&self, program: &[u8], effort: Effort) -> Option<Box<dyn Reducer>>;

    /// Runs the program of a [`LoneChange`](crate::LoneChange) on a row's value, with brief effort.
    /// With `None`, the client makes the change itself.
    fn rewrite(&self, _program: &[u8], _value: &[u8]) -> Option<Rewritten> {
        None
    }

    /// If a written value has a placeholder for its [transaction's number](crate::Transaction::request_number),
    /// returns the value with that number. The value must not grow.
    ///
    /// The input of [`rewrite`](Self::rewrite) can still have the placeholder of the previous change, so
    /// a program must not keep that.
    fn fill_in(&self, _key: &[u8], _value: &[u8], _number: WriterNumber) -> Option<Bytes> {
        None
    }

    /// The transactions that an [`ExternalWait`](crate::ExternalWait) waits for on this node.
    fn blockers(&self, lock: &[u8], waiter: TransactionId, edges: Edges) -> Vec<TransactionId>;
}

/// Puts a transaction's number into its writes.
#[derive(Clone)]
pub(crate) struct Numberer {
    pub(crate) extension: Arc<dyn Extension>,
    pub(crate) number: WriterNumber,
}

impl Numberer {
    pub(crate) fn fill_in(&self, key: &[u8], steps: &mut [Step]) {
        for step in steps {
            if let Change::Put(value) = &mut step.change
                && let Some(filled) = self.extension.fill_in(key, value, self.number)
            {
                assert!(filled.len() <= value.len(), "the value still meets all limits");
                *value = filled;
            }
        }
    }
}

/// What a program makes of a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rewritten {
    /// The row fails the program's condition, and stays.
    Unmatched,
    /// The row gets this value.
    Put(Bytes),
    /// The row is removed.
    Delete,
}

/// How long a program may compute for one request. Beyond that, it must give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// A few milliseconds, because other requests wait for the thread.
    Brief,
    /// A fraction of a second, on a thread of its own.
    Long,
}

/// A program that runs on one page of a scan.
pub trait Reducer {
    /// Takes the next row.
    fn add(&mut self, row: RowRef<'_>);

    /// The program's output. With `None`, the reader gets the rows themselves.
    fn finish(self: Box<Self>) -> Option<Bytes>;
}

/// The waits that a search for a cycle follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edges {
    /// Waits that only a commit or a rollback ends.
    Firm,
    /// Also waits behind a request that can give up its place.
    All,
}
