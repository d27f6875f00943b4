#![doc = include_str!("../README.md")]

mod commands;
pub mod frame;

pub use commands::{overview, run};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
