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
//! Each layer imports only those below it:
//!
//! ```text
//!   start, http, dns         the ways in
//!   endpoints                one function for each path
//!   exchange, access         a call, its rights and its reply
//!   consul                   the state that all calls share
//!   agent, node_health       the tasks that keep the catalog current
//!   acl, settings, registrations, probes, definitions, limits, store, formats, work, refusal
//! ```
//!
//! An endpoint is a function from a call to a reply (`http/routes.rs` lists all). It never waits for
//! changes: a reply names the part of the registry that it depends on, and `exchange/blocking.rs` calls
//! the endpoint again when that part changes.
//!
//! The cost of a request is bounded before it is paid. `limits.rs` bounds what a proposal may write.
//! The apply thread only collects shared rows, and `work.rs` renders long answers on other threads.
//!
//! Answers and error texts are those of Consul 1.8.7, because clients match them.

mod access;
mod acl;
mod agent;
mod consul;
mod definitions;
mod dns;
mod endpoints;
mod exchange;
mod formats;
#[cfg(test)]
mod fuzz;
mod http;
mod limits;
mod node_health;
mod probes;
mod refusal;
mod registrations;
mod settings;
mod start;
mod store;
mod work;

pub use agent::StateError;
pub use consul::Consul;
pub use dns::DnsPort;
pub use endpoints::agent::monitor::LogMonitor;
pub use node_health::maintain;
pub use settings::{Addresses, Ports, Settings, SettingsError, Source};
pub use start::{Host, Prepared, StartError};

/// The version of Consul whose API this crate speaks.
pub const EMULATED_VERSION: &str = "1.8.7";

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
