//! The sending half of a connection between members.
//!
//! The thread that has a message writes it at once if the connection is idle, because waking the
//! connection's task would cost more than the write. The task does whatever has to wait: for room in the
//! socket, for the encoding of a large message, or for a handshake.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf as _, BytesMut};
use prometheus_client::metrics::counter::Counter;
use quorate_raft::NodeId;
use thiserror::Error;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::sync::Mutex;

use super::codec::{claim_to_wire, envelope_to_wire, hosted_notice_to_wire, notice_to_wire};
use super::dial::{DialError, Dialer};
use super::frame::write_message;
use super::off_runtime::{self, SMALL_BYTES_MAX};
use super::queue::{Batch, Lane, SendQueue};
use crate::identity::{Incarnation, hex};
use crate::tls::{Stream, explain};

/// A send buffer that has grown beyond this is freed after the batch.
const BUFFER_BYTES_KEPT: usize = 1 << 20;

#[derive(Debug, Error)]
pub(super) enum LinkError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("{}", explain(.0))]
    Socket(#[from] io::Error),
}

/// What a link needs to know of its handshake.
pub(super) struct Greeted {
    pub(super) dialer: Dialer,
    /// The directory at the other end.
    pub(super) receiver: Incarnation,
    /// How often the history had grown before the peer saw it.
    pub(super) shown: u64,
}

pub(super) struct Link {
    socket: WriteHalf<Stream>,
    greeted: Greeted,
    /// How often the mark had changed at the last claim.
    claimed: Option<u64>,
    /// The frames that the socket has not taken yet.
    buffer: BytesMut,
    /// Whether `buffer` has bytes, or TLS may have.
    is_unfinished: bool,
    bytes_sent: Counter,
}

impl Link {
    /// Sends the messages of the lane until the connection breaks.
    pub(super) async fn run(
        socket: WriteHalf<Stream>,
        greeted: Greeted,
        queue: &SendQueue,
        lane: Lane,
    ) -> LinkError {
        let bytes_sent = greeted.dialer.links.metrics.sent_to(greeted.dialer.peer);
        let (claimed, buffer, is_unfinished) = Default::default();
        let link = Self { socket, greeted, claimed, buffer, is_unfinished, bytes_sent };
        let link = Arc::new(Mutex::new(link));
        queue.attach(lane, &link);
        loop {
            if let Err(error) = link.lock().await.drain(queue, lane).await {
                return error;
            }
            queue.needs_task(lane).await;
        }
    }

    async fn drain(&mut self, queue: &SendQueue, lane: Lane) -> Result<(), LinkError> {
        loop {
            self.finish().await?;
            let Some(batch) = queue.take(lane) else { return Ok(()) };
            // These messages may depend on a founder that the peer does not know yet.
            let growth = self.greeted.dialer.history_growth();
            if self.greeted.shown != growth {
                self.greeted.dialer.show_history().await?;
                self.greeted.shown = growth;
            }
            let encoder = self.begin_batch();
            if batch.bytes <= SMALL_BYTES_MAX {
                encoder.write_all(batch, &mut self.buffer);
                continue;
            }
            let mut buffer = std::mem::take(&mut self.buffer);
            let encode = move || {
                encoder.write_all(batch, &mut buffer);
                buffer
            };
            self.buffer = off_runtime::run(encode).await?;
        }
    }

    /// Writes the waiting messages, if that needs no wait. Returns whether the task can stay asleep.
    pub(super) fn write_at_once(&mut self, queue: &SendQueue, lane: Lane) -> bool {
        let is_current = || self.greeted.shown == self.greeted.dialer.history_growth();
        let batch = if self.is_unfinished { None } else { queue.take_all_if(lane, is_current) };
        let Some(batch) = batch else { return false };
        self.begin_batch().write_all(batch, &mut self.buffer);
        // After an error, the task repeats the write, and ends the connection.
        let written = pin!(self.finish()).poll(&mut Context::from_waker(Waker::noop()));
        matches!(written, Poll::Ready(Ok(())))
    }

    /// Can be cancelled, and called again.
    async fn finish(&mut self) -> io::Result<()> {
        if !self.is_unfinished {
            return Ok(());
        }
        let is_large = self.buffer.capacity() > BUFFER_BYTES_KEPT;
        while !self.buffer.is_empty() {
            let written = self.socket.write(&self.buffer).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.buffer.advance(written);
            self.bytes_sent.inc_by(written as u64);
        }
        if is_large {
            self.buffer = BytesMut::new();
        }
        self.socket.flush().await?;
        self.is_unfinished = false;
        Ok(())
    }

    /// Writes a claim if one is due: the next messages may follow an election that the peer does not
    /// know yet.
    fn begin_batch(&mut self) -> Encoder {
        self.is_unfinished = true;
        let Greeted { dialer, receiver, .. } = &self.greeted;
        if let Some(mark) = dialer.mark()
            && let changes = mark.changes()
            && self.claimed.replace(changes) != Some(changes)
        {
            // A copy may have replaced the receiver, which must not take the copy's votes and
            // acknowledgements for its own.
            let claim = claim_to_wire(&mark.claim(receiver.0));
            write_message(&claim, usize::MAX, &mut self.buffer).expect("a claim is short");
        }
        let (from, to) = (dialer.identity.member, dialer.peer);
        Encoder { from, to, limit: dialer.config.frame_bytes_max }
    }
}

/// Writes the frames of one connection, on any thread.
struct Encoder {
    from: NodeId,
    to: NodeId,
    /// Maximum bytes of a frame.
    limit: usize,
}

impl Encoder {
    fn write_all(self, batch: Batch, buffer: &mut BytesMut) {
        let Self { from, to, limit } = self;
        let report = |error| {
            // The replica sends it again, in smaller parts if possible.
            tracing::warn!(peer = %hex(to), %error, "cannot send a message to peer");
        };
        for message in batch.messages {
            write_message(&envelope_to_wire(&message), limit, buffer).unwrap_or_else(report);
        }
        for notice in batch.notices {
            write_message(&notice_to_wire(from, to, notice), limit, buffer).unwrap_or_else(report);
        }
        for body in batch.hosted_notices {
            write_message(&hosted_notice_to_wire(body), limit, buffer).unwrap_or_else(report);
        }
    }
}
