#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

mod calls;
mod convert;
mod machine;
mod node;
mod outgoing;
#[doc(hidden)]
pub mod proto;
mod service;
mod transport;
mod watched_channel;

use std::sync::Arc;

use quorate_raft::NodeId;
use quorate_raft_runtime::Handle;
use tonic::service::Routes;

pub use machine::{MapCommand, MapOutcome, Operation, RaftNodeMachine};
pub use node::{RaftNode, RaftNodeConfig};
pub use transport::RaftNodeTransport;

use crate::proto::raft_node_server::RaftNodeServer;

/// The limits of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftNodeLimits {
    /// Maximum calls to one peer that wait for their turn or an answer; beyond it the oldest is
    /// cancelled. Less than the 100 streams that every HTTP/2 server allows on a connection, so
    /// that no call waits for the answer to another.
    pub outgoing_calls_max: usize,
    /// Maximum calls of one peer, of each kind, that wait for an answer; beyond it the oldest
    /// fails.
    pub incoming_calls_max: usize,
    /// Maximum bytes of a message.
    pub message_bytes_max: usize,
    /// Maximum milliseconds for connecting to a peer.
    pub connect_timeout_ms: u64,
}

impl Default for RaftNodeLimits {
    fn default() -> Self {
        Self {
            outgoing_calls_max: 96,
            incoming_calls_max: 1024,
            message_bytes_max: 64 << 20,
            connect_timeout_ms: 1000,
        }
    }
}

/// The service of node `id`. `transport` must be the one that its member sends with, because it
/// returns the member's answers to the waiting calls.
pub fn routes(
    id: NodeId,
    handle: Handle<RaftNodeMachine>,
    transport: &Arc<RaftNodeTransport>,
) -> Routes {
    let message_bytes_max = transport.limits().message_bytes_max;
    let service = service::RaftNodeService { id, handle, transport: Arc::clone(transport) };
    Routes::new(
        RaftNodeServer::new(service)
            .max_decoding_message_size(message_bytes_max)
            .max_encoding_message_size(message_bytes_max),
    )
}
