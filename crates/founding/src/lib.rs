#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod elections;
pub mod first_start;
pub mod history;
pub mod mark;
pub mod meeting;
#[cfg(test)]
mod tests;
