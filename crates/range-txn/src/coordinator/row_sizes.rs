//! The commit of a lock or deletion is a short command, but each replica rewrites the whole row for
//! it. An entry is applied at once, so a transaction on wide rows must put fewer keys into each.

/// The size of the rows that one entry should rewrite.
pub(crate) const REWRITTEN_BYTES: usize = 4 << 20;
/// If wide rows are rare, an entry may exceed that this many times. Otherwise one wide row would slow
/// down the commit of a million narrow ones.
const EXCESS_MAX: usize = 16;

/// Sums up the rows that a transaction has locked, and the pieces that it deletes.
#[derive(Default)]
pub(super) struct RowSizes {
    count: usize,
    pub(super) total_bytes: usize,
    widest_bytes: usize,
}

impl RowSizes {
    pub(super) fn add(&mut self, bytes: usize) {
        self.count += 1;
        self.total_bytes += bytes;
        self.widest_bytes = self.widest_bytes.max(bytes);
    }

    /// How many of the keys one entry may commit. `None` for any number.
    pub(super) fn keys_max(&self) -> Option<usize> {
        (self.total_bytes > REWRITTEN_BYTES).then(|| {
            let row_bytes = self.total_bytes.div_ceil(self.count);
            REWRITTEN_BYTES.div_ceil(row_bytes.max(self.widest_bytes / EXCESS_MAX))
        })
    }
}
