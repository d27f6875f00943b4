//! Accounts for the memory that operators hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use quorate_sql_schema::Row;
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use crate::Host;

/// The pool is charged in these steps, rounded down, so a small statement never touches it.
const STEP_BYTES: usize = 8 << 10;
/// An operator with less than this gains nothing by spilling for the pool's sake.
const SPILL_BYTES_MIN: usize = 64 << 10;

/// The memory for the rows of all statements on a node. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryPool {
    bytes_max: usize,
    used: Arc<AtomicUsize>,
}

impl MemoryPool {
    /// A pool of this many bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, used: Arc::default() }
    }

    /// The bytes that statements hold now.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }
}

/// One operator's share of the pool. Dropping it returns the share.
#[derive(Default)]
pub(crate) struct Reservation {
    bytes: usize,
    charged: usize,
    pool: Option<MemoryPool>,
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Fails with 53200 if the pool is full.
    pub(crate) fn grow(&mut self, bytes: usize, host: &dyn Host) -> Result<()> {
        self.bytes += bytes;
        let due = self.bytes.saturating_sub(self.charged) / STEP_BYTES * STEP_BYTES;
        if due == 0 {
            return Ok(());
        }
        let MemoryPool { bytes_max, used } =
            &*self.pool.get_or_insert_with(|| host.memory().clone());
        let charge = |used: usize| used.checked_add(due).filter(|total| total <= bytes_max);
        used.fetch_update(Relaxed, Relaxed, charge).map_err(|_| {
            SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory")
                .with_detail(format!("The statements of this node share {bytes_max} bytes."))
        })?;
        self.charged += due;
        Ok(())
    }

    /// Records that something has changed its size. The pool keeps the highest charge.
    pub(crate) fn resize(&mut self, before: usize, after: usize, host: &dyn Host) -> Result<()> {
        self.bytes = self.bytes.saturating_sub(before);
        self.grow(after, host)
    }

    /// The second half of the pool is kept for what cannot spill.
    pub(crate) fn should_spill(&self, host: &dyn Host) -> bool {
        let is_tight = |pool: &MemoryPool| pool.used() > pool.bytes_max / 2;
        self.bytes > host.work_mem() || self.bytes > SPILL_BYTES_MIN && is_tight(host.memory())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(pool) = &self.pool {
            pool.used.fetch_sub(self.charged, Relaxed);
        }
    }
}

/// The memory of a row, with its place in a list that has grown by doubling.
pub(crate) fn row_size(row: &[Value]) -> usize {
    2 * size_of::<Row>() + row.iter().map(Value::memory_size).sum::<usize>()
}
