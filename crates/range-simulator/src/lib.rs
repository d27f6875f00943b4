#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod checks;
mod clients;
mod cluster;
mod journal;
mod nemesis;
mod scale;
#[cfg(test)]
mod scenarios;
mod seed;
mod world;

pub use checks::{Checker, Violation};
pub use cluster::{Cluster, Conditions};
pub use journal::{Counters, Detail};
pub use quorate_disk::Rng;
pub use scale::{Shares, Work, measure_work};
pub use seed::{Report, run_seed};
pub use world::{MS, Micros, Pending};
