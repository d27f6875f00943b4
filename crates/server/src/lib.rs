#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! This crate contains the command line.
//!
//! ```text
//!   cli ----> quorate-store-member ----> quorate-api ----> quorate-store-service ----> the other members
//!    |------> dev, doctor ----> quorate-etcd-client
//!    `------> raft_node ----> quorate-raft-node
//! ```
//!
//! - [`cli`] parses a command and returns an exit status.
//! - `quorate-store-member` checks the flags of a member, and runs it.
//! - `dev` runs a local cluster for development, and `raft_node` a node of the RaftNode API.
//! - `doctor` finds what is wrong with a cluster.
//! - `quorate-etcd-client` sends requests to a cluster, for commands such as `quorate put`.
//!
//! # Caveats
//!
//! - Until authentication is enabled, every client that can reach a port, with a valid certificate
//!   if one is required, has full access.
//! - A member that lost its data has no vote until it has caught up, and all other voters have
//!   answered the leader.
#![warn(missing_docs)]

mod child_process;
pub mod cli;
mod dev;
mod doctor;
mod etcd_output;
mod logging;
mod printing;
mod raft_node;

/// The commit that this program was built from, or "unknown".
const COMMIT: &str = env!("QUORATE_COMMIT");

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
