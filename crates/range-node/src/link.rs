//! An established connection to a peer. The driver reads it, and the thread that has queued
//! frames writes them. No thread waits for the socket.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_net::tls::Stream;
use quorate_range_cluster::FRAME_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _};
use tokio::sync::oneshot;

use crate::bell::Bell;
use crate::copies::claims::Claims;
use crate::frame;
use crate::hello::Connection;
use crate::stepper::lock;

/// The least room for one read.
const READ_BYTES: usize = 64 << 10;
/// Bytes after which one poll stops reading. The rest waits in the socket, and slows the sender.
const POLL_BYTES_MAX: usize = 1 << 20;
/// Headers and bodies in one write.
const SLICES_MAX: usize = 16;

/// Completes when the link is dropped.
pub(crate) type Closed = oneshot::Receiver<!>;

/// The driver's end.
pub(crate) struct Link {
    pub(crate) wire: Arc<Wire>,
    /// Bytes that were read, but not yet delivered.
    received: BytesMut,
    /// Identifies the peer's process.
    pub(crate) run: u64,
    /// The driver counts this up, and every read resets it.
    pub(crate) silent_ticks: u32,
    _closed: oneshot::Sender<!>,
}

/// The part of a link that all threads use.
pub(crate) struct Wire {
    /// Frames in order. Queueing must not wait for a write, so they have their own mutex.
    queued: Mutex<Vec<Vec<u8>>>,
    socket: Mutex<Socket>,
    /// In both of these.
    unsent_bytes: AtomicUsize,
    /// Asks the driver to poll the link.
    bell: Bell,
    pub(crate) claims: Claims,
}

struct Socket {
    stream: Stream,
    unsent: VecDeque<Bytes>,
}

impl Link {
    pub(crate) fn new(connection: Connection, run: u64, claims: Claims) -> (Self, Closed) {
        let (Connection { stream, received }, (sender, closed)) = (connection, oneshot::channel());
        let wire = Arc::new(Wire {
            queued: Mutex::default(),
            socket: Mutex::new(Socket { stream, unsent: VecDeque::new() }),
            unsent_bytes: AtomicUsize::new(0),
            bell: Bell::new(),
            claims,
        });
        wire.bell.ring();
        (Self { wire, received, run, silent_ticks: 0, _closed: sender }, closed)
    }

    /// Whether a part of a frame has arrived since the last tick.
    pub(crate) fn is_within_frame(&self) -> bool {
        self.silent_ticks == 0 && !self.received.is_empty()
    }

    /// Continues to send, and delivers the frames that have arrived. The context is woken when there
    /// may be more to do.
    pub(crate) fn poll(
        &mut self,
        context: &Context<'_>,
        mut deliver: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        if self.wire.bell.poll(context).is_pending() {
            return Ok(());
        }
        // The last frames before the end of a connection count too.
        let exchanged = self.exchange();
        while let Some(body) = frame::take(&mut self.received, FRAME_BYTES_MAX)? {
            if body.len() > 2 * POLL_BYTES_MAX {
                // A rare large frame must not leave a large buffer behind.
                self.received = BytesMut::from(&self.received[..]);
            }
            match self.wire.claims.judge(&body) {
                None => deliver(&body),
                Some(true) => {}
                // The next handshake tells both sides why.
                Some(false) => return Err(io::ErrorKind::ConnectionAborted.into()),
            }
        }
        exchanged
    }

    fn exchange(&mut self) -> io::Result<()> {
        let Self { wire, received, silent_ticks, .. } = self;
        let mut socket = lock(&wire.socket);
        let _ = wire.poll_send(&mut socket)?;
        let mut read_bytes = 0;
        while read_bytes < POLL_BYTES_MAX {
            if received.capacity() - received.len() < READ_BYTES {
                received.reserve(2 * READ_BYTES);
            }
            match pin!(socket.stream.read_buf(received)).poll(&mut wire.bell.context())? {
                Poll::Pending => return Ok(()),
                Poll::Ready(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Poll::Ready(bytes) => read_bytes += bytes,
            }
            *silent_ticks = 0;
        }
        wire.bell.ring();
        Ok(())
    }
}

impl Wire {
    /// Drops the frame if `unsent_bytes_max` already wait. The cores notice every loss.
    pub(crate) fn queue(&self, body: Vec<u8>, unsent_bytes_max: usize) {
        if self.unsent_bytes.load(Relaxed) < unsent_bytes_max {
            for body in self.claims.take_due().into_iter().chain([body]) {
                self.unsent_bytes.fetch_add(frame::HEADER_BYTES + body.len(), Relaxed);
                lock(&self.queued).push(body);
            }
        }
    }

    /// Writes the queued frames. The driver takes over if the socket is in use, full or broken.
    pub(crate) fn send(&self) {
        let sent = self.socket.try_lock().ok().map(|mut socket| self.poll_send(&mut socket));
        if matches!(sent, None | Some(Poll::Ready(Err(_)))) {
            self.bell.ring();
        }
    }

    /// Writes as much as the socket takes. The bell rings when it takes more.
    fn poll_send(&self, Socket { stream, unsent }: &mut Socket) -> Poll<io::Result<()>> {
        let queued = std::mem::take(&mut *lock(&self.queued));
        for body in queued {
            unsent.push_back(Bytes::copy_from_slice(&frame::header(&body)));
            unsent.push_back(body.into());
        }
        let (mut stream, context) = (Pin::new(stream), &mut self.bell.context());
        while !unsent.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            slices.iter_mut().zip(&*unsent).for_each(|(to, part)| *to = IoSlice::new(part));
            let slices = &slices[..unsent.len().min(SLICES_MAX)];
            let mut written = ready!(stream.as_mut().poll_write_vectored(context, slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.unsent_bytes.fetch_sub(written, Relaxed);
            while let Some(part) = unsent.pop_front_if(|part| part.len() <= written) {
                written -= part.len();
            }
            if let Some(part) = unsent.front_mut() {
                part.advance(written);
            }
        }
        stream.poll_flush(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::net::UnixStream;

    use super::*;

    fn linked() -> [Link; 2] {
        let (near, far) = UnixStream::pair().unwrap();
        let [of_near, of_far] = Claims::pair(tempfile::tempdir().unwrap().path());
        [(near, of_near), (far, of_far)].map(|(socket, claims)| {
            Link::new(Connection::new(Stream::Plain(socket.into())), 0, claims).0
        })
    }

    #[tokio::test]
    async fn the_frames_of_several_threads_arrive_in_the_order_of_their_steps() {
        const THREADS: usize = 4;
        const FRAMES: usize = 500;
        let [mut sender, mut receiver] = linked();
        let steps = Arc::new(Mutex::new(0_usize));
        for _ in 0..THREADS {
            let (wire, steps) = (Arc::clone(&sender.wire), Arc::clone(&steps));
            std::thread::spawn(move || {
                for _ in 0..FRAMES {
                    let mut step = lock(&steps);
                    // The first byte is 0, so no frame looks like a claim.
                    wire.queue(step.to_be_bytes().repeat(100), usize::MAX);
                    *step += 1;
                    drop(step);
                    wire.send();
                }
            });
        }
        let mut expected = 0..THREADS * FRAMES;
        let all = poll_fn(|context| {
            sender.poll(context, |_| ()).unwrap();
            let check =
                |body: &[u8]| assert_eq!(body, expected.next().unwrap().to_be_bytes().repeat(100));
            receiver.poll(context, check).unwrap();
            if expected.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::time::timeout(testkit_core::PATIENCE, all).await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_peer_loses_whole_frames_and_gets_the_others_in_order() {
        let [sender, mut receiver] = linked();
        let body = |length: usize| Vec::from_iter((0..length).map(|at| (at % 251) as u8));
        let kept = Vec::from_iter((0..40).chain([3 << 20, 7, 1 << 20]).map(body));
        for body in kept.iter().cloned().chain([body(5)]) {
            sender.wire.queue(body, 4 << 20);
        }
        let (mut sender, mut received) = (Some(sender), Vec::new());
        let end = poll_fn(|context| {
            sender.take_if(|sender| {
                sender.poll(context, |_| ()).unwrap();
                sender.wire.unsent_bytes.load(Relaxed) == 0
            });
            let result = receiver.poll(context, |body| received.push(body.to_vec()));
            result.err().map_or(Poll::Pending, Poll::Ready)
        });
        assert_eq!(end.await.kind(), io::ErrorKind::UnexpectedEof);
        assert!(received == kept, "{} frames", received.len());
    }
}
