//! Codes with one byte for each dimension, for the taxicab distance. A rotation would change that distance.
//!
//! Each component is rounded to one of 256 levels between the vector's least and greatest:
//!
//! ```text
//! the least component (f32)   the step (f32)   the error (f32)   the level of each component
//! ```
//!
//! The error is the distance between the vector and its rounded form. By the triangle inequality, a
//! query is at most that much nearer to the vector than to the rounded form. So this floor is certain.

use crate::code::{ROUNDING, put_floats, take_floats};
use crate::distance::sum;

pub(crate) fn encode(vector: &[f32], out: &mut Vec<u8>) {
    // Unlike `f32::min`, this order tells the two zeros apart on every processor.
    let least = vector.iter().copied().min_by(f32::total_cmp).unwrap_or(0.0);
    let greatest = vector.iter().copied().max_by(f32::total_cmp).unwrap_or(0.0);
    let step = ((f64::from(greatest) - f64::from(least)) / f64::from(u8::MAX)) as f32;
    let level = |component: &f32| ((component - least) / step).round() as u8;
    let levels = Vec::from_iter(vector.iter().map(level));
    put_floats([least, step, distance(vector, least, step, &levels) as f32], out);
    out.extend(levels);
}

/// `None` if the code has another size, or if the arithmetic overflows.
pub(crate) fn floor(query: &[f32], code: &[u8]) -> Option<f64> {
    let ([least, step, error], levels) = take_floats(code)?;
    let rounded = (levels.len() == query.len()).then(|| distance(query, least, step, levels))?;
    let floor = rounded * (1.0 - ROUNDING) - f64::from(error) * (1.0 + ROUNDING);
    floor.is_finite().then_some(floor)
}

fn distance(vector: &[f32], least: f32, step: f32, levels: &[u8]) -> f64 {
    sum(vector, levels, |component, level| (component - (least + step * f32::from(level))).abs())
}
