//! Counts the keys that exist after a sequence of changes. Sorting a list now and then is several
//! times faster than a tree of random numbers.

use sha2::{Digest, Sha256};

/// Changes that are gathered at least before they are sorted.
const GATHERED_MIN: usize = 1024;
const DELETED: u128 = 1;

#[derive(Default)]
pub(super) struct KeyCount {
    /// Half of a SHA-256 takes less memory than most keys, and is as distinct. Its lowest bit is
    /// replaced by [`DELETED`].
    changes: Vec<u128>,
    counted: usize,
}

impl KeyCount {
    pub(super) fn change(&mut self, key: &[u8], is_deleted: bool) {
        let half = Sha256::digest(key)[..16].try_into().expect("half of the digest");
        self.changes.push((u128::from_le_bytes(half) & !DELETED) | u128::from(is_deleted));
        if self.changes.len() >= GATHERED_MIN + 2 * self.counted {
            self.count();
        }
    }

    pub(super) fn count(&mut self) -> usize {
        // The sort is stable, so the last change of each key stays the last.
        self.changes.sort_by_key(|change| change | DELETED);
        self.changes.dedup_by(|later, kept| {
            let is_same_key = *later | DELETED == *kept | DELETED;
            if is_same_key {
                *kept = *later;
            }
            is_same_key
        });
        self.changes.retain(|change| change & DELETED == 0);
        self.counted = self.changes.len();
        self.counted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_change_of_each_key_counts() {
        let (mut keys, mut model) = (KeyCount::default(), std::collections::BTreeMap::new());
        for number in 0..10_000_u32 {
            let (key, is_deleted) = (number * number % 1009, number.is_multiple_of(3));
            keys.change(&key.to_le_bytes(), is_deleted);
            model.insert(key, is_deleted);
        }
        assert!(keys.changes.len() < 3000);
        assert_eq!(keys.count(), model.values().filter(|is_deleted| !**is_deleted).count());
    }
}
