//! The results of two sides that take turns.

use testkit::statistics::{Interval, geometric_mean};

/// For each side, a result for each pair.
pub(crate) struct Pairs<T>(pub(crate) [Vec<T>; 2]);

/// Calls `block` with the index of a side, in the order ABC CBA ABC, so that a drift cancels out.
/// Returns the results of each side.
pub(crate) async fn take_turns<T>(
    sides: usize,
    rounds: u32,
    mut block: impl AsyncFnMut(usize) -> T,
) -> Vec<Vec<T>> {
    let mut results = Vec::from_iter((0..sides).map(|_| Vec::new()));
    let mut order = Vec::from_iter(0..sides);
    for _ in 0..rounds {
        for &side in &order {
            results[side].push(block(side).await);
        }
        order.reverse();
    }
    results
}

impl<T> Pairs<T> {
    pub(crate) async fn take(count: u32, block: impl AsyncFnMut(usize) -> T) -> Self {
        let mut results = take_turns(2, count, block).await;
        Self([results.remove(0), results.remove(0)])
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
