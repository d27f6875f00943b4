#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod address;
mod agent;
mod backup;
mod error;
mod format;
mod increment;
mod inspect;
mod job;
mod ledger;
mod listing;
mod restore;
mod retention;
#[cfg(test)]
mod samples;
mod schedule;
mod target;
mod words;
mod writer;

pub use agent::Agent;
pub use error::BackupError;
pub use inspect::{Depth, Loss};
pub use schedule::Health;
pub use target::{Target, parse_location};
pub use words::{size, time};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
