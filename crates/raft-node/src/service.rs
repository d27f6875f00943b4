//! The gRPC service of a RaftNode, for clients and peers.

use std::sync::Arc;

use quorate_net::transport::Inbox;
use quorate_raft::{DropReason, ElectionTimeout, Envelope, Message, NodeId};
use quorate_raft_runtime::{Handle, ProposeError, ReadError};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use super::convert::{self, ArgumentError, UnsupportedError};
use super::machine::{MapCommand, MapOutcome, RaftNodeMachine};
use super::transport::RaftNodeTransport;
use crate::proto as wire;
use crate::proto::raft_node_server::RaftNode;

pub(super) struct RaftNodeService {
    pub(super) id: NodeId,
    pub(super) handle: Handle<RaftNodeMachine>,
    pub(super) transport: Arc<RaftNodeTransport>,
}

impl RaftNodeService {
    /// The known leader, or -1.
    fn leader(&self) -> i32 {
        let leader = self.handle.status().role.leader;
        leader.and_then(|leader| i32::try_from(leader.0).ok()).unwrap_or(-1)
    }

    /// Checks that the message is for this node and from a peer.
    fn check_addresses(&self, envelope: &Envelope) -> Result<(), Status> {
        let text = if envelope.to != self.id {
            format!("To is {}, but this is node {}", envelope.to.0, self.id.0)
        } else if !self.transport.is_peer(envelope.from) {
            format!("From is {}, which is no peer of this node", envelope.from.0)
        } else {
            return Ok(());
        };
        Err(Status::invalid_argument(text))
    }

    /// Delivers a peer's request, and waits for the core's answer.
    async fn answer(
        &self,
        request: Envelope,
        answer: oneshot::Receiver<Envelope>,
    ) -> Result<Envelope, Status> {
        self.handle.deliver(request);
        answer.await.map_err(|_| {
            Status::resource_exhausted("too many calls of this peer wait for an answer")
        })
    }
}

impl From<ArgumentError> for Status {
    fn from(error: ArgumentError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

impl From<UnsupportedError> for Status {
    fn from(error: UnsupportedError) -> Self {
        Self::internal(error.to_string())
    }
}

/// WrongNode is only for failures caused by the role of this node.
fn propose_status(error: ProposeError) -> Result<wire::Status, Status> {
    match error {
        ProposeError::Dropped(
            DropReason::NoLeader | DropReason::NotLeader { .. } | DropReason::Transfer,
        )
        | ProposeError::Superseded
        | ProposeError::Unknown => Ok(wire::Status::WrongNode),
        ProposeError::Dropped(DropReason::Overload) => {
            Err(Status::resource_exhausted("too many proposals wait; nothing was done"))
        }
        ProposeError::Dropped(DropReason::Change(_)) => {
            Err(Status::internal("the members of a node cannot be changed"))
        }
        ProposeError::Dropped(DropReason::TooLarge) => {
            Err(Status::invalid_argument("the key is too long; nothing was done"))
        }
        ProposeError::Dropped(DropReason::Stopping) => {
            Err(Status::unavailable("the node is stopping; nothing was done"))
        }
        ProposeError::TimedOut | ProposeError::Stopped => {
            Err(Status::unavailable("whether the operation was done is not known"))
        }
    }
}

#[tonic::async_trait]
impl RaftNode for RaftNodeService {
    async fn propose(
        &self,
        request: Request<wire::ProposeArgs>,
    ) -> Result<Response<wire::ProposeReply>, Status> {
        let args = request.into_inner();
        let command =
            MapCommand { operation: convert::operation(args.op)?, key: args.key, value: args.v };
        let status = match self.handle.propose(command.encode()).await {
            Ok(MapOutcome::Done) => wire::Status::Ok,
            Ok(MapOutcome::KeyNotFound) => wire::Status::KeyNotFound,
            Err(error) => propose_status(error)?,
        };
        let current_leader = self.leader();
        Ok(Response::new(wire::ProposeReply { current_leader, status: status.into() }))
    }

    async fn get_value(
        &self,
        request: Request<wire::GetValueArgs>,
    ) -> Result<Response<wire::GetValueReply>, Status> {
        let key = request.into_inner().key;
        let read = move |machine: &RaftNodeMachine| machine.value(&key);
        let value = self.handle.read_local(read).await.map_err(|error| match error {
            ReadError::Stopped => Status::unavailable("the node is stopping"),
            ReadError::Failed(_) | ReadError::TimedOut => {
                Status::resource_exhausted("too many requests wait")
            }
        })?;
        let status =
            if value.is_some() { wire::Status::KeyFound } else { wire::Status::KeyNotFound };
        let v = value.unwrap_or_default();
        Ok(Response::new(wire::GetValueReply { v, status: status.into() }))
    }

    async fn set_election_timeout(
        &self,
        request: Request<wire::SetElectionTimeoutArgs>,
    ) -> Result<Response<wire::SetElectionTimeoutReply>, Status> {
        let timeout_ms = convert::milliseconds("Timeout", request.get_ref().timeout)?;
        self.handle.set_election_timeout(ElectionTimeout::Exact(timeout_ms)).await;
        Ok(Response::new(wire::SetElectionTimeoutReply {}))
    }

    async fn set_heart_beat_interval(
        &self,
        request: Request<wire::SetHeartBeatIntervalArgs>,
    ) -> Result<Response<wire::SetHeartBeatIntervalReply>, Status> {
        let interval_ms = convert::milliseconds("Interval", request.get_ref().interval)?;
        self.handle.set_heartbeat_interval(interval_ms).await;
        Ok(Response::new(wire::SetHeartBeatIntervalReply {}))
    }

    async fn request_vote(
        &self,
        request: Request<wire::RequestVoteArgs>,
    ) -> Result<Response<wire::RequestVoteReply>, Status> {
        let envelope = convert::vote_request_from_wire(request.into_inner())?;
        self.check_addresses(&envelope)?;
        let answer = self.transport.incoming().vote(envelope.from, envelope.term);
        let answer = self.answer(envelope, answer).await?;
        let granted = matches!(answer.message, Message::VoteResponse { granted: true });
        Ok(Response::new(convert::vote_reply_to_wire(&answer, granted)?))
    }

    async fn append_entries(
        &self,
        request: Request<wire::AppendEntriesArgs>,
    ) -> Result<Response<wire::AppendEntriesReply>, Status> {
        // An invalid request gets no sequence number.
        let mut envelope = convert::append_request_from_wire(request.into_inner(), 0)?;
        self.check_addresses(&envelope)?;
        let (next, answer) = self.transport.incoming().append(envelope.from);
        if let Message::AppendRequest { sequence, .. } = &mut envelope.message {
            *sequence = next;
        }
        let answer = self.answer(envelope, answer).await?;
        let Message::AppendResponse { result, .. } = answer.message else {
            unreachable!("only an AppendEntries has a sequence number");
        };
        Ok(Response::new(convert::append_reply_to_wire(&answer, result)?))
    }

    /// Always succeeds: the proxy in front of the nodes implements this call.
    async fn check_events(
        &self,
        _request: Request<wire::CheckEventsArgs>,
    ) -> Result<Response<wire::CheckEventsReply>, Status> {
        Ok(Response::new(wire::CheckEventsReply { success: true, err_msg: String::new() }))
    }
}
