#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

mod proto;
pub mod runtime;
pub mod transport;

pub use quorate_net::identity;

/// The metrics of a member's threads, under etcd's names.
pub mod metrics {
    pub use quorate_raft_runtime::RuntimeMetrics;
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
