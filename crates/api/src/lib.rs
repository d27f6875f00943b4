#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

pub mod etcd;
pub mod gateway;
pub mod http;
#[cfg(test)]
mod methods;
mod off_thread;
#[doc(hidden)]
pub mod proto;
pub mod traces;

#[doc(inline)]
pub use quorate_store_service::{lease, machine};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
