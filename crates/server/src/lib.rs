#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! This crate contains the command line, and starts a member from its flags, data directory and
//! ports. The threads of a member and its connections to peers are in `quorate-node`, the APIs for
//! clients in `quorate-api`.
//!
//! ```text
//!   cli ----> member ----> quorate-api ----> quorate-node ----> the other members
//!    |          |
//!    |          +--> config
//!    +-----> dev, client, raft_node ----> quorate-raft-node
//! ```
//!
//! - [`cli`] parses a command and returns an exit status.
//! - [`config`] checks the flags of a member, and [`member`] runs it.
//! - `dev` runs a local cluster for development, and `raft_node` a node of the RaftNode API.
//! - `doctor` finds what is wrong with a cluster.
//! - [`client`] sends requests to a cluster, for commands such as `quorate put`.
//!
//! # Caveats
//!
//! - Until authentication is enabled, every client that can reach a port, with a valid certificate
//!   if one is required, has full access.
//! - A member that lost its data has no vote until it has caught up, and all other voters have
//!   answered the leader.

pub mod api;
mod child_process;
pub mod cli;
pub mod client;
pub mod config;
mod dev;
mod doctor;
mod logging;
pub mod member;
mod raft_node;

/// The commit that this program was built from, or "unknown".
const COMMIT: &str = env!("QUORATE_COMMIT");

pub use quorate_api::{lease, machine};
pub use quorate_node::{identity, runtime, tls, transport};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
