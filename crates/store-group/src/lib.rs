#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

pub mod metrics;
mod proto;
pub mod runtime;
pub mod transport;

pub use quorate_net::{description, identity, random_u64, rate_limit, socket, tls, url};
pub use quorate_process::duration;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
