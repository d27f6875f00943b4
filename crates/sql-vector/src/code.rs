//! The short form of a vector that an index stores, and what a search can tell from it.
//!
//! A code gives a *floor*: a number that the distance to a query is very unlikely to be below. Codes are a
//! stored format. A vector must always get the same bytes, or its entry could not be found and removed.

use crate::signs::{self, SignQuery};
use crate::{Metric, grid};

/// Floors are lower by this fraction, which covers the rounding in them and in exact distances.
pub(crate) const ROUNDING: f64 = 2e-5;

/// Appends the code of a vector with finite components.
pub fn encode(metric: Metric, vector: &[f32], out: &mut Vec<u8>) {
    match metric {
        Metric::Euclidean | Metric::NegativeInnerProduct | Metric::Cosine => {
            signs::encode(vector, out);
        }
        Metric::Taxicab => grid::encode(vector, out),
        Metric::Hamming => signs::put_signs(vector, out),
    }
}

/// One query, prepared for many codes.
pub struct Estimator(Query);

enum Query {
    Signs(SignQuery),
    Grid(Vec<f32>),
    Bits(Vec<u8>),
}

impl Estimator {
    /// The margin counts standard deviations of an estimate. With 2, about 2% of the floors are too high.
    /// The floors of [`Metric::Taxicab`] and [`Metric::Hamming`] never are.
    pub fn new(metric: Metric, query: &[f32], margin: f64) -> Self {
        Self(match metric {
            Metric::Euclidean | Metric::NegativeInnerProduct | Metric::Cosine => {
                Query::Signs(SignQuery::new(metric, query, margin))
            }
            Metric::Taxicab => Query::Grid(query.to_vec()),
            Metric::Hamming => {
                let mut bits = Vec::new();
                signs::put_signs(query, &mut bits);
                Query::Bits(bits)
            }
        })
    }

    /// NaN if the distance is NaN. Minus infinity if the code tells nothing, as for other dimensions.
    pub fn floor(&self, code: &[u8]) -> f64 {
        let floor = match &self.0 {
            Query::Signs(query) => query.floor(code),
            Query::Grid(query) => grid::floor(query, code),
            Query::Bits(query) => (query.len() == code.len()).then(|| differing_bits(query, code)),
        };
        floor.unwrap_or(f64::NEG_INFINITY)
    }
}

fn differing_bits(left: &[u8], right: &[u8]) -> f64 {
    let ((left_words, left_rest), (right_words, right_rest)) =
        (left.as_chunks(), right.as_chunks());
    let words = left_words.iter().zip(right_words);
    let words = words.map(|(left, right)| u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right));
    let rest = left_rest.iter().zip(right_rest).map(|(left, right)| u64::from(left ^ right));
    words.chain(rest).map(u64::count_ones).sum::<u32>().into()
}

pub(crate) fn put_floats<const N: usize>(floats: [f32; N], out: &mut Vec<u8>) {
    out.extend(floats.into_iter().flat_map(f32::to_le_bytes));
}

/// The floats at the start of a code, and its other bytes.
pub(crate) fn take_floats<const N: usize>(code: &[u8]) -> Option<([f32; N], &[u8])> {
    let (floats, rest) = code.split_at_checked(N * size_of::<f32>())?;
    let (floats, _) = floats.as_chunks();
    Some((std::array::from_fn(|place| f32::from_le_bytes(floats[place])), rest))
}
