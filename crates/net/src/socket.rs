//! Listeners and connections over TCP or Unix sockets, with socket options that tokio does not
//! offer.

mod connection;
mod guests;
pub mod owner;
mod supplied;
mod unix;

use std::fmt::{self, Display, Formatter};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd as _, AsRawFd};
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::net::{TcpListener, TcpSocket};

pub use connection::Socket;
pub use guests::{Gate, Guests};
use supplied::Backlog;
pub use supplied::{Connector, Hosts, Inlet, PlainSocket};
use unix::UnixPort;

use crate::url::Url;

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 1024;

/// Accepts connections at one URL.
#[derive(Debug)]
pub struct Listener(Port, Option<Guests>);

#[derive(Debug)]
enum Port {
    Tcp(TcpListener),
    Unix(UnixPort),
    Supplied(Arc<Backlog>),
}

/// Where a listener or its client is, for logs. Clients of a Unix socket have no address of their
/// own, so theirs is the path of the socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Tcp(SocketAddr),
    Unix(Arc<Path>),
}

impl Display for Address {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

impl Listener {
    /// Listens at a URL. As in Go, `0.0.0.0` and `::` both mean all IPv4 and IPv6 addresses. The
    /// file of a Unix socket is only accessible to its owner, replaces one that a killed process
    /// left behind, and is removed with the listener.
    ///
    /// # Errors
    /// The address is in use or not local, or the file cannot be created.
    pub async fn bind(url: &Url) -> io::Result<Self> {
        if let Some(path) = url.socket_path() {
            return Ok(Self(Port::Unix(UnixPort::bind(path).await?), None));
        }
        let address = url.bind_address().ok_or(io::ErrorKind::AddrNotAvailable)?;
        Ok(Self(Port::Tcp(listen(address)?), None))
    }

    /// Shares a port for peers with another protocol.
    #[must_use]
    pub fn with_guests(self, guests: Guests) -> Self {
        Self(self.0, Some(guests))
    }

    pub(crate) fn guests(&self) -> Option<Guests> {
        self.1.clone()
    }

    /// Returns another listener on the same socket, for the current runtime. It works also if the
    /// runtime of this one has ended. The socket closes with its last listener.
    ///
    /// # Errors
    /// Most likely the process has no file descriptors left.
    pub fn try_clone(&self) -> io::Result<Self> {
        let port = match &self.0 {
            Port::Tcp(listener) => {
                Port::Tcp(TcpListener::from_std(listener.as_fd().try_clone_to_owned()?.into())?)
            }
            Port::Unix(port) => Port::Unix(port.try_clone()?),
            Port::Supplied(backlog) => Port::Supplied(Arc::clone(backlog)),
        };
        Ok(Self(port, self.guests()))
    }

    /// The address, with the port that the system chose if the URL had port 0.
    ///
    /// # Errors
    /// The system refuses.
    pub fn address(&self) -> io::Result<Address> {
        match &self.0 {
            Port::Tcp(listener) => listener.local_addr().map(Address::Tcp),
            Port::Unix(port) => Ok(port.address()),
            Port::Supplied(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Accepts a connection. Cancel safe.
    ///
    /// # Errors
    /// Most likely the process has no file descriptors left.
    pub async fn accept(&self) -> io::Result<(Socket, Address)> {
        std::future::poll_fn(|context| self.poll_accept(context)).await
    }

    /// As [`Listener::accept`].
    pub fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<(Socket, Address)>> {
        Poll::Ready(match &self.0 {
            Port::Tcp(listener) => ready!(listener.poll_accept(context))
                .map(|(stream, remote)| (Socket::from(stream), Address::Tcp(remote))),
            Port::Unix(port) => {
                ready!(port.poll_accept(context)).map(|stream| (stream.into(), port.address()))
            }
            Port::Supplied(backlog) => Ok(ready!(backlog.poll_accept(context))),
        })
    }
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self(Port::Tcp(listener), None)
    }
}

fn listen((ip, port): (IpAddr, u16)) -> io::Result<TcpListener> {
    if !ip.is_unspecified() {
        return listen_at((ip, port).into());
    }
    match listen_at((Ipv6Addr::UNSPECIFIED, port).into()) {
        // The system has no IPv6.
        Err(error) if is_unsupported(&error) => listen_at((Ipv4Addr::UNSPECIFIED, port).into()),
        listener => listener,
    }
}

fn listen_at(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv6() { TcpSocket::new_v6() } else { TcpSocket::new_v4() }?;
    socket.set_reuseaddr(true)?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        set(&socket, libc::IPPROTO_IPV6, libc::IPV6_V6ONLY, 0)?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL))
}

fn set(
    socket: &impl AsRawFd,
    level: libc::c_int,
    option: libc::c_int,
    value: libc::c_uint,
) -> io::Result<()> {
    let size = libc::socklen_t::try_from(size_of_val(&value)).map_err(io::Error::other)?;
    // SAFETY: the descriptor is open as long as `socket` lives, and the system reads `size` bytes
    // of `value`, which has as many.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const value).cast(), size)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use testkit_core::PATIENCE;
    use tokio::net::TcpStream;

    use super::*;

    /// Only wildcard addresses had the full backlog; others had tokio's 128.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn hundreds_of_connections_can_wait() {
        let system_max = std::fs::read_to_string("/proc/sys/net/core/somaxconn").expect("Linux");
        let count = system_max.trim().parse::<usize>().expect("a number").min(200);
        let listener = listen((Ipv4Addr::LOCALHOST.into(), 0)).expect("a free port");
        let address = listener.local_addr().expect("bound");
        for _ in 0..count {
            std::net::TcpStream::connect_timeout(&address, PATIENCE).expect("it is queued");
        }
    }

    #[tokio::test]
    async fn both_wildcards_accept_ipv4_and_ipv6() {
        for wildcard in [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()] {
            let listener = listen((wildcard, 0)).expect("a free port");
            let port = listener.local_addr().expect("bound").port();
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.expect("IPv4");
            if std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
                TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.expect("IPv6");
            }
        }
    }
}
