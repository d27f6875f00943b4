//! Exact distances.
//!
//! A sum of floats depends on its order, so the compiler may not regroup one. These functions state the
//! groups themselves: [`LANES`] separate sums, which vector instructions of any width compute alike.

use serde::{Deserialize, Serialize};

/// It decides the last bits of each distance, and an index on an expression can store those.
const LANES: usize = 16;

/// A measure of distance. A smaller one is nearer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Metric {
    Euclidean,
    NegativeInnerProduct,
    /// One minus the cosine of the angle. NaN if either vector is zero.
    Cosine,
    /// The sum of the absolute differences.
    Taxicab,
    /// The number of differences between two vectors of zeros and ones.
    Hamming,
}

impl Metric {
    /// Its operator in SQL.
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Euclidean => "<->",
            Self::NegativeInnerProduct => "<#>",
            Self::Cosine => "<=>",
            Self::Taxicab => "<+>",
            Self::Hamming => "<~>",
        }
    }

    /// # Panics
    /// If the vectors differ in length.
    pub fn distance(self, left: &[f32], right: &[f32]) -> f64 {
        match self {
            Self::Euclidean => squared_distance(left, right).sqrt(),
            Self::NegativeInnerProduct => -inner_product(left, right),
            Self::Cosine => {
                let norms = (inner_product(left, left) * inner_product(right, right)).sqrt();
                1.0 - (inner_product(left, right) / norms).clamp(-1.0, 1.0)
            }
            Self::Taxicab | Self::Hamming => sum(left, right, |a, b| (a - b).abs()),
        }
    }
}

/// # Panics
/// If the vectors differ in length.
pub fn inner_product(left: &[f32], right: &[f32]) -> f64 {
    sum(left, right, |a, b| a * b)
}

/// # Panics
/// If the vectors differ in length.
pub fn squared_distance(left: &[f32], right: &[f32]) -> f64 {
    sum(left, right, |a, b| (a - b) * (a - b))
}

/// The Euclidean length. Unlike a distance, it cannot overflow.
pub fn norm(vector: &[f32]) -> f64 {
    let square = |component: &f32| f64::from(*component) * f64::from(*component);
    vector.iter().map(square).sum::<f64>().sqrt()
}

/// Adds a term for each pair of components, in single precision as pgvector does.
pub(crate) fn sum<T: Copy>(left: &[f32], right: &[T], term: impl Fn(f32, T) -> f32) -> f64 {
    assert_eq!(left.len(), right.len(), "the caller has compared the dimensions");
    let (left_blocks, left_rest) = left.as_chunks::<LANES>();
    let (right_blocks, right_rest) = right.as_chunks::<LANES>();
    let mut lanes = [0.0; LANES];
    for (left, right) in left_blocks.iter().zip(right_blocks) {
        for lane in 0..LANES {
            lanes[lane] += term(left[lane], right[lane]);
        }
    }
    let rest = left_rest.iter().zip(right_rest).map(|(left, right)| term(*left, *right));
    rest.fold(total(&lanes), |sum, term| sum + term).into()
}

/// If it were inlined, the compiler would arrange the lanes for this sum instead of for the loop.
#[inline(never)]
fn total(lanes: &[f32; LANES]) -> f32 {
    lanes.iter().fold(0.0, |sum, lane| sum + lane)
}
