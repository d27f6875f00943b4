#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod checks;
mod clients;
mod journal;
mod nemesis;
mod rng;
#[cfg(test)]
mod scenarios;
mod seed;
mod world;

pub use checks::{Checker, Violation};
pub use journal::{Counters, Detail};
pub use seed::{Report, run_seed};
