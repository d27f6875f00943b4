#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! - Run [`maintain`] on every member, also without this API: any member can become the leader.
//! - Load a [`Prepared`] before the member writes data, and [start](Prepared::start) it afterwards.
//! - Run [`Consul::run`], pass HTTP requests to [`Consul::answer`], and serve each [`DnsPort`].
//! - Call [`Consul::stop`] before the ports close, and stop on SIGTERM.
//!
//! # Design
//!
//! An endpoint is a function from a call to a reply (`http/routes.rs` lists all). It never waits for
//! changes: a reply names the part of the registry that it depends on, and `http/blocking.rs` calls
//! the endpoint again when that part changes.
//!
//! The cost of a request is bounded before it is paid. `limits.rs` bounds what a proposal may write.
//! The apply thread only collects shared rows, and `work.rs` renders long answers on other threads.
//!
//! Answers and error texts are those of Consul 1.8.7, because clients match them.

mod acl;
mod agent;
mod catalog;
mod cluster;
mod consul;
mod dns;
mod events;
mod formats;
#[cfg(test)]
mod fuzz;
mod http;
mod kv;
mod limits;
mod sessions;
mod settings;
mod txn;
mod work;

pub use agent::{LogMonitor, StateError};
pub use cluster::maintain;
pub use consul::{Consul, Host, Prepared, StartError};
pub use dns::DnsPort;
pub use settings::{Addresses, Ports, Settings, SettingsError, Source};

/// The version of Consul whose API this crate speaks.
pub const EMULATED_VERSION: &str = "1.8.7";

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
