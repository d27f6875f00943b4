//! Sends the messages between nodes as unary calls. Each call has a task of its own, so a proxy
//! that delays one call, perhaps for ever, delays no other. Calls to one peer start in order
//! (`outgoing.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::transport::{Inbox, Transport};
use quorate_raft::{Envelope, Message, NodeId};
use tonic::Request;
use tonic::transport::{Endpoint, Uri};

use super::RaftNodeLimits;
use super::calls::IncomingCalls;
use super::convert::{
    ArgumentError, Asked, UnsupportedError, append_reply_from_wire, append_request_to_wire,
    vote_reply_from_wire, vote_request_to_wire,
};
use super::outgoing::OutgoingCalls;
use super::watched_channel::WatchedChannel;
use crate::proto::raft_node_client::RaftNodeClient;

/// Sends a node's requests as calls, and its answers as the replies of waiting calls. Delivers the
/// answers of peers to the inbox.
pub struct RaftNodeTransport {
    limits: RaftNodeLimits,
    calls: Arc<IncomingCalls>,
    peers: BTreeMap<NodeId, Peer>,
    inbox: Arc<dyn Inbox>,
    runtime: tokio::runtime::Handle,
}

struct Peer {
    client: RaftNodeClient<WatchedChannel>,
    calls: OutgoingCalls,
}

impl RaftNodeTransport {
    /// Connects to each peer at the first call. Calls fail until the peer is there. Must be called
    /// within a tokio runtime, which runs all calls.
    pub fn new(
        limits: RaftNodeLimits,
        peers: BTreeMap<NodeId, Uri>,
        inbox: Arc<dyn Inbox>,
    ) -> Self {
        let connect = |(id, address)| {
            let channel = Endpoint::from(address)
                .connect_timeout(Duration::from_millis(limits.connect_timeout_ms))
                .tcp_nodelay(true)
                .connect_lazy();
            let client = RaftNodeClient::new(WatchedChannel(channel))
                .max_decoding_message_size(limits.message_bytes_max)
                .max_encoding_message_size(limits.message_bytes_max);
            (id, Peer { client, calls: OutgoingCalls::new(limits.outgoing_calls_max) })
        };
        let peers = peers.into_iter().map(connect).collect();
        let calls = Arc::new(IncomingCalls::new(limits.incoming_calls_max));
        Self { limits, calls, peers, inbox, runtime: tokio::runtime::Handle::current() }
    }

    pub(super) fn limits(&self) -> &RaftNodeLimits {
        &self.limits
    }

    /// The calls that wait for this node's answers.
    pub(super) fn incoming(&self) -> &IncomingCalls {
        &self.calls
    }

    pub(super) fn is_peer(&self, id: NodeId) -> bool {
        self.peers.contains_key(&id)
    }

    fn dispatch(&self, envelope: Envelope) -> Result<(), UnsupportedError> {
        let Envelope { from, to, term, .. } = envelope;
        match envelope.message {
            Message::VoteRequest { last, .. } => {
                let args = vote_request_to_wire((from, to), term, last)?;
                self.call(to, args, move |mut client, request| async move {
                    let reply = client.request_vote(request).await?.into_inner();
                    Ok(vote_reply_from_wire((to, from), reply)?)
                });
            }
            Message::AppendRequest { sequence, previous, entries, commit } => {
                let last = entries.last().map_or(previous.index, |entry| entry.id.index);
                let asked = Asked { sequence, previous, last };
                let args = append_request_to_wire((from, to), term, previous, &entries, commit)?;
                self.call(to, args, move |mut client, request| async move {
                    let reply = client.append_entries(request).await?.into_inner();
                    Ok(append_reply_from_wire((to, from), asked, reply)?)
                });
            }
            Message::VoteResponse { .. } | Message::AppendResponse { .. } => {
                // On the runtime's thread. If another thread completed the calls, the later one could
                // end first: its answer may be there before it begins to wait.
                let calls = Arc::clone(&self.calls);
                self.runtime.spawn(async move { calls.complete(envelope) });
            }
            // The core sends no other messages with a plain configuration.
            other => {
                tracing::error!(message = ?other, "the RaftNode API does not support this message");
            }
        }
        Ok(())
    }

    /// Makes a call, and delivers its answer to the inbox. A failed call is a lost message, which
    /// the core repeats.
    fn call<A, F>(
        &self,
        to: NodeId,
        args: A,
        call: impl FnOnce(RaftNodeClient<WatchedChannel>, Request<A>) -> F + Send + 'static,
    ) where
        A: Send + 'static,
        F: Future<Output = Result<Envelope, CallError>> + Send + 'static,
    {
        let Some(peer) = self.peers.get(&to) else { return };
        let inbox = Arc::clone(&self.inbox);
        let client = peer.client.clone();
        peer.calls.start(&self.runtime, move |not_yet_taken| {
            let mut request = Request::new(args);
            request.extensions_mut().insert(not_yet_taken);
            let answer = call(client, request);
            async move {
                match answer.await {
                    Ok(answer) => inbox.deliver(answer),
                    Err(error) => tracing::debug!(%error, %to, "call to peer failed"),
                }
            }
        });
    }
}

impl Transport for RaftNodeTransport {
    fn send(&self, messages: Vec<Envelope>) {
        for message in messages {
            let to = message.to;
            if let Err(error) = self.dispatch(message) {
                tracing::error!(%error, %to, "the RaftNode API does not support this message");
            }
        }
    }
}

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error(transparent)]
    Failed(#[from] tonic::Status),
    #[error("invalid reply: {0}")]
    Reply(#[from] ArgumentError),
}

#[cfg(test)]
mod tests;
