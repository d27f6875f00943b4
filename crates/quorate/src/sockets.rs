//! The connections of a member that shares its program's port.

use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::{fmt, io};

use quorate_net::socket::{Connector, Inlet, PlainSocket};

use crate::config::address_of;

/// Replaces a member's port and its dialling. Give a clone to [`Config::sockets`](crate::Config::sockets) of
/// one member, and pass that member's incoming connections to [`accept`](Self::accept).
///
/// The member's [TLS](crate::Config::tls) runs within these connections.
#[derive(Clone)]
pub struct Sockets {
    pub(crate) connector: Connector,
    pub(crate) inlet: Inlet,
}

/// A connected `TcpStream` or `UnixStream` of the standard library. For another kind of stream, pass one end
/// of a `UnixStream::pair`, and copy between the other end and your stream. Close it when your stream is dead,
/// because the member cannot tell.
#[derive(Debug)]
pub struct Socket(PlainSocket);

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Self {
        Self(PlainSocket::Tcp(stream))
    }
}

impl From<UnixStream> for Socket {
    fn from(stream: UnixStream) -> Self {
        Self(PlainSocket::Unix(stream))
    }
}

impl Sockets {
    /// `connect` opens a connection to the member with an address, and writes whatever tells the other
    /// program to pass it on.
    ///
    /// Its future runs on a tokio runtime of the member, beside the heartbeats, so **it must not block**. The
    /// member drops it after three seconds, and tries again after any error.
    pub fn new<S: Into<Socket>, F: Future<Output = io::Result<S>> + Send + 'static>(
        connect: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Self {
        let connector: Connector = Arc::new(move |url| {
            let connecting = connect(address_of(url));
            Box::pin(async move { Ok(connecting.await?.into().0) })
        });
        Self { connector, inlet: Inlet::default() }
    }

    /// Gives the member a connection from a peer. Read exactly the bytes that your `connect` has written
    /// first, without a buffer.
    ///
    /// It never blocks. It closes the connection if the member does not run, or has 128 waiting. Without
    /// [TLS](crate::Config::tls) or [consent](crate::Config::insecure), it also closes TCP from beyond loopback.
    pub fn accept(&self, socket: impl Into<Socket>) {
        self.inlet.push(socket.into().0);
    }
}

impl fmt::Debug for Sockets {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Sockets").finish_non_exhaustive()
    }
}
