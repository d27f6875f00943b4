//! The port of the workloads. Each line is JSON: `[ID, request]`, answered in any order by
//! `[ID, {"Ok": response}]` or `[ID, {"Err": failure}]`.

use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::mpsc::UnboundedReceiver;

/// The variable that gives a node the address of this port.
pub const ADDRESS_VARIABLE: &str = "QUORATE_WORKLOAD_ADDRESS";

/// Work for the node that receives it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Writes a key and its value, without reading.
    Put(String, String),
    /// Runs the steps as one transaction, and commits it. Returns the rows that each step has read.
    Transact(Level, Vec<Step>),
    /// The same, but leaves the transaction open until the connection closes.
    Hold(Level, Vec<Step>),
    /// Splits the range of this key before it.
    Split(String),
    /// Passes this node's leaderships on, so that all nodes lead about as many ranges.
    Spread,
    /// Keeps all keys in these zones.
    Confine(Vec<String>),
    /// Returns the node's [`Figures`].
    Figures,
}

/// An isolation level.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "SQL names them")]
pub enum Level {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// A statement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Step {
    /// Reads a key.
    Get(String),
    /// Reads all keys with this prefix.
    Scan(String),
    /// Counts them. Returns one row, with the count as its value.
    Count(String),
    /// Locks a key, and adds to its number. An absent key has 0.
    Add(String, i64),
    /// Locks a key, and appends a number and a space to its value.
    Append(String, u64),
    /// Deletes all keys with this prefix.
    Delete(String),
    /// Turns the writes so far into intents.
    Flush,
    /// Waits this many milliseconds.
    Sleep(u64),
    /// Writes many rows.
    Load {
        /// Each key is this, and 16 hexadecimal digits.
        prefix: String,
        /// The numbers from which the keys derive.
        rows: std::ops::Range<u64>,
        /// The size of each value.
        value_bytes: usize,
        /// Whether it is a sorted bulk load. Otherwise the keys come in no order.
        is_sorted: bool,
    },
}

/// A key and its value.
pub type Row = (String, String);

/// The result of a request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Response {
    /// It has no other result.
    Done,
    /// For each step, the rows that it has read.
    Rows(Vec<Vec<Row>>),
    /// Answers [`Request::Figures`].
    Figures(Figures),
}

/// What a node has and did.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Figures {
    /// Its replicas, with that of the system range.
    pub replicas: usize,
    /// How many of them know no leader.
    pub leaderless: usize,
    /// The sum of the indexes that they have applied, without the system range.
    pub applied: u64,
    /// The snapshots that it has installed since its start.
    pub snapshots: u64,
}

/// Why a request failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    /// PostgreSQL's code.
    pub sqlstate: String,
    /// The text of the error.
    pub message: String,
}

impl Failure {
    const UNKNOWN: &str = "40003";

    /// A request that may or may not take effect.
    pub fn unknown(cause: impl std::fmt::Display) -> Self {
        Self { sqlstate: Self::UNKNOWN.to_owned(), message: cause.to_string() }
    }

    /// Whether the request may have taken effect.
    pub fn is_unknown(&self) -> bool {
        self.sqlstate == Self::UNKNOWN
    }
}

/// Writes messages until either side closes, with one system call for all that wait.
pub async fn write_lines(mut socket: OwnedWriteHalf, mut queue: UnboundedReceiver<impl Serialize>) {
    let (mut messages, mut bytes) = (Vec::new(), Vec::new());
    while queue.recv_many(&mut messages, usize::MAX).await > 0 {
        bytes.clear();
        for message in messages.drain(..) {
            serde_json::to_writer(&mut bytes, &message).expect("messages are JSON");
            bytes.push(b'\n');
        }
        if socket.write_all(&bytes).await.is_err() {
            return;
        }
    }
}
