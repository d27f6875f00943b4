#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod admission;
pub mod elections;
pub mod first_start;
pub mod healing;
pub mod history;
pub mod life;
pub mod mark;
pub mod meeting;
pub mod moves;
pub mod recovery;
#[cfg(test)]
mod tests;
