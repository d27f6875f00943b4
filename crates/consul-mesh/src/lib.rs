#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! Each [`Entry`] is one document of the registry. The intentions of one destination form one entry,
//! so the routes for single intentions and those for entries share their data. A [`Change`] rewrites
//! one entry. [`Callers`] combines two entries with the default policy, and decides every call.
//! [`Routing`] holds the entries that say where calls go, and compiles a [`chain::Chain`] for each service.

mod callers;
pub mod chain;
mod change;
mod defaults;
mod entry;
mod fields;
pub mod gateways;
pub mod http_mode;
mod import;
pub mod intentions;
pub mod pattern;
pub mod resolver;
pub mod router;
mod routing;
mod salvage;
pub mod splitter;
pub mod stored;

pub use callers::{Action, Callers, Decision, DefaultPolicy};
pub use change::Change;
pub use defaults::{Defaults, ProxyDefaults, ServiceDefaults};
pub use entry::{Entry, Kind};
pub use import::MeshImport;
pub use quorate_consul_catalog::authorship::{GATEWAY_COLLECTION, MESH_COLLECTION as COLLECTION};
pub use quorate_consul_catalog::definitions::protocol::Protocol;
pub use routing::Routing;
pub use salvage::{Salvage, Salvaged};
