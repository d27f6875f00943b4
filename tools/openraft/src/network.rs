//! Calls between members, over TCP connections that stay open. openraft makes one call at a time on each,
//! unless appends are pipelined.

use std::io;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use openraft::BasicNode;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, VoteOf};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::machine::Snapshot;
use crate::{Failure, Id, Raft, Total, Types};

/// Above the largest append: the commands of all clients, many times over.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// One system call reads a usual message together with its length.
const READ_BUFFER_BYTES: usize = 64 << 10;
const LENGTH_BYTES: usize = size_of::<u32>();

type Called<T> = Result<T, RPCError<Types>>;

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    /// Only appends follow on this connection, without a wait for their answers.
    Pipeline,
    Vote(VoteRequest<Types>),
    Snapshot {
        vote: VoteOf<Types>,
        meta: SnapshotMetaOf<Types>,
        total: Total,
    },
}

/// openraft's error has no encoding. A conflict's hint only shortens the search after an election.
#[derive(Serialize, Deserialize)]
enum Refusal {
    Conflict(LogIdOf<Types>),
    HigherVote(VoteOf<Types>),
}

type Answer = Result<Option<LogIdOf<Types>>, Refusal>;

fn to_answer(result: AppendResult<Types>) -> Answer {
    result.map_err(|error| match error {
        AppendError::Conflict { log_id, .. } => Refusal::Conflict(log_id),
        AppendError::HigherVote(vote) => Refusal::HigherVote(vote),
    })
}

fn from_answer(answer: Answer) -> AppendResult<Types> {
    answer.map_err(|refusal| match refusal {
        Refusal::Conflict(log_id) => AppendError::Conflict { log_id, hint: None },
        Refusal::HigherVote(vote) => AppendError::HigherVote(vote),
    })
}

/// Carries messages, each behind its length.
struct Connection {
    output: Output,
    input: Input,
}

struct Output {
    stream: OwnedWriteHalf,
    buffer: Vec<u8>,
}

struct Input {
    stream: BufReader<OwnedReadHalf>,
    buffer: Vec<u8>,
}

impl Connection {
    fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let (reading, writing) = stream.into_split();
        let reading = BufReader::with_capacity(READ_BUFFER_BYTES, reading);
        Ok(Self {
            output: Output { stream: writing, buffer: Vec::new() },
            input: Input { stream: reading, buffer: Vec::new() },
        })
    }

    async fn open(address: &str) -> Called<Self> {
        let opened = TcpStream::connect(address).await.and_then(Self::new);
        Ok(opened.map_err(|error| Unreachable::new(&error))?)
    }
}

impl Output {
    async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.buffer.clear();
        self.buffer.extend([0; LENGTH_BYTES]);
        let buffer = std::mem::take(&mut self.buffer);
        self.buffer = postcard::to_extend(message, buffer).map_err(io::Error::other)?;
        let length = u32::try_from(self.buffer.len() - LENGTH_BYTES).map_err(io::Error::other)?;
        self.buffer[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        self.stream.write_all(&self.buffer).await
    }
}

impl Input {
    /// All further messages. Any error ends them, and openraft then begins another stream.
    fn into_stream<T: DeserializeOwned + Send + 'static>(self) -> BoxStream<'static, T> {
        stream::unfold(self, async |mut input| Some((input.receive().await.ok()?, input))).boxed()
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

async fn answer_calls(stream: TcpStream, raft: Raft) -> Result<(), Failure> {
    let Connection { mut output, mut input } = Connection::new(stream)?;
    loop {
        match input.receive().await? {
            Request::Append(call) => {
                output.send(&to_answer(raft.append_entries(call).await?)).await?
            }
            Request::Pipeline => {
                let mut results = raft.stream_append(input.into_stream()).boxed();
                while let Some(result) = results.next().await {
                    output.send(&to_answer(result?)).await?;
                }
                return Ok(());
            }
            Request::Vote(call) => output.send(&raft.vote(call).await?).await?,
            Request::Snapshot { vote, meta, total } => {
                let installed =
                    raft.install_full_snapshot(vote, Snapshot { meta, snapshot: total });
                output.send(&installed.await?).await?;
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Network {
    /// openraft's default.
    Sequential,
    Pipelined,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, _: Id, node: &BasicNode) -> Peer {
        Peer { address: node.addr.clone(), network: *self, idle: None }
    }
}

pub(crate) struct Peer {
    address: String,
    network: Network,
    /// A call takes the connection out. If openraft cancels the call, the connection closes, and a
    /// late answer cannot reach the next call.
    idle: Option<Connection>,
}

impl Peer {
    async fn call<T: DeserializeOwned>(&mut self, request: Request) -> Called<T> {
        let mut connection = match self.idle.take() {
            Some(connection) => connection,
            None => Connection::open(&self.address).await?,
        };
        connection.output.send(&request).await.map_err(|error| NetworkError::new(&error))?;
        let answer = connection.input.receive().await.map_err(|error| NetworkError::new(&error))?;
        self.idle = Some(connection);
        Ok(answer)
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Total;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Called<AppendResult<Types>> {
        self.call(Request::Append(request)).await.map(from_answer)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Called<BoxStream<'s, Called<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        if self.network == Network::Sequential {
            return stream_append_sequential(self, requests, option);
        }
        Box::pin(async move {
            let Connection { mut output, input } = Connection::open(&self.address).await?;
            // The set ends the task when openraft drops the answers.
            let mut sending = JoinSet::new();
            sending.spawn(async move {
                output.send(&Request::Pipeline).await?;
                while let Some(request) = requests.next().await {
                    output.send(&request).await?;
                }
                io::Result::Ok(())
            });
            let answers = input.into_stream().map(move |answer| {
                let _kept = &sending;
                Ok(from_answer(answer))
            });
            Ok(answers.boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Called<VoteResponse<Types>> {
        self.call(Request::Vote(request)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        Snapshot { meta, snapshot: total }: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self.call(Request::Snapshot { vote, meta, total }).await?)
    }
}
