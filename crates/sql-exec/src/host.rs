//! What an execution borrows from its session.

use std::time::Duration;

use quorate_sql_functions::{FunctionContext, SessionFunction};
use quorate_sql_resources::{Reservation, Share};
use quorate_sql_schema::{Pending, Row, Storage, VirtualScan};
use quorate_sql_types::{Oid, Value};

use crate::SequenceValues;

/// The surroundings of one call to an [`Execution`](crate::Execution).
pub struct Context<'a> {
    /// The data, as the execution's statement sees it.
    pub storage: &'a mut dyn Storage,
    /// Everything else.
    pub host: &'a mut dyn Host,
}

/// The session and its node.
pub trait Host: FunctionContext + Send {
    /// The rows of a built-in table.
    fn virtual_rows<'a>(
        &'a mut self,
        scan: VirtualScan<'a>,
        storage: &'a mut dyn Storage,
    ) -> Pending<'a, Vec<Row>>;

    /// Runs a function that asks the cluster. No argument is NULL.
    fn session_function<'a>(
        &'a mut self,
        function: SessionFunction,
        arguments: &'a [Value],
        storage: &'a mut dyn Storage,
    ) -> Pending<'a, Value>;

    /// Starts `quorate.feed`. Arguments may be NULL, and the last ones missing.
    fn open_feed<'a>(&'a mut self, arguments: &'a [Value]) -> Pending<'a, Box<dyn RowStream>>;

    /// Waits, for `pg_sleep`.
    fn sleep(&mut self, duration: Duration) -> Pending<'_, ()>;

    /// The time since any fixed moment. It never goes back.
    fn clock(&self) -> Duration;

    /// Gives functions and virtual tables the rights of this role, or again those of the session.
    fn act_as(&mut self, role: Option<Oid>);

    /// What `currval` and `lastval` return in this session.
    fn sequences(&mut self) -> &mut SequenceValues;

    /// The bytes that one operator may hold before it spills.
    fn work_mem(&self) -> usize;

    /// The session's part of the node's memory and temporary files.
    fn share(&self) -> &Share;

    /// The bytes that the calling thread has allocated, less the bytes it has freed, if that is known.
    fn thread_bytes(&self) -> isize {
        0
    }

    /// Whether an operator with this memory should move its rows to a file.
    fn should_spill(&self, memory: &Reservation) -> bool {
        memory.bytes() > self.work_mem() || memory.should_shrink(self.share())
    }
}

/// The rows of a feed.
pub trait RowStream: Send + Sync {
    /// Waits for the next record. `None` at the end, and from then on.
    fn next(&mut self) -> Pending<'_, Option<Value>>;

    /// Whether it has no end, stands between two transactions, and has no further row ready.
    fn is_drained(&self) -> bool;
}
