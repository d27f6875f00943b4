#![doc = include_str!("../README.md")]

pub mod audience;
pub mod description;
pub mod identity;
pub mod interfaces;
pub mod mark;
pub mod metrics;
mod proto;
mod random;
pub mod rate_limit;
mod sealed;
pub mod socket;
pub mod threads;
pub mod tls;
pub mod transport;
pub mod url;

pub use random::random_u64;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
