//! Calls between members, over TCP connections that stay open. openraft makes one call at a time on each.

use std::error::Error;
use std::io;

use openraft::BasicNode;
use openraft::error::{
    Infallible, InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable,
};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{Id, Raft, Types};

/// Above the largest append: 1,024 entries with 1,024 commands each.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// One system call reads a usual message together with its length.
const READ_BUFFER_BYTES: usize = 64 << 10;
const LENGTH_BYTES: usize = size_of::<u32>();

type Called<T, E = Infallible> = Result<T, RPCError<Id, BasicNode, RaftError<Id, E>>>;

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Id>),
    Snapshot(InstallSnapshotRequest<Types>),
}

/// Carries messages, each behind its length.
struct Connection {
    stream: BufReader<TcpStream>,
    buffer: Vec<u8>,
}

impl Connection {
    fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::with_capacity(READ_BUFFER_BYTES, stream), buffer: Vec::new() })
    }

    async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.buffer.clear();
        self.buffer.extend([0; LENGTH_BYTES]);
        let buffer = std::mem::take(&mut self.buffer);
        self.buffer = postcard::to_extend(message, buffer).map_err(io::Error::other)?;
        let length = u32::try_from(self.buffer.len() - LENGTH_BYTES).map_err(io::Error::other)?;
        self.buffer[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        self.stream.write_all(&self.buffer).await
    }

    async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let length = self.stream.read_u32_le().await? as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(io::Error::other(format!("a message of {length} bytes is too long")));
        }
        self.buffer.resize(length, 0);
        self.stream.read_exact(&mut self.buffer).await?;
        postcard::from_bytes(&self.buffer).map_err(io::Error::other)
    }
}

/// Answers the calls of the other members.
pub(crate) async fn serve(listener: TcpListener, raft: Raft) {
    loop {
        match listener.accept().await {
            // An error closes the connection, and the caller opens another.
            Ok((stream, _)) => drop(tokio::spawn(answer_calls(stream, raft.clone()))),
            Err(error) => return eprintln!("cannot accept connections: {error}"),
        }
    }
}

async fn answer_calls(stream: TcpStream, raft: Raft) -> io::Result<()> {
    let mut connection = Connection::new(stream)?;
    loop {
        match connection.receive().await? {
            Request::Append(call) => connection.send(&raft.append_entries(call).await).await?,
            Request::Vote(call) => connection.send(&raft.vote(call).await).await?,
            Request::Snapshot(call) => connection.send(&raft.install_snapshot(call).await).await?,
        }
    }
}

pub(crate) struct Network;

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, id: Id, node: &BasicNode) -> Peer {
        Peer { id, address: node.addr.clone(), idle: None }
    }
}

pub(crate) struct Peer {
    id: Id,
    address: String,
    /// A call takes the connection out. If openraft cancels the call, the connection closes, and a
    /// late answer cannot reach the next call.
    idle: Option<Connection>,
}

impl Peer {
    async fn call<T, E>(&mut self, request: Request) -> Called<T, E>
    where
        T: DeserializeOwned,
        E: Error,
        RaftError<Id, E>: DeserializeOwned,
    {
        let mut connection = match self.idle.take() {
            Some(connection) => connection,
            None => TcpStream::connect(&self.address)
                .await
                .and_then(Connection::new)
                .map_err(|error| Unreachable::new(&error))?,
        };
        connection.send(&request).await.map_err(|error| NetworkError::new(&error))?;
        let answer: Result<T, RaftError<Id, E>> =
            connection.receive().await.map_err(|error| NetworkError::new(&error))?;
        self.idle = Some(connection);
        answer.map_err(|error| RemoteError::new(self.id, error).into())
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Called<AppendEntriesResponse<Id>> {
        self.call(Request::Append(request)).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Id>,
        _option: RPCOption,
    ) -> Called<VoteResponse<Id>> {
        self.call(Request::Vote(request)).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _option: RPCOption,
    ) -> Called<InstallSnapshotResponse<Id>, InstallSnapshotError> {
        self.call(Request::Snapshot(request)).await
    }
}
