//! An established connection to a peer. The core's thread polls it, and never waits for it.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_range_cluster::FRAME_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _};
use tokio::sync::oneshot;

use crate::frame;
use crate::hello::Connection;

/// The least room for one read.
const READ_BYTES: usize = 64 << 10;
/// Bytes after which one poll stops reading. The rest waits in the socket, and slows the sender.
const POLL_BYTES_MAX: usize = 1 << 20;
/// Headers and bodies in one write.
const SLICES_MAX: usize = 16;

/// Completes when the link is dropped.
pub(crate) type Closed = oneshot::Receiver<Infallible>;

pub(crate) struct Link {
    connection: Connection,
    /// Identifies the peer's process.
    pub(crate) run: u64,
    /// The driver counts this up, and every read resets it.
    pub(crate) silent_ticks: u32,
    unsent: VecDeque<Bytes>,
    unsent_bytes: usize,
    _closed: oneshot::Sender<Infallible>,
}

impl Link {
    pub(crate) fn new(connection: Connection, run: u64) -> (Self, Closed) {
        let (sender, closed) = oneshot::channel();
        let unsent = VecDeque::new();
        (
            Self { connection, run, silent_ticks: 0, unsent, unsent_bytes: 0, _closed: sender },
            closed,
        )
    }

    /// Whether a part of a frame has arrived since the last tick.
    pub(crate) fn is_within_frame(&self) -> bool {
        self.silent_ticks == 0 && !self.connection.received.is_empty()
    }

    /// Drops the frame if `unsent_bytes_max` already wait. The cores notice every loss.
    pub(crate) fn queue(&mut self, body: Vec<u8>, unsent_bytes_max: usize) {
        if self.unsent_bytes < unsent_bytes_max {
            self.unsent_bytes += frame::HEADER_BYTES + body.len();
            let header = Bytes::copy_from_slice(&frame::header(&body));
            self.unsent.extend([header, body.into()]);
        }
    }

    /// Writes as much as the socket takes.
    pub(crate) fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut stream = Pin::new(&mut self.connection.stream);
        while self.unsent_bytes > 0 {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            slices.iter_mut().zip(&self.unsent).for_each(|(to, part)| *to = IoSlice::new(part));
            let slices = &slices[..self.unsent.len().min(SLICES_MAX)];
            let mut written = ready!(stream.as_mut().poll_write_vectored(context, slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.unsent_bytes -= written;
            while let Some(part) = self.unsent.pop_front_if(|part| part.len() <= written) {
                written -= part.len();
            }
            if let Some(part) = self.unsent.front_mut() {
                part.advance(written);
            }
        }
        stream.poll_flush(context)
    }

    /// Delivers the frames that have arrived. The context is woken when there may be more.
    pub(crate) fn receive(
        &mut self,
        context: &mut Context<'_>,
        mut deliver: impl FnMut(Bytes),
    ) -> io::Result<()> {
        let Connection { stream, received } = &mut self.connection;
        let mut read_bytes = 0;
        loop {
            while let Some(body) = frame::take(received, FRAME_BYTES_MAX)? {
                if body.len() > 2 * POLL_BYTES_MAX {
                    // A rare large frame must not leave a large buffer behind.
                    *received = BytesMut::from(&received[..]);
                }
                deliver(body);
            }
            if read_bytes >= POLL_BYTES_MAX {
                context.waker().wake_by_ref();
                return Ok(());
            }
            if received.capacity() - received.len() < READ_BYTES {
                received.reserve(2 * READ_BYTES);
            }
            match pin!(stream.read_buf(received)).poll(context)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Poll::Ready(bytes) => read_bytes += bytes,
            }
            self.silent_ticks = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use quorate_net::tls::Stream;
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn a_slow_peer_loses_whole_frames_and_gets_the_others_in_order() {
        let [mut sender, mut receiver] = <[_; 2]>::from(UnixStream::pair().unwrap())
            .map(|socket| Link::new(Connection::new(Stream::Plain(socket.into())), 0).0);
        let body = |length: usize| Vec::from_iter((0..length).map(|at| (at % 251) as u8));
        let kept = Vec::from_iter((0..40).chain([3 << 20, 7, 1 << 20]).map(body));
        for body in kept.iter().cloned().chain([body(5)]) {
            sender.queue(body, 4 << 20);
        }
        let (mut sender, mut received) = (Some(sender), Vec::new());
        let end = poll_fn(|context| {
            sender.take_if(|sender| sender.poll_send(context).is_ready());
            let result = receiver.receive(context, |body| received.push(body));
            result.err().map_or(Poll::Pending, Poll::Ready)
        });
        assert_eq!(end.await.kind(), io::ErrorKind::UnexpectedEof);
        assert!(received == kept, "{} frames", received.len());
    }
}
