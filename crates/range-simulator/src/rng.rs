//! The random numbers of a run. A library could change its numbers, and with them every seed.

/// `SplitMix64` (Steele, Lea and Flood, 2014).
pub struct Rng(u64);

impl Rng {
    /// The same seed gives the same numbers.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Any 64 bits.
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A number below the bound, or zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.number() % bound.max(1)
    }

    /// A number from 1 to `max`. Each order of magnitude is about equally likely.
    pub(crate) fn spread(&mut self, max: u64) -> u64 {
        let halvings = self.below(max.ilog2().into());
        1 + self.below(max >> halvings)
    }

    /// True in this many of a thousand calls.
    pub fn chance(&mut self, permille: u64) -> bool {
        self.below(1000) < permille
    }

    /// One of the choices, which must not be empty.
    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    pub(crate) fn subset<T: Copy>(&mut self, all: &[T], permille: u64) -> Vec<T> {
        all.iter().copied().filter(|_| self.chance(permille)).collect()
    }

    /// An independent generator, so that draws from one do not shift the other.
    #[must_use]
    pub fn split(&mut self) -> Self {
        Self(self.number())
    }
}
