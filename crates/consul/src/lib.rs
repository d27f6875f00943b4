#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! - Run [`maintain`] on every member, also without this API: any member can become the leader.
//! - Load a [`Prepared`] before the member writes data, and [start](Prepared::start) it afterwards.
//! - Run [`Consul::run`], pass HTTP requests to [`Consul::answer`], and serve each [`DnsPort`].
//! - Under `consul agent`, give a member its [`Links`] and run [`Consul::serve_links`]. Start an
//!   agent [without a member](Prepared::start_without_member). A server without data starts that way
//!   too, runs [`Consul::find_cluster`] instead of [`Consul::run`], and then starts its member.
//! - For Envoy, serve the ports of [`Prepared::open_grpc_ports`] with [`Consul::answer_grpc`].
//! - Call [`Consul::stop`] before the ports close, and stop on SIGTERM.
//!
//! # Design
//!
//! Each layer imports only those below it:
//!
//! ```text
//!   start, duties            the start, and the tasks beside the requests
//!   http, dns, xds, entrance the ways in: for clients, resolvers, Envoy, and other agents
//!   endpoints                one function for each path
//!   exchange, access         a call, its rights and its reply
//!   following, authority     an agent's copies of server data, and the certificates of the mesh
//!   consul, remote           the state that all calls share, and an agent's link to its server
//!   node_health, roll        the health of nodes
//!   messages                 what agents and servers say to each other
//!   settings, links, memory  what the operator has set, and what the agent remembers
//! ```
//!
//! Below this crate, `quorate-consul-agent` keeps a host's services and runs their checks, and
//! `quorate-consul-catalog` defines what the registry holds.
//!
//! An endpoint is a function from a call to a reply (`http/routes.rs` lists all). It never waits for
//! changes: a reply names the part of the registry that it depends on, and `exchange/blocking.rs` calls
//! the endpoint again when that part changes.
//!
//! The cost of a request is bounded before it is paid. `quorate_consul_catalog::limits` bounds what a
//! proposal may write.
//! A read of the registry only collects shared rows, and `quorate_consul_catalog::work` renders long answers on other threads.
//!
//! Answers and error texts are those of Consul, because clients match them.
#![warn(missing_docs)]

mod access;
mod agent_names;
mod authority;
mod cache;
mod configured_entries;
mod consul;
mod declared_http;
mod dns;
mod duties;
mod endpoints;
mod entrance;
mod exchange;
mod following;
#[cfg(test)]
mod fuzz;
mod http;
mod links;
mod local_service;
mod memory;
mod mesh;
mod messages;
mod node_health;
mod remote;
mod roll;
mod settings;
mod shares;
mod start;
mod tallies;
mod whereabouts;
mod xds;

pub use consul::Consul;
pub use dns::DnsPort;
pub use endpoints::agent::monitor::LogMonitor;
pub use entrance::{Admission, Arrivals};
pub use http::Visitor;
pub use links::Links;
pub use memory::{forget_servers, is_client_agent};
pub use node_health::maintain;
pub use quorate_consul_agent::files::StateError;
pub use quorate_consul_catalog::authorship::Authorship;
pub use settings::{
    Addresses, MemberSetup, Network, Ports, Security, Settings, SettingsError, Source,
    tables_of_classes,
};
pub use start::{Host, Prepared, StartError, node_name};
pub use xds::GrpcListener;

/// The version of Consul whose API this crate speaks.
pub const EMULATED_VERSION: &str = "1.22.0";

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
