//! Where the blocks of the engine are in its file. `engine::pages` describes the stripes.

/// Bytes of a block, which is a page of the engine.
pub(crate) const BLOCK_BYTES: usize = 4096;

/// Blocks of a stripe, including the sums.
pub(crate) const STRIPE_BLOCKS: u64 = 1024;

/// Blocks of a stripe for the engine.
pub(crate) const STRIPE_DATA_BLOCKS: u64 = STRIPE_BLOCKS - 1;

/// The offset in the file of a block of the engine.
pub(crate) fn place(block: u64) -> u64 {
    (block + block / STRIPE_DATA_BLOCKS + 1) * BLOCK_BYTES as u64
}
