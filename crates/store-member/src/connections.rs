//! Accepts clients' connections, up to a limit. Every connection uses a file descriptor, and a
//! member without free descriptors can open neither its next log segment nor a connection to a
//! peer.

use std::fmt::Display;
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_api::etcd::CertificateName;
use quorate_api::traces::ServedAt;
use quorate_net::rate_limit::RateLimit;
use quorate_net::socket::{Address, Listener, Socket};
use quorate_net::threads::{FILES_PER_THREAD, Spawner};
use quorate_net::tls::{HANDSHAKE_RECORD, Stream, TlsServer, explain, is_closed};
use quorate_process::limits::raise_file_limit;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep};

use super::authority::AuthorityRepair;
use super::ping_answers::PingAnswer;
use super::pings::{PREFACE, PingPolicy};

/// Seconds of silence before TCP probes a client, as in Go.
const IDLE_PROBE_S: u32 = 15;
/// Open files reserved for the log, peers and the runtime.
const FILES_RESERVED: usize = 160;
/// Clients' connections that are allowed even if the system permits very few open files.
const CLIENT_CONNECTIONS_MIN: usize = 16;
/// The health checks of Consul's API get this part of the other descriptors, up to the maximum.
const CHECK_FILES_DIVISOR: usize = 4;
const CHECK_FILES_MAX: usize = 1024;
/// Accepted connections that may wait to be served.
const ACCEPTED_WAITING_MAX: usize = 16;
/// Pause after a failed accept, which usually means that no descriptor is free.
const ACCEPT_PAUSE_MS: u64 = 100;
const HANDSHAKE_MS_MAX: u64 = 10_000;
/// How long a new connection may take to show its protocol. After that, the limits of HTTP apply.
const SILENCE_MS_MAX: u64 = 30_000;

/// The maximum number of connections on all client ports together.
#[derive(Clone, Debug)]
pub struct ConnectionLimit {
    permits: Arc<Semaphore>,
    connections_max: usize,
}

impl ConnectionLimit {
    /// Raises the limit of open files, and derives the limit of connections from it.
    pub fn of_system() -> Self {
        Self::of_files(raise_file_limit())
    }

    /// Lowers the limit, before the first connection. Returns the descriptors that this leaves for
    /// health checks.
    pub(super) fn set_aside_for_checks(&mut self) -> usize {
        let count = (self.connections_max / CHECK_FILES_DIVISOR).min(CHECK_FILES_MAX);
        self.connections_max -= self.permits.forget_permits(count);
        count
    }

    /// Lowers the limit by the descriptors of this many client threads, before the first connection.
    pub(super) fn set_aside_for_threads(&mut self, count: usize) {
        let spare = self.connections_max.saturating_sub(CLIENT_CONNECTIONS_MIN);
        self.connections_max -= self.permits.forget_permits(spare.min(count * FILES_PER_THREAD));
    }

    /// Lets the links of Consul's agents count as connections.
    pub(super) fn permits(&self) -> Arc<Semaphore> {
        Arc::clone(&self.permits)
    }

    pub(super) fn open(&self) -> usize {
        self.connections_max - self.permits.available_permits()
    }

    fn of_files(files: u64) -> Self {
        let connections_max = usize::try_from(files)
            .unwrap_or(usize::MAX)
            .saturating_sub(FILES_RESERVED)
            .clamp(CLIENT_CONNECTIONS_MIN, Semaphore::MAX_PERMITS);
        Self { permits: Arc::new(Semaphore::new(connections_max)), connections_max }
    }
}

/// What requests know about their connection: the address that the client used, and the name in its
/// certificate.
pub(super) type ConnectionInfo = (ServedAt, CertificateName);

/// A client's connection. It counts towards the limit until it is dropped.
pub struct ClientConnection {
    stream: Stream,
    /// Closes the connection if the client stays silent. `None` once its protocol is known.
    silence: Option<Pin<Box<Sleep>>>,
    /// What has not arrived of the preface of HTTP/2.
    preface: &'static [u8],
    pings: PingPolicy,
    ping_answer: PingAnswer,
    authority: AuthorityRepair,
    /// Empty if the certificate names no user.
    name: CertificateName,
    _permit: OwnedSemaphorePermit,
    /// `None` on a Unix socket.
    pub(super) remote: Option<IpAddr>,
}

/// The minimum interval between a client's pings, in milliseconds; 0 for no limit. Clients that
/// ping more often are disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingIntervals {
    /// On connections without TLS.
    pub plain_min_ms: u64,
    /// On connections with TLS.
    pub tls_min_ms: u64,
}

/// Which connections a port accepts.
pub struct Security {
    /// Accepts connections with TLS.
    pub tls: Option<TlsServer>,
    /// Whether to accept connections without TLS. With both, the first byte of a connection decides.
    pub plain: bool,
    /// Whether verified certificates name users.
    pub names_users: bool,
}

/// Returns the connections that arrive at the listener, until `stop` ends and all accepted ones are
/// returned. Connections beyond the limit are closed at once, so that their clients try another
/// member.
pub fn accept(
    listener: Listener,
    security: Security,
    limit: ConnectionLimit,
    pings: PingIntervals,
    stop: impl Future<Output = ()> + Send + 'static,
) -> mpsc::Receiver<ClientConnection> {
    let (accepted, connections) = mpsc::channel(ACCEPTED_WAITING_MAX);
    let pass_on = move |connection| {
        let accepted = accepted.clone();
        // This fails only while the process stops.
        async move { drop(accepted.send(connection).await) }
    };
    let port = Port::new(security, limit, pings);
    tokio::spawn(async { port.serve(listener, &Spawner::default(), stop, pass_on).await });
    connections
}

/// A connection before its handshake.
struct Arrival {
    socket: Socket,
    remote: Address,
    permit: OwnedSemaphorePermit,
}

/// A port for clients. Every connection is opened in a task of its own, so that a slow TLS
/// handshake delays no other client. Handshakes share the limit of connections: with a lower one, a
/// few silent clients could lock out all others.
pub(super) struct Port {
    security: Security,
    limit: ConnectionLimit,
    pings: PingIntervals,
    rejections: RateLimit,
}

impl Port {
    pub(super) fn new(
        security: Security,
        limit: ConnectionLimit,
        pings: PingIntervals,
    ) -> Arc<Self> {
        Arc::new(Self { security, limit, pings, rejections: RateLimit::default() })
    }

    /// Accepts connections until `stop` ends, and then waits for the open ones. Each has its handshake
    /// and runs `serve` on a thread of the spawner.
    pub(super) async fn serve<Served: Future<Output = ()> + Send>(
        self: Arc<Self>,
        listener: Listener,
        spawner: &Spawner,
        stop: impl Future<Output = ()>,
        serve: impl Fn(ClientConnection) -> Served + Send + Sync + 'static,
    ) {
        let (mut stop, mut connections, serve) = (pin!(stop), JoinSet::new(), Arc::new(serve));
        loop {
            let arrival = tokio::select! {
                biased;
                () = &mut stop => break,
                arrival = self.admit_next(&listener) => arrival,
            };
            // Only here, so that the end of a connection does not wake this thread.
            while connections.try_join_next().is_some() {}
            let (port, serve) = (Arc::clone(&self), Arc::clone(&serve));
            let connection = async move {
                // Boxed, so that an open connection does not keep the memory of its handshake.
                let Some(connection) = Box::pin(port.open(arrival)).await else { return };
                serve(connection).await;
            };
            spawner.spawn(&mut connections, connection);
        }
        drop(listener);
        while connections.join_next().await.is_some() {}
    }

    /// Waits for a connection within the limit, and closes all others.
    async fn admit_next(&self, listener: &Listener) -> Arrival {
        let mut warned = false;
        loop {
            let (socket, remote) = match listener.accept().await {
                Ok(arrived) => arrived,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept client connection");
                    tokio::time::sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
                    continue;
                }
            };
            if let Ok(permit) = self.limit.permits().try_acquire_owned() {
                return Arrival { socket, remote, permit };
            }
            if !std::mem::replace(&mut warned, true) {
                let limit = self.limit.connections_max;
                tracing::warn!(%remote, limit, "rejecting client connections: too many connections");
            }
        }
    }

    async fn open(&self, Arrival { socket, remote, permit }: Arrival) -> Option<ClientConnection> {
        let warn = |error: &io::Error| tracing::warn!(%error, "cannot accept client connection");
        let socket = socket.move_here().inspect_err(warn).ok()?;
        // Without these options, answers are a little late and dead clients are noticed late.
        let _ = socket.send_at_once();
        let _ = socket.probe_when_idle(IDLE_PROBE_S);
        let limit = Duration::from_millis(HANDSHAKE_MS_MAX);
        match tokio::time::timeout(limit, self.secure(socket)).await {
            Ok(Ok(stream)) => {
                let ping_interval_min_ms = match &stream {
                    Stream::Plain(_) => self.pings.plain_min_ms,
                    _ => self.pings.tls_min_ms,
                };
                let name =
                    stream.client_name().filter(|_| self.security.names_users).unwrap_or_default();
                let mut connection = ClientConnection::new(stream, permit, ping_interval_min_ms);
                connection.name = CertificateName(name.into());
                if let Address::Tcp(address) = remote {
                    connection.remote = Some(address.ip());
                }
                return Some(connection);
            }
            Ok(Err(error)) if is_closed(&error) => {
                tracing::debug!(%remote, %error, "client closed a connection during the handshake");
            }
            Ok(Err(error)) => self.reject(&remote, &explain(&error)),
            Err(_elapsed) => self.reject(&remote, &"timed out"),
        }
        None
    }

    async fn secure(&self, socket: Socket) -> io::Result<Stream> {
        let Some(tls) = &self.security.tls else { return Ok(Stream::Plain(socket)) };
        if self.security.plain
            && socket.peek().await?.is_some_and(|first| first != HANDSHAKE_RECORD)
        {
            return Ok(Stream::Plain(socket));
        }
        tls.accept(socket).await
    }

    fn reject(&self, remote: &Address, error: &dyn Display) {
        if let Some(unreported) = self.rejections.report() {
            tracing::warn!(
                %remote,
                error = %format_args!(
                    "TLS handshake failed: {error}; the client must use https, trust the CA of \
                     --cert-file and, if one is required, present a certificate signed by \
                     --trusted-ca-file"
                ),
                unreported,
                "rejected connection on client endpoint"
            );
        }
    }
}

impl ClientConnection {
    fn new(stream: Stream, permit: OwnedSemaphorePermit, ping_interval_min_ms: u64) -> Self {
        let silence = tokio::time::sleep(Duration::from_millis(SILENCE_MS_MAX));
        let pings = PingPolicy::new(ping_interval_min_ms);
        let (name, silence) = (CertificateName("".into()), Some(Box::pin(silence)));
        Self {
            stream,
            silence,
            preface: PREFACE,
            pings,
            ping_answer: PingAnswer::new(),
            authority: AuthorityRepair::default(),
            name,
            _permit: permit,
            remote: None,
        }
    }

    pub(super) fn info(&self) -> ConnectionInfo {
        (ServedAt(self.stream.socket().local_address()), self.name.clone())
    }

    /// Ends the connection of a client that pings too often. Sends the reason if that is possible
    /// at once.
    fn abort(&mut self, context: &mut Context<'_>) -> io::Error {
        if let Some(frame) = self.pings.goaway() {
            let stream = &mut self.stream;
            let _ = self.ping_answer.poll_write(stream, context, &[io::IoSlice::new(&frame)]);
            let _ = Pin::new(stream).poll_flush(context);
        }
        io::Error::from(io::ErrorKind::ConnectionAborted)
    }
}

/// Lets tonic's own server take these connections.
impl tonic::transport::server::Connected for ClientConnection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for ClientConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(context, buffer);
        if read.is_pending() {
            let late =
                this.silence.as_mut().is_some_and(|sleep| sleep.as_mut().poll(context).is_ready());
            return if late { Poll::Ready(Err(io::ErrorKind::TimedOut.into())) } else { read };
        }
        // hyper waits for the rest of a preface without a limit.
        match this.preface.strip_prefix(&buffer.filled()[before..]) {
            Some(rest) if !rest.is_empty() => this.preface = rest,
            _ => this.silence = None,
        }
        this.authority.received(&mut buffer.filled_mut()[before..]);
        if this.pings.received(&buffer.filled()[before..], Instant::now) {
            return Poll::Ready(Err(this.abort(context)));
        }
        read
    }
}

impl AsyncWrite for ClientConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, ping_answer, .. } = &mut *self;
        let written = ping_answer.poll_write(stream, context, slices);
        if let Poll::Ready(Ok(mut left)) = written {
            for slice in slices {
                let count = left.min(slice.len());
                self.pings.sent(&slice[..count]);
                left -= count;
            }
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, ping_answer, .. } = &mut *self;
        ping_answer.poll_flush(stream, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, ping_answer, .. } = &mut *self;
        ready!(ping_answer.poll_send(stream, context, &[]))?;
        Pin::new(stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn part_of_a_preface_does_not_end_the_deadline() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        for rest in [&PREFACE[1..], b"UT"] {
            let (mut client, socket) = tokio::net::UnixStream::pair().unwrap();
            let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
            let mut connection =
                ClientConnection::new(Stream::Plain(Socket::Unix(socket)), permit, 0);
            for (bytes, has_deadline) in [(&b"P"[..], true), (rest, false)] {
                client.write_all(bytes).await.unwrap();
                connection.read_exact(&mut bytes.to_vec()).await.unwrap();
                assert_eq!(connection.silence.is_some(), has_deadline);
            }
        }
    }

    /// There was a maximum of 10,000, which `ulimit -n` could not raise.
    #[test]
    fn only_the_file_limit_limits_connections() {
        let connections_max = |files| ConnectionLimit::of_files(files).connections_max;
        assert_eq!(connections_max(100), CLIENT_CONNECTIONS_MIN);
        assert_eq!(connections_max(1_000_000), 1_000_000 - FILES_RESERVED);
        assert_eq!(connections_max(u64::MAX), Semaphore::MAX_PERMITS);
    }
}
