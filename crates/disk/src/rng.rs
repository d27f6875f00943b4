//! Generates the random numbers of the disk in memory, and of the simulators that run on it. A
//! library could change its numbers in a new version, and every seed would then mean another run.

/// `SplitMix64` (Steele, Lea and Flood, 2014). Every seed is equally good.
#[derive(Clone, Debug, Default)]
pub struct Rng {
    state: u64,
}

impl Rng {
    /// Creates a generator. Equal seeds give equal numbers.
    pub fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    /// Returns the next 64 random bits.
    pub fn number(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.number() % bound }
    }

    /// Returns a number from `low` to `high`, both inclusive.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// Returns a number from 1 to `max`. Each order of magnitude is about equally likely. Panics if
    /// `max` is 0.
    pub fn spread(&mut self, max: u64) -> u64 {
        let halvings = self.below(max.ilog2().into());
        1 + self.below(max >> halvings)
    }

    /// Returns a position in a list of `count` elements. Panics if `count` is 0.
    pub fn position(&mut self, count: usize) -> usize {
        assert!(count > 0, "nothing to choose from");
        usize::try_from(self.below(count as u64)).expect("below a usize")
    }

    /// Returns true with a probability of `permille` in a thousand.
    pub fn chance(&mut self, permille: u64) -> bool {
        self.below(1000) < permille
    }

    /// Returns one of the choices. Panics if there are none.
    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.position(choices.len())].clone()
    }

    /// Returns each of the items with a probability of `permille` in a thousand.
    pub fn subset<T: Copy>(&mut self, all: &[T], permille: u64) -> Vec<T> {
        all.iter().copied().filter(|_| self.chance(permille)).collect()
    }

    /// Creates an independent generator, so that draws from one do not shift the other.
    pub fn split(&mut self) -> Self {
        Self::new(self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seeds that are kept as regression tests are worthless once the numbers change.
    #[test]
    fn numbers_are_those_of_the_publication() {
        let mut rng = Rng::new(1_234_567);
        let first: Vec<u64> = (0..3).map(|_| rng.number()).collect();
        assert_eq!(
            first,
            [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423]
        );
    }

    #[test]
    fn bounds_hold() {
        let mut rng = Rng::new(7);
        assert_eq!(rng.below(0), 0);
        assert!((0..1000).all(|_| (3..=5).contains(&rng.between(3, 5))));
        assert!((0..1000).all(|_| !rng.chance(0)));
        assert!((0..1000).all(|_| rng.chance(1000)));
    }
}
