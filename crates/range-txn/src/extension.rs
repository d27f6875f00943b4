//! What the layer above adds to a node.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_mvcc::{Row, TransactionId};
use serde::{Deserialize, Serialize};

use crate::Task;

/// Serves the messages, programs and locks that transactions carry without knowing their content.
pub trait Extension: Send + Sync {
    /// Answers [`Transactions::ask`](crate::Transactions::ask). `None` refuses the message.
    fn answer(self: Arc<Self>, message: Bytes) -> Task<Option<Bytes>>;

    /// Runs a program on one page of a scan. With `None`, the reader gets the rows themselves.
    fn reduce(&self, program: &[u8], rows: &[Row]) -> Option<Bytes>;

    /// The transactions that an [`ExternalWait`](crate::ExternalWait) waits for on this node.
    fn blockers(&self, lock: &[u8], waiter: TransactionId, edges: Edges) -> Vec<TransactionId>;
}

/// The waits that a search for a cycle follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edges {
    /// Waits that only a commit or a rollback ends.
    Firm,
    /// Also waits behind a request that can give up its place.
    All,
}
