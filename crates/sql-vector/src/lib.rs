#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod code;
mod distance;
mod grid;
pub mod half;
mod rotation;
mod signs;

pub use code::{Estimator, encode};
pub use distance::{Metric, inner_product, norm, squared_distance};
