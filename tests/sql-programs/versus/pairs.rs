//! The results of two sides that take turns.

use testkit::statistics::{Interval, geometric_mean};

/// For each side, a result for each pair.
pub(crate) struct Pairs<T>(pub(crate) [Vec<T>; 2]);

impl<T> Pairs<T> {
    /// Calls `block` with the index of a side, in the order AB BA AB, so that a drift cancels out.
    pub(crate) async fn take(count: u32, mut block: impl AsyncFnMut(usize) -> T) -> Self {
        let mut results = [Vec::new(), Vec::new()];
        for side in (0..count as usize).flat_map(|pair| [pair % 2, 1 - pair % 2]) {
            results[side].push(block(side).await);
        }
        Self(results)
    }

    /// The geometric mean of each side.
    pub(crate) fn means(&self, figure: impl Fn(&T) -> f64) -> [f64; 2] {
        self.0.each_ref().map(|side| geometric_mean(&Vec::from_iter(side.iter().map(&figure))).mean)
    }

    /// Both means, for a table.
    pub(crate) fn cell(&self, decimals: usize, figure: impl Fn(&T) -> f64) -> String {
        self.means(figure).map(|mean| format!("{mean:.decimals$}")).join(" / ")
    }

    /// The first side's figure divided by the second's.
    pub(crate) fn ratio(&self, figure: impl Fn(&T) -> f64) -> Interval {
        let pairs = self.0[0].iter().zip(&self.0[1]);
        geometric_mean(&Vec::from_iter(pairs.map(|(first, second)| figure(first) / figure(second))))
    }
}
