//! Charges the memory of one holder to its session.

use quorate_sql_types::{Result, Value};

use crate::{Need, Share};

/// A batch of rows ends when it takes this much memory.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// Batches and buffers may reach this size however little memory there is, so that work proceeds.
const BATCH_BYTES_MIN: usize = 32 << 10;
/// A growing holder is charged in these steps, rounded down, so a small statement touches no counter.
const STEP_BYTES: usize = 8 << 10;

/// The memory of one holder, such as a sort, a page or a cursor. Dropping it returns the memory.
#[derive(Default)]
pub struct Reservation {
    bytes: usize,
    charged: usize,
    /// Present from the first charge on.
    share: Option<Share>,
}

impl Reservation {
    /// For a holder that never grows, and of which a session can have many. Each byte counts.
    ///
    /// # Errors
    /// 53200 if the session cannot get that much.
    pub fn exactly(bytes: usize, need: Need, share: &Share) -> Result<Self> {
        if !share.admits(bytes, need) {
            return Err(share.out_of_memory(bytes));
        }
        share.take_memory(bytes);
        Ok(Self { bytes, charged: bytes, share: Some(share.clone()) })
    }

    /// The size of the holder.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds memory that a running statement cannot do without.
    ///
    /// # Errors
    /// 53200 if the session cannot get it.
    #[inline]
    pub fn grow(&mut self, bytes: usize, share: &Share) -> Result<()> {
        self.resize(self.bytes.saturating_add(bytes), share)
    }

    /// Like [`grow`](Self::grow), to a new total, which may be lower.
    #[inline]
    pub fn resize(&mut self, bytes: usize, share: &Share) -> Result<()> {
        if self.try_resize(bytes, Need::Run, share) {
            return Ok(());
        }
        Err(share.out_of_memory(bytes - self.bytes))
    }

    /// Returns false, and changes nothing, if the session cannot get the memory for this need.
    #[inline]
    pub fn try_resize(&mut self, bytes: usize, need: Need, share: &Share) -> bool {
        let due = (bytes / STEP_BYTES * STEP_BYTES).saturating_sub(self.charged);
        let is_granted = due == 0 || share.admits(due, need);
        if is_granted {
            self.record(bytes, share);
        }
        is_granted
    }

    /// Sets the total without a check. That suits memory that an earlier check has covered, where an
    /// error would come too late.
    #[inline]
    pub fn record(&mut self, bytes: usize, share: &Share) {
        self.bytes = bytes;
        let due = bytes / STEP_BYTES * STEP_BYTES;
        if due != self.charged {
            self.charge(due, share);
        }
    }

    fn charge(&mut self, due: usize, share: &Share) {
        let share = self.share.get_or_insert_with(|| share.clone());
        match due.checked_sub(self.charged) {
            Some(more) => share.take_memory(more),
            None => share.give_back_memory(self.charged - due),
        }
        self.charged = due;
    }

    /// Whether a holder that can spill or flush should do so now, for the sake of other sessions.
    #[inline]
    pub fn should_shrink(&self, share: &Share) -> bool {
        self.bytes >= BATCH_BYTES_MIN && !share.admits(BATCH_BYTES_MIN, Need::Speed)
    }

    /// Whether a batch of this size must end.
    #[inline]
    pub fn is_full_batch(&self, share: &Share) -> bool {
        self.bytes >= BATCH_BYTES_MAX || self.should_shrink(share)
    }
}

impl Drop for Reservation {
    #[inline]
    fn drop(&mut self) {
        if let Some(share) = &self.share {
            share.give_back_memory(self.charged);
        }
    }
}

/// The memory of a row, with its place in a list that has grown by doubling.
pub fn row_size(row: &[Value]) -> usize {
    2 * size_of::<Vec<Value>>() + row.iter().map(Value::memory_size).sum::<usize>()
}
