//! Bytes that a socket has not taken yet.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use quorate_net::socket::Socket;
use tokio::io::AsyncWrite as _;

/// It holds no memory while it is empty.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) bytes: Vec<u8>,
    sent: usize,
}

impl Backlog {
    /// Sends as much as the socket takes at once, and keeps the rest. Must follow a complete flush.
    pub(super) fn send(
        &mut self,
        context: &mut Context<'_>,
        socket: &mut Socket,
        bytes: &[u8],
    ) -> io::Result<()> {
        assert!(self.bytes.is_empty(), "earlier bytes go first");
        if !bytes.is_empty() {
            self.bytes = match Pin::new(socket).poll_write(context, bytes)? {
                Poll::Ready(sent) => bytes[sent..].to_vec(),
                Poll::Pending => bytes.to_vec(),
            };
        }
        Ok(())
    }

    pub(super) fn poll_flush(
        &mut self,
        context: &mut Context<'_>,
        socket: &mut Socket,
    ) -> Poll<io::Result<()>> {
        while self.sent < self.bytes.len() {
            match ready!(Pin::new(&mut *socket).poll_write(context, &self.bytes[self.sent..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.sent += sent,
            }
        }
        *self = Self::default();
        Poll::Ready(Ok(()))
    }
}
