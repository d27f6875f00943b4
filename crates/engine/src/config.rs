//! The sizes of an engine's parts.

/// Settings. The files do not depend on them, so they may change between starts.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Memory for cached blocks of data, indexes and filters.
    pub cache_bytes: usize,
    /// A block ends at this size. A larger value is stored apart from its key.
    pub(crate) block_bytes: usize,
    /// A table ends at this size, before compression.
    pub(crate) table_bytes: u64,
    /// The size of a level, divided by that of the level above.
    pub(crate) level_ratio: u64,
    /// The keys and values that one step of a compaction handles.
    pub(crate) step_bytes: u64,
}

impl Config {
    /// Settings for production. `memory_bytes` bounds the cached data, indexes and filters. The
    /// caller bounds the write buffers, by sealing and flushing them.
    pub fn new(memory_bytes: usize) -> Self {
        Self {
            cache_bytes: memory_bytes,
            block_bytes: 4 << 10,
            table_bytes: 32 << 20,
            level_ratio: 8,
            step_bytes: 2 << 20,
        }
    }

    /// A table below this size joins any merge next to it, to keep files few.
    pub(crate) fn small_table_bytes(&self) -> u64 {
        self.table_bytes / 4
    }

    /// Settings for tests: a few kilobytes fill several tables and levels.
    pub fn tiny() -> Self {
        Self {
            cache_bytes: 32 << 10,
            block_bytes: 128,
            table_bytes: 2 << 10,
            level_ratio: 2,
            step_bytes: 2 << 10,
        }
    }
}
