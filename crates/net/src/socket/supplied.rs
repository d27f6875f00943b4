//! Connections that a program makes and accepts itself, so that a member can share its port.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, ready};

use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc;

use super::{Address, Listener, Port, Socket};
use crate::rate_limit::RateLimit;
use crate::url::Url;

/// Connections that wait while the member does not accept. Their callers try again.
const WAITING_MAX: usize = 128;

/// A connection that belongs to no runtime.
#[derive(Debug)]
pub enum PlainSocket {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

/// Opens a connection to a peer. The future runs on a runtime of the member.
pub type Connector = Arc<
    dyn Fn(&Url) -> Pin<Box<dyn Future<Output = io::Result<PlainSocket>> + Send>> + Send + Sync,
>;

impl PlainSocket {
    /// Registers it with the current runtime.
    pub(crate) fn adopt(self) -> io::Result<Socket> {
        let socket = match self {
            Self::Tcp(it) => {
                it.set_nonblocking(true).and_then(|()| TcpStream::from_std(it))?.into()
            }
            Self::Unix(it) => {
                it.set_nonblocking(true).and_then(|()| UnixStream::from_std(it))?.into()
            }
        };
        Socket::send_at_once(&socket)?;
        Ok(socket)
    }

    fn caller(&self) -> io::Result<Address> {
        Ok(match self {
            Self::Tcp(it) => Address::Tcp(it.peer_addr()?),
            Self::Unix(it) => {
                Address::Unix(it.local_addr()?.as_pathname().unwrap_or("".as_ref()).into())
            }
        })
    }
}

/// Where the program puts its member's connections. Like a port, it has at most one listener, and refuses
/// connections without one. Otherwise a stopped member would look like a paused one.
#[derive(Clone, Debug, Default)]
pub struct Inlet(Arc<Mutex<Weak<Backlog>>>);

/// The hosts from which a listener takes TCP connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hosts {
    Loopback,
    All,
}

/// The clones of one listener share it, and only one of them may accept at a time.
#[derive(Debug)]
pub(super) struct Backlog {
    hosts: Hosts,
    sender: mpsc::Sender<(PlainSocket, Address)>,
    receiver: Mutex<mpsc::Receiver<(PlainSocket, Address)>>,
}

impl Inlet {
    /// Closes the connection if no listener takes it.
    pub fn push(&self, socket: PlainSocket) {
        static REFUSALS: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
        let backlog = self.0.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let (Some(backlog), Ok(caller)) = (backlog, socket.caller()) else { return };
        let is_remote = matches!(caller, Address::Tcp(at) if !at.ip().to_canonical().is_loopback());
        if backlog.hosts == Hosts::All || !is_remote {
            let _ = backlog.sender.try_send((socket, caller));
        } else if REFUSALS.report().is_some() {
            tracing::warn!(%caller, "refused a connection from beyond loopback, because TLS is off");
        }
    }

    /// # Errors
    /// It has a listener.
    pub fn listen(&self, hosts: Hosts) -> io::Result<Listener> {
        let mut attached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if attached.strong_count() > 0 {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let backlog = Arc::new(Backlog { hosts, sender, receiver: Mutex::new(receiver) });
        *attached = Arc::downgrade(&backlog);
        Ok(Listener(Port::Supplied(backlog), None))
    }
}

impl Backlog {
    pub(super) fn poll_accept(&self, context: &mut Context<'_>) -> Poll<(Socket, Address)> {
        let mut receiver = self.receiver.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let (socket, caller) = ready!(receiver.poll_recv(context)).expect("it has a sender");
            // A connection may have broken while it waited, which is no failure of the port.
            if let Ok(socket) = socket.adopt() {
                return Poll::Ready((socket, caller));
            }
        }
    }
}
