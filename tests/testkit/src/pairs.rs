//! The method of all comparisons in the benchmarks.
//!
//! The speed of a machine drifts, so the sides take turns in short blocks, in the order AB BA AB. Each
//! pair of blocks gives one ratio for each figure, and the result is their geometric mean.

use crate::statistics::{Interval, geometric_mean};

/// The indexes of the sides, in the order in which they run in this round.
pub fn order(round: usize, sides: usize) -> impl Iterator<Item = usize> {
    (0..sides).map(move |turn| if round.is_multiple_of(2) { turn } else { sides - 1 - turn })
}

/// For each pair of blocks, the results of both sides.
pub struct Pairs<T>(pub Vec<[T; 2]>);

impl<T> Pairs<T> {
    /// Calls `block` with the index of a side.
    pub async fn take(count: usize, mut block: impl AsyncFnMut(usize) -> T) -> Self {
        let block = async |side| Ok::<T, !>(block(side).await);
        let Ok(pairs) = Self::try_take(count, block).await;
        pairs
    }

    /// Like [`Self::take`], but stops at the first error.
    pub async fn try_take<E>(
        count: usize,
        mut block: impl AsyncFnMut(usize) -> Result<T, E>,
    ) -> Result<Self, E> {
        let mut pairs = Vec::new();
        for round in 0..count {
            pairs.push(take_pair(round, &mut block).await?);
        }
        Ok(Self(pairs))
    }

    /// The geometric mean of each side.
    pub fn means(&self, figure: impl Fn(&T) -> f64) -> [f64; 2] {
        [0, 1].map(|side| {
            geometric_mean(&Vec::from_iter(self.0.iter().map(|pair| figure(&pair[side])))).mean
        })
    }

    /// Both means, for a table.
    pub fn cell(&self, decimals: usize, figure: impl Fn(&T) -> f64) -> String {
        self.means(figure).map(|mean| format!("{mean:.decimals$}")).join(" / ")
    }

    /// The first side's figure divided by the second's.
    pub fn ratio(&self, figure: impl Fn(&T) -> f64) -> Interval {
        let ratios = self.0.iter().map(|[first, second]| figure(first) / figure(second));
        geometric_mean(&Vec::from_iter(ratios))
    }

    /// Exchanges the sides, which inverts the ratios.
    #[must_use]
    pub fn swapped(mut self) -> Self {
        self.0.iter_mut().for_each(|pair| pair.reverse());
        self
    }
}

/// Runs one block on each side, in the order of this round. Returns the results by side.
pub async fn take_pair<T, E>(
    round: usize,
    mut block: impl AsyncFnMut(usize) -> Result<T, E>,
) -> Result<[T; 2], E> {
    let mut results = [None, None];
    for side in order(round, 2) {
        results[side] = Some(block(side).await?);
    }
    Ok(results.map(|result| result.expect("each side has had its turn")))
}

#[tokio::test]
async fn sides_alternate_and_keep_their_results() {
    let mut turns = Vec::new();
    let block = async |side| {
        turns.push(side);
        [6.0, 2.0][side]
    };
    let pairs = Pairs::take(3, block).await;
    assert_eq!(turns, [0, 1, 1, 0, 0, 1]);
    assert_eq!(pairs.cell(0, |figure| *figure), "6 / 2");
    assert!((pairs.ratio(|figure| *figure).mean - 3.0).abs() < 1e-9);
    assert_eq!(Vec::from_iter(order(1, 3)), [2, 1, 0]);
}
