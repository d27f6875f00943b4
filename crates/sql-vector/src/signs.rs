//! Codes with one bit for each dimension, for the metrics that follow from lengths and an angle.
//!
//! The method is that of RaBitQ (Gao and Long, SIGMOD 2024), without its centroids, so it needs no training.
//! Let x and q be the [rotated directions](crate::rotation) of a stored vector and of a query, with d
//! components. A code keeps the signs of x:
//!
//! ```text
//! the vector's norm (f32)   scale = 1 / Σ |x_i| (f32)   a bit for each x_i > 0, the lowest first
//! ```
//!
//! Then `scale · Σ sign(x_i) q_i` estimates the cosine c of their angle, without bias. Its error is nearly
//! normal, with the variance `(1 - c²) (d · scale² - 1) / (d - 1)`. For 384 dimensions and c = 0.5, the
//! standard deviation is 0.033. The error shrinks with the angle, which helps if all vectors point one way.
//!
//! A search must not miss a near vector. So it takes the greatest cosine whose estimate could have come out
//! this low, within a *margin* of so many standard deviations.

use std::ops::RangeInclusive;

use crate::code::{ROUNDING, put_floats, take_floats};
use crate::rotation::rotated_direction;
use crate::{Metric, norm};

/// The greatest sum in a table, with room for the rounding of its eight terms.
const TABLE_SUM_MAX: f32 = 32_000.0;
/// Outside this span, the single precision of exact distances overflows or loses its digits.
const NORMS: RangeInclusive<f64> = 1e-15..=1e18;

pub(crate) fn encode(vector: &[f32], out: &mut Vec<u8>) {
    let norm = norm(vector);
    let direction = rotated_direction(vector, norm);
    let absolute_sum: f32 = direction.iter().map(|component| component.abs()).sum();
    put_floats([norm as f32, if norm > 0.0 { 1.0 / absolute_sum } else { 0.0 }], out);
    put_signs(&direction, out);
}

pub(crate) fn put_signs(components: &[f32], out: &mut Vec<u8>) {
    let add = |byte: u8, component: &f32| byte << 1 | u8::from(*component > 0.0);
    out.extend(components.chunks(8).map(|eight| eight.iter().rfold(0, add)));
}

pub(crate) struct SignQuery {
    metric: Metric,
    norm: f64,
    /// For each byte of a code and each of its values: `Σ sign(x_i) q_i` over its eight bits. A look-up
    /// is more precise than counting bits against a rounded query, and needs no special instruction.
    tables: Vec<[i16; 256]>,
    /// The value of 1 in a table.
    unit: f64,
    dimensions: f64,
    /// `margin² / (d - 1)`
    spread_factor: f64,
}

impl SignQuery {
    pub(crate) fn new(metric: Metric, query: &[f32], margin: f64) -> Self {
        let norm = norm(query);
        let direction = rotated_direction(query, norm);
        let (groups, _) = direction.as_chunks::<8>();
        let sums = groups.iter().map(|group| group.iter().map(|component| component.abs()).sum());
        let unit = sums.fold(f32::MIN_POSITIVE, f32::max) / TABLE_SUM_MAX;
        let in_units = |component: f32| (component / unit).round() as i16;
        let dimensions = direction.len() as f64;
        Self {
            metric,
            norm,
            tables: groups.iter().map(|group| signed_sums(group.map(in_units))).collect(),
            unit: unit.into(),
            dimensions,
            spread_factor: margin * margin / (dimensions - 1.0),
        }
    }

    /// `None` if the code has another size, or if a norm is so extreme that the exact distance may be far off.
    pub(crate) fn floor(&self, code: &[u8]) -> Option<f64> {
        let ([norm, scale], signs) = take_floats(code)?;
        let (norm, cosine) = (f64::from(norm), self.greatest_cosine(signs, scale.into())?);
        if [norm, self.norm].iter().any(|own| *own != 0.0 && !NORMS.contains(own)) {
            return None;
        }
        let product = norm * self.norm;
        let floor = match self.metric {
            Metric::Cosine if product == 0.0 => return Some(f64::NAN),
            Metric::Cosine => (1.0 - cosine - ROUNDING).max(0.0),
            Metric::NegativeInnerProduct => -product * (cosine + ROUNDING),
            _ => {
                let squares = (norm * norm + self.norm * self.norm) * (1.0 - ROUNDING);
                (squares - 2.0 * product * cosine).max(0.0).sqrt()
            }
        };
        floor.is_finite().then_some(floor)
    }

    fn greatest_cosine(&self, signs: &[u8], scale: f64) -> Option<f64> {
        if signs.len() != self.tables.len() {
            return None;
        }
        let mut sum = 0;
        for (tables, bytes) in self.tables.as_chunks::<8>().0.iter().zip(signs.as_chunks::<8>().0) {
            for (table, byte) in tables.iter().zip(bytes) {
                sum += i32::from(table[usize::from(*byte)]);
            }
        }
        let estimate = (f64::from(sum) * self.unit * scale).clamp(-1.0, 1.0);
        // Solve `(c - estimate)² = spread · (1 - c²)` for the greater c.
        let spread = self.spread_factor * (self.dimensions * scale * scale - 1.0).max(0.0);
        let root = (spread * (1.0 + spread - estimate * estimate)).sqrt();
        Some((estimate + root) / (1.0 + spread))
    }
}

/// For each byte, the sum of the terms whose bits are set, minus the other terms.
fn signed_sums(terms: [i16; 8]) -> [i16; 256] {
    let mut sums = [-terms.iter().sum::<i16>(); 256];
    for (bit, term) in terms.into_iter().enumerate() {
        let (without, with) = sums.split_at_mut(1 << bit);
        with.iter_mut().zip(without).for_each(|(with, without)| *with = *without + term + term);
    }
    sums
}
