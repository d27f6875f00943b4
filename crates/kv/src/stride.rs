//! Decides how many records to read from the history at once where most of them may be dropped
//! again. Their sizes are unknown before, and each may be as large as a request. Neighbours tend to
//! be alike, so the last batch predicts the next.

use crate::kv::EXAMINED_RECORDS_MAX;

/// The size that a batch should not exceed.
const BATCH_BYTES: usize = 1 << 20;

/// The number of records in the next batch. It starts at one, and at most doubles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stride(usize);

impl Stride {
    pub(crate) fn new() -> Stride {
        Stride(1)
    }

    /// From 1 to [`EXAMINED_RECORDS_MAX`].
    pub(crate) fn records(self) -> usize {
        self.0
    }

    /// Adapts to the size of the batch that was just read.
    pub(crate) fn follow(&mut self, batch_bytes: usize) {
        let fitting = self.0 * BATCH_BYTES / batch_bytes.max(1);
        self.0 = fitting.clamp(1, (2 * self.0).min(EXAMINED_RECORDS_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_grow_with_small_records_and_shrink_at_once_with_large_ones() {
        let mut stride = Stride::new();
        let counts = [9, 9, 0, 9, 9, 9, 2 << 20, 2 << 20, 300_000, 300_000, 300_000].map(|bytes| {
            let count = stride.records();
            stride.follow(count * bytes);
            count
        });
        assert_eq!(counts, [1, 2, 4, 8, 16, 16, 16, 1, 1, 2, 3]);
    }
}
