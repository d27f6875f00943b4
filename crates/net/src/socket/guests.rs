//! Hands the connections of another protocol from a port for peers to the task that serves them.

use std::io;

use tokio::sync::mpsc;

use super::Socket;

/// Where the connections of another protocol go. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Guests {
    first_byte: u8,
    connections: mpsc::Sender<std::net::TcpStream>,
}

impl Guests {
    /// For connections that begin with this byte, with which neither TLS nor the peer protocol may
    /// begin. A connection is closed if the channel is full.
    pub fn new(first_byte: u8, connections: mpsc::Sender<std::net::TcpStream>) -> Self {
        Self { first_byte, connections }
    }

    /// Waits for the first byte. Returns the socket unless it belongs to a guest.
    pub(crate) async fn divert(&self, socket: Socket) -> io::Result<Option<Socket>> {
        let is_guest = socket.peek().await? == Some(self.first_byte);
        match socket {
            Socket::Tcp(stream) if is_guest => {
                // Leaves this runtime, whose thread must be free for heartbeats.
                let _ = self.connections.try_send(stream.into_std()?);
                Ok(None)
            }
            socket => Ok(Some(socket)),
        }
    }
}
