//! Accepts the connections of one listener, and hands them to the threads.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_net::socket::{Address, Listener, Socket};
use quorate_net::threads::{FILES_PER_THREAD, Spawner};
use quorate_net::url::Url;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::admission::{Count, Handshakes};
use crate::inbound::Inbound;
use crate::outbound::Outbound;
use crate::tunnel::reset_on_close;
use crate::warning::Warning;

/// Connections in both directions together, if the limit of open files allows as many.
const CONNECTIONS_MAX: u64 = 100_000;
/// Inbound handshakes. They also get at most a quarter of the connections.
const HANDSHAKES_MAX: u64 = 4096;
/// Files for the log, the main thread and the queries of the whole proxy.
const RESERVED_FILES: u64 = 32;
/// The pause after a failed `accept`, which would otherwise fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What all ports share.
pub(crate) struct Workers {
    spawner: Spawner,
    /// A connection needs two files. So does a port: its listener, and its query to the agent.
    file_pairs: u32,
    ports: Count,
    pub(crate) connections: Count,
    /// The inbound ones among them.
    pub(crate) inbound: Count,
    handshakes: Handshakes,
    full: Warning,
    failed: Warning,
}

impl Workers {
    /// Takes the limit of open files.
    pub(crate) fn new(spawner: Spawner, files: u64) -> Arc<Self> {
        let reserved = RESERVED_FILES + (spawner.thread_count() * FILES_PER_THREAD) as u64;
        let file_pairs = (files.saturating_sub(reserved) / 2).min(CONNECTIONS_MAX);
        Arc::new(Self {
            spawner,
            file_pairs: file_pairs as u32,
            ports: Count::default(),
            connections: Count::default(),
            inbound: Count::default(),
            handshakes: Handshakes::new((file_pairs / 4).min(HANDSHAKES_MAX) as usize),
            full: Warning::default(),
            failed: Warning::default(),
        })
    }

    fn start(self: &Arc<Self>, socket: Socket, from: Address, route: Route, open: Count) {
        // Stopping short of the system's limit keeps the agent reachable, and so denials effective.
        let limit = self.file_pairs.saturating_sub(self.ports.get());
        let Some(counted) = self.connections.admit(Some(limit)) else {
            self.full.log(format_args!(
                "refused a connection from {from}: {limit} are open; check the limit of open files"
            ));
            return reset_on_close(&socket);
        };
        let inbound = matches!(route, Route::Inbound(_)).then(|| self.inbound.admit(None));
        let (workers, mut task) = (Arc::clone(self), JoinSet::new());
        self.spawner.spawn(&mut task, async move {
            let _counted = (counted, inbound);
            match (workers.adopt(socket), route) {
                (Ok(socket), Route::Inbound(inbound)) => {
                    inbound.serve(socket, &from, &open, &workers.handshakes).await;
                }
                (Ok(socket), Route::Outbound(outbound)) => outbound.serve(socket, &open).await,
                (Err(error), _) => workers.report(&error),
            }
        });
        // A connection outlives its listener.
        task.detach_all();
    }

    fn adopt(&self, socket: Socket) -> io::Result<Socket> {
        socket.send_at_once()?;
        if self.spawner.thread_count() > 0 { socket.move_here() } else { Ok(socket) }
    }

    fn report(&self, error: &io::Error) {
        self.failed.log(format_args!("cannot accept a connection: {error}"));
    }
}

/// Where the connections of a port lead.
#[derive(Clone)]
pub(crate) enum Route {
    Inbound(Arc<Inbound>),
    Outbound(Arc<Outbound>),
}

/// An open listener. Its route can change without a gap.
pub(crate) struct Port {
    route: watch::Sender<Route>,
    task: JoinHandle<()>,
}

impl Port {
    pub(crate) fn open(listener: Listener, route: Route, workers: Arc<Workers>) -> Self {
        let (route, current) = watch::channel(route);
        Self { route, task: tokio::spawn(accept(listener, current, workers).boxed()) }
    }

    pub(crate) fn route(&self) -> Route {
        self.route.borrow().clone()
    }

    /// Open connections keep their route.
    pub(crate) fn redirect(&self, route: Route) {
        self.route.send_replace(route);
    }

    /// Returns once the address is free. Open connections continue.
    pub(crate) async fn close(self) {
        self.task.abort();
        let _cancelled = self.task.await;
    }
}

/// Gives the file of a Unix socket its permissions. By default, only the owner can connect.
pub(crate) fn set_mode(address: &Url, mode: Option<u32>) -> io::Result<()> {
    let Some(path) = address.socket_path() else { return Ok(()) };
    fs::set_permissions(path, Permissions::from_mode(mode.unwrap_or(0o600)))
}

async fn accept(listener: Listener, route: watch::Receiver<Route>, workers: Arc<Workers>) {
    let (_counted, open) = (workers.ports.admit(None), Count::default());
    loop {
        match listener.accept().await {
            Ok((socket, from)) => {
                workers.start(socket, from, route.borrow().clone(), open.clone());
                // Lets the connection start, so that a burst cannot overrun the limit of handshakes.
                tokio::task::yield_now().await;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                workers.report(&error);
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
