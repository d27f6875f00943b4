//! Copies bytes between an application and a TLS connection to a peer.
//!
//! Each step is one large read and one write, through buffers that belong to the thread. A
//! connection keeps only what its receiver did not take, and reads no more until that is sent.

mod backlog;
mod in_place;
mod records;
mod side;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_net::socket::Socket;
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::task::yield_now;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::CertificateDer;

use backlog::Backlog;
use records::{INCOMPLETE_BYTES_MAX, OVERHEAD_BYTES_MAX, Records};
use side::Side;

/// The longest read from an application. The buffers of a step should fit into a core's cache.
const PLAIN_BYTES_MAX: usize = 256 << 10;
/// The same as records.
const SEALED_BYTES_MAX: usize = PLAIN_BYTES_MAX + OVERHEAD_BYTES_MAX;
/// After one direction has ended, a whole period of this length without data ends the other.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(3600);
/// Probes at this interval detect a peer whose host has vanished.
const PROBE_INTERVAL_S: u32 = 15;

struct Buffers {
    read: Vec<u8>,
    frames: Vec<u8>,
}

thread_local! {
    static BUFFERS: RefCell<Buffers> = RefCell::new(Buffers {
        read: vec![0; INCOMPLETE_BYTES_MAX + SEALED_BYTES_MAX],
        frames: Vec::new(),
    });
}

/// The progress of one direction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Open,
    /// Its source has ended, but the receiver does not have everything yet.
    Ending,
    Ended,
    Broken,
}

/// A TLS connection whose handshake has succeeded.
pub(crate) struct Tunnel<S: Side> {
    peer: Socket,
    records: Records<S>,
    to_peer: Backlog,
    to_application: Backlog,
    sending: Flow,
    receiving: Flow,
    sent_bytes: u64,
    received_bytes: u64,
}

/// A connection that ended with an error.
#[derive(Debug)]
pub(crate) struct Broken {
    pub(crate) cause: io::Error,
    /// The peer ended it before it had sent any data, which is what a refusal looks like.
    pub(crate) is_refusal: bool,
}

impl<S: Side> Tunnel<S> {
    /// Holds back the last messages until [`Self::relay`], so that a refused peer gets no ticket.
    pub(crate) async fn handshake(peer: Socket, side: S) -> io::Result<Self> {
        peer.probe_when_idle(PROBE_INTERVAL_S)?;
        let mut tunnel = Self {
            peer,
            records: Records::new(side),
            to_peer: Backlog::default(),
            to_application: Backlog::default(),
            sending: Flow::Open,
            receiving: Flow::Open,
            sent_bytes: 0,
            received_bytes: 0,
        };
        // A client speaks first.
        tunnel.records.open(&mut [], &mut tunnel.to_peer.bytes)?;
        poll_fn(|context| {
            BUFFERS.with_borrow_mut(|buffers| tunnel.poll_handshake(context, buffers))
        })
        .await?;
        Ok(tunnel)
    }

    pub(crate) fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        self.records.agreed.as_ref().map_or(&[], |agreed| &agreed.certificates)
    }

    /// Ends it with an error for the peer.
    pub(crate) fn refuse(self) {
        reset_on_close(&self.peer);
    }

    /// Copies in both directions until both have ended.
    pub(crate) async fn relay(&mut self, application: Socket) -> Result<(), Broken> {
        self.relay_until(application, std::future::pending()).await
    }

    /// As [`Self::relay`], but breaks the connection when `end` gives a reason.
    pub(crate) async fn relay_until(
        &mut self,
        mut application: Socket,
        end: impl Future<Output = io::Error>,
    ) -> Result<(), Broken> {
        if let Some(agreed) = &mut self.records.agreed {
            tracing::trace!(handshake = ?agreed.kind, suite = ?agreed.suite, "a connection begins");
            agreed.certificates = Vec::new();
        }
        let cause = tokio::select! {
            biased;
            cause = end => cause,
            copied = self.copy(&mut application) => {
                let Err(cause) = copied else { return Ok(()) };
                // A side that breaks the connection has often sent its reason just before.
                yield_now().await;
                let _ = poll_fn(|context| Poll::Ready(self.poll_step(context, &mut application))).await;
                cause
            }
        };
        // A plain close would make a part of the data look like all of it.
        if self.sending != Flow::Ended {
            reset_on_close(&self.peer);
        }
        if self.receiving != Flow::Ended {
            reset_on_close(&application);
        }
        Err(Broken { cause, is_refusal: self.received_bytes == 0 && self.receiving != Flow::Open })
    }

    async fn copy(&mut self, application: &mut Socket) -> io::Result<()> {
        self.copy_until_ended(1, application).await?;
        loop {
            let before = self.sent_bytes + self.received_bytes;
            match timeout(HALF_CLOSED_TIMEOUT, self.copy_until_ended(2, application)).await {
                Ok(outcome) => return outcome,
                Err(_) if self.sent_bytes + self.received_bytes > before => {}
                Err(elapsed) => return Err(elapsed.into()),
            }
        }
    }

    async fn copy_until_ended(&mut self, flows: u8, application: &mut Socket) -> io::Result<()> {
        let mut turn_began = self.sent_bytes + self.received_bytes;
        let ended = |flow| u8::from(flow == Flow::Ended);
        while ended(self.sending) + ended(self.receiving) < flows {
            poll_fn(|context| self.poll_step(context, application)).await?;
            // Tokio counts calls, not bytes, and would let a bulk transfer delay other connections.
            let copied = self.sent_bytes + self.received_bytes;
            if copied - turn_began >= PLAIN_BYTES_MAX as u64 {
                turn_began = copied;
                yield_now().await;
            }
        }
        Ok(())
    }

    fn poll_handshake(
        &mut self,
        context: &mut Context<'_>,
        buffers: &mut Buffers,
    ) -> Poll<io::Result<()>> {
        while self.records.agreed.is_none() {
            if self.records.is_peer_closed {
                let cause = "the peer closed the connection during the TLS handshake";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, cause)));
            }
            ready!(self.to_peer.poll_flush(context, &mut self.peer))?;
            let length = ready!(self.poll_open(context, buffers))?;
            // The first data can arrive together with the end of the handshake.
            self.to_application.bytes.extend_from_slice(&buffers.read[..length]);
        }
        Poll::Ready(Ok(()))
    }

    /// Takes at most one step in each direction. It is ready if either has advanced.
    fn poll_step(
        &mut self,
        context: &mut Context<'_>,
        application: &mut Socket,
    ) -> Poll<io::Result<()>> {
        BUFFERS.with_borrow_mut(|buffers| {
            let received = self.poll_receive(context, application, buffers).map_err(|error| {
                self.receiving = Flow::Broken;
                error
            })?;
            let sent = self.poll_send(context, application, buffers).map_err(|error| {
                self.sending = Flow::Broken;
                error
            })?;
            if received.is_ready() { received.map(Ok) } else { sent.map(Ok) }
        })
    }

    fn poll_send(
        &mut self,
        context: &mut Context<'_>,
        application: &mut Socket,
        buffers: &mut Buffers,
    ) -> Poll<io::Result<()>> {
        if matches!(self.sending, Flow::Ended | Flow::Broken) {
            return Poll::Pending;
        }
        ready!(self.to_peer.poll_flush(context, &mut self.peer))?;
        if self.sending == Flow::Ending {
            self.sending = Flow::Ended;
            return Poll::Ready(Ok(()));
        }
        let mut plain = ReadBuf::new(&mut buffers.read[..PLAIN_BYTES_MAX]);
        ready!(Pin::new(application).poll_read(context, &mut plain))?;
        let length = plain.filled().len();
        self.sent_bytes += length as u64;
        if length == 0 {
            // A socket reports a reset only once. If a write got it, a read sees a plain end.
            if self.receiving == Flow::Broken {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            self.sending = Flow::Ending;
        }
        let mut pieces = self.records.seal(&mut buffers.read, length, &mut buffers.frames)?;
        Poll::Ready(self.to_peer.send(context, &mut self.peer, &mut pieces))
    }

    fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        application: &mut Socket,
        buffers: &mut Buffers,
    ) -> Poll<io::Result<()>> {
        if self.receiving != Flow::Open {
            return Poll::Pending;
        }
        ready!(self.to_application.poll_flush(context, application))?;
        if self.records.is_peer_closed {
            ready!(Pin::new(application).poll_shutdown(context))?;
            self.receiving = Flow::Ended;
            return Poll::Ready(Ok(()));
        }
        let length = ready!(self.poll_open(context, buffers))?;
        let data = IoSlice::new(&buffers.read[..length]);
        Poll::Ready(self.to_application.send(context, application, &mut [data]))
    }

    /// Reads once from the peer. Returns the length of its data, at the start of `buffers.read`.
    fn poll_open(
        &mut self,
        context: &mut Context<'_>,
        buffers: &mut Buffers,
    ) -> Poll<io::Result<usize>> {
        let kept = self.records.incomplete.len();
        let mut fresh = ReadBuf::new(&mut buffers.read[kept..kept + SEALED_BYTES_MAX]);
        ready!(Pin::new(&mut self.peer).poll_read(context, &mut fresh))?;
        let length = fresh.filled().len();
        if length == 0 {
            // Many TLS programs close without a notice. Like Go, accept that between two records.
            self.records.is_peer_closed = true;
            let is_whole = kept == 0;
            return Poll::Ready(is_whole.then_some(0).ok_or(io::ErrorKind::UnexpectedEof.into()));
        }
        let input = &mut buffers.read[..kept + length];
        input[..kept].copy_from_slice(&self.records.incomplete);
        let opened = self.records.open(input, &mut self.to_peer.bytes);
        if opened.is_err() {
            // The alert gives the peer the reason, but is not worth a wait.
            let _ = self.to_peer.poll_flush(context, &mut self.peer);
            self.sending = Flow::Broken;
        }
        Poll::Ready(opened.inspect(|&length| self.received_bytes += length as u64))
    }
}

/// Makes the other end see an error, instead of the end of the data.
pub(crate) fn reset_on_close(socket: &Socket) {
    if let Socket::Tcp(stream) = socket {
        // This fails only for a connection that is broken already.
        let _ = stream.set_zero_linger();
    }
}
