//! Bytes that a socket has not taken yet.

use std::io::{self, IoSlice};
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
        mut pieces: &mut [IoSlice<'_>],
    ) -> io::Result<()> {
        assert!(self.bytes.is_empty(), "earlier bytes go first");
        let written = match &*pieces {
            [only] if only.is_empty() => return Ok(()),
            [only] => Pin::new(socket).poll_write(context, only)?,
            several => Pin::new(socket).poll_write_vectored(context, several)?,
        };
        if let Poll::Ready(sent) = written {
            IoSlice::advance_slices(&mut pieces, sent);
        }
        self.bytes.reserve_exact(pieces.iter().map(|piece| piece.len()).sum());
        pieces.iter().for_each(|piece| self.bytes.extend_from_slice(piece));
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
