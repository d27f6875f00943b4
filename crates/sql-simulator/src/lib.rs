#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod audit;
mod client;
mod depot;
mod league;
mod ledger;
mod library;
mod mirror;
#[cfg(test)]
mod scenarios;
mod seed;
mod services;
mod shop;
mod witness;

pub use seed::run_seed;
pub use services::Services;
