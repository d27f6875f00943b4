//! Random numbers from the operating system: for incarnations, boot IDs, seeds and jitter.

use std::hash::{BuildHasher, RandomState};

/// Returns an unpredictable number. The standard library draws the keys of its hasher from the
/// system's generator and uses them once. Hashing nothing with them gives 64 bits.
pub fn random_u64() -> u64 {
    RandomState::new().hash_one(())
}
