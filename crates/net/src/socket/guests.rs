//! Hands the connections of another protocol from a port for peers to the task that serves them.

use std::fmt::Debug;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::Socket;

/// Decides from where peers may call a port.
pub trait Gate: Debug + Send + Sync {
    /// Reports a refusal itself.
    fn admits(&self, address: IpAddr) -> bool;
}

/// Where the connections of another protocol go. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Guests {
    first_byte: u8,
    connections: mpsc::Sender<std::net::TcpStream>,
    gate: Arc<dyn Gate>,
}

impl Guests {
    /// For connections that begin with this byte, with which neither TLS nor the peer protocol may
    /// begin. A connection is closed if the channel is full. All other connections must pass the gate.
    pub fn new(
        first_byte: u8,
        connections: mpsc::Sender<std::net::TcpStream>,
        gate: Arc<dyn Gate>,
    ) -> Self {
        Self { first_byte, connections, gate }
    }

    /// Waits for the first byte. Returns the socket of a peer that passes the gate.
    pub(crate) async fn divert(&self, socket: Socket) -> io::Result<Option<Socket>> {
        let is_guest = socket.peek().await? == Some(self.first_byte);
        match socket {
            Socket::Tcp(stream) if is_guest => {
                // Leaves this runtime, whose thread must be free for heartbeats.
                let _ = self.connections.try_send(stream.into_std()?);
                Ok(None)
            }
            Socket::Tcp(stream) if !self.gate.admits(stream.peer_addr()?.ip()) => Ok(None),
            socket => Ok(Some(socket)),
        }
    }
}
