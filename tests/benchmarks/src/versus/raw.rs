//! A load generator that writes HTTP/2 frames itself (RFC 9113). etcd's tool needs more processor
//! time for a request than a server does, which hides the server's limit on a small machine.
//!
//! It decodes neither headers nor messages. A unary call has succeeded if its answer has a message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use testkit::cluster::proto::etcdserverpb::{PutRequest, RangeRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::figures::{Figure, Figures};
use super::members::{MEMBERS, Members};
use super::rows::{CLIENTS, CONNECTIONS, KEY_SPACE, READ_PREFIX, VALUE_BYTES};
use crate::content::mixed;
use crate::latency::{Sample, Summary};

/// Timeout for a whole block.
const PATIENCE: Duration = Duration::from_secs(300);
const READ_BYTES: usize = 16 << 10;
/// More than the message of any request here.
const REQUEST_BYTES_MAX: usize = 2 * VALUE_BYTES;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
const INITIAL_WINDOW_BYTES: usize = 65_535;
/// What the server may send on a connection. No block comes near it, so it is granted once.
const RECEIVE_WINDOW_BYTES: u32 = 1 << 30;

// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
// Their flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// In HPACK (RFC 7541): `:method: POST` and `:scheme: http` from the static table, then the four
/// entries that the first request added to the dynamic table.
const LATER_HEADERS: [u8; 6] = [0x83, 0x86, 0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62];
/// A name and a value follow, which the server adds to its table.
const NEW_HEADER: u8 = 0x40;

/// A load that this module generates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Raw {
    Put,
    Get,
    SerializableGet,
}

/// The connections of a load.
pub(super) struct Clients {
    /// The member at the other end of each.
    pub(super) members: Vec<usize>,
    /// Requests under way on each.
    pub(super) in_flight: usize,
}

impl Clients {
    pub(super) fn many() -> Self {
        let members = (0..CONNECTIONS).map(|number| number % MEMBERS).collect();
        Self { members, in_flight: CLIENTS / CONNECTIONS }
    }
}

/// One client's share of the numbers below `requests`.
pub(super) fn numbers(next: Arc<AtomicUsize>, requests: usize) -> impl Iterator<Item = usize> {
    let numbers = std::iter::repeat_with(move || next.fetch_add(1, Ordering::Relaxed));
    numbers.take_while(move |number| *number < requests)
}

/// Waits for the clients of a block.
pub(super) async fn figures(
    clients: JoinSet<Result<Vec<Sample>>>,
    began: Instant,
    requests: usize,
) -> Result<Figures> {
    let ended = timeout(PATIENCE, clients.join_all()).await.context("no answers")?;
    let throughput = requests as f64 / began.elapsed().as_secs_f64();
    let mut samples = Vec::new();
    for of_client in ended {
        samples.extend(of_client?);
    }
    let Summary { count, p50_ms, p99_ms, .. } = Summary::of(&samples, began, Instant::now());
    ensure!(count == requests, "{count} answers to {requests} requests");
    Ok([(Figure::Throughput, throughput), (Figure::P50, p50_ms), (Figure::P99, p99_ms)].into())
}

impl Raw {
    pub(super) async fn run(
        self,
        members: &Members,
        clients: &Clients,
        requests: usize,
    ) -> Result<Figures> {
        let mut sockets = Vec::new();
        for &member in &clients.members {
            sockets.push(TcpStream::connect(members.cluster.client_address(member)).await?);
        }
        let (began, next) = (Instant::now(), Arc::new(AtomicUsize::new(0)));
        let mut connections = JoinSet::new();
        for socket in sockets {
            let numbers = numbers(Arc::clone(&next), requests);
            connections.spawn(Connection::new(self).run(socket, clients.in_flight, numbers));
        }
        figures(connections, began, requests).await
    }

    fn first_headers(self) -> Vec<u8> {
        let path =
            if self == Self::Put { "/etcdserverpb.KV/Put" } else { "/etcdserverpb.KV/Range" };
        let mut block = LATER_HEADERS[..2].to_vec();
        for header in [
            [":path", path],
            [":authority", "localhost"],
            ["content-type", "application/grpc"],
            ["te", "trailers"],
        ] {
            block.push(NEW_HEADER);
            for text in header {
                block.push(text.len() as u8);
                block.extend(text.as_bytes());
            }
        }
        block
    }

    /// The request with this number, after gRPC's prefix: not compressed, and the length.
    fn body(self, number: usize) -> Vec<u8> {
        let message = if self == Self::Put {
            let key = Bytes::copy_from_slice(&(mixed(number as u64) % KEY_SPACE).to_be_bytes());
            let value = Bytes::from_static(&[b'v'; VALUE_BYTES]);
            PutRequest { key, value, ..Default::default() }.encode_to_vec()
        } else {
            let key = format!("{READ_PREFIX}0").into();
            let serializable = self == Self::SerializableGet;
            RangeRequest { key, serializable, ..Default::default() }.encode_to_vec()
        };
        [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
    }
}

struct Call {
    sent: Instant,
    has_message: bool,
}

struct Connection {
    load: Raw,
    output: Vec<u8>,
    /// Bytes of messages that the server will still take.
    window_bytes: usize,
    next_stream: u32,
    calls: BTreeMap<u32, Call>,
    samples: Vec<Sample>,
}

impl Connection {
    fn new(load: Raw) -> Self {
        let mut connection = Self {
            load,
            output: PREFACE.to_vec(),
            window_bytes: INITIAL_WINDOW_BYTES,
            next_stream: 1,
            calls: BTreeMap::new(),
            samples: Vec::new(),
        };
        connection.send(SETTINGS, 0, 0, &[]);
        connection.send(WINDOW_UPDATE, 0, 0, &RECEIVE_WINDOW_BYTES.to_be_bytes());
        connection
    }

    async fn run(
        mut self,
        mut socket: TcpStream,
        in_flight: usize,
        mut numbers: impl Iterator<Item = usize>,
    ) -> Result<Vec<Sample>> {
        socket.set_nodelay(true)?;
        let mut input = BytesMut::new();
        loop {
            while self.calls.len() < in_flight && self.window_bytes >= REQUEST_BYTES_MAX {
                match numbers.next() {
                    Some(number) => self.call(number),
                    None if self.calls.is_empty() => return Ok(self.samples),
                    None => break,
                }
            }
            socket.write_all(&self.output).await?;
            self.output.clear();
            input.reserve(READ_BYTES);
            ensure!(socket.read_buf(&mut input).await? > 0, "the server closed a connection");
            while let Some((mut header, rest)) = input.split_at_checked(FRAME_HEADER_BYTES) {
                let length = header.get_uint(3) as usize;
                let Some(payload) = rest.get(..length) else { break };
                self.receive(header.get_u8(), header.get_u8(), header.get_u32(), payload)?;
                input.advance(FRAME_HEADER_BYTES + length);
            }
        }
    }

    fn call(&mut self, number: usize) {
        let stream = self.next_stream;
        self.next_stream += 2;
        if stream == 1 {
            self.send(HEADERS, END_HEADERS, stream, &self.load.first_headers());
        } else {
            self.send(HEADERS, END_HEADERS, stream, &LATER_HEADERS);
        }
        let body = self.load.body(number);
        self.window_bytes -= body.len();
        self.send(DATA, END_STREAM, stream, &body);
        self.calls.insert(stream, Call { sent: Instant::now(), has_message: false });
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.output.put_uint(payload.len() as u64, 3);
        self.output.extend([kind, flags]);
        self.output.put_u32(stream);
        self.output.extend(payload);
    }

    fn receive(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Result<()> {
        match kind {
            DATA if !payload.is_empty() => {
                self.calls.get_mut(&stream).context("a message for no call")?.has_message = true;
            }
            HEADERS if flags & END_STREAM != 0 => {
                let call = self.calls.remove(&stream).context("an answer to no call")?;
                ensure!(call.has_message, "the server refused a request");
                self.samples.push(Sample { due: call.sent, latency: Some(call.sent.elapsed()) });
            }
            SETTINGS if flags & ACK == 0 => self.send(SETTINGS, ACK, 0, &[]),
            PING if flags & ACK == 0 => self.send(PING, ACK, 0, payload),
            WINDOW_UPDATE if stream == 0 => {
                self.window_bytes += u32::from_be_bytes(payload.try_into()?) as usize;
            }
            RST_STREAM if self.calls.contains_key(&stream) => bail!("the server reset a call"),
            GOAWAY => bail!("the server ends a connection: {}", payload.escape_ascii()),
            _ => {}
        }
        Ok(())
    }
}
