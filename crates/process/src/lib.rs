#![doc = include_str!("../README.md")]

pub mod allocator;
pub mod browser;
pub mod directories;
pub mod doctor;
pub mod duration;
pub mod go_flags;
pub mod http_client;
pub mod keep_alive;
pub mod limits;
pub mod metrics;
pub mod notify;
pub mod printable;
pub mod signals;
pub mod units;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
