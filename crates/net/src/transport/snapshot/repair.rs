//! Sends a member's committed state to a peer that repairs its data. That peer needs no leader, so
//! it opens the connection itself, to any member. The frames are those of a snapshot, without
//! resumption.
//!
//! ```text
//!   damaged member  <- Offer -----------  peer
//!                   -- Resume(0) ------>          or it closes the connection
//!                   <- Chunk ... End ---
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft::{Envelope, Message, NodeId, SnapshotMeta, Term};
use thiserror::Error;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::time::sleep;

use super::super::config::TransportConfig;
use super::super::copies;
use super::super::dial::{DialError, Dialer};
use super::super::exchange::ExchangeError;
use super::super::handshake::Purpose;
use super::background;
use super::state::{OutgoingSnapshot, SnapshotFailed};
use super::wire::{FrameStream, Part, Reply, WireError, WireLimits, send_part, send_reply};
use crate::tls::Stream;

/// Why a state was not transferred.
#[derive(Debug, Error)]
#[error(transparent)]
pub struct StateError(Cause);

#[derive(Debug, Error)]
pub(in crate::transport) enum Cause {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Question(#[from] ExchangeError),
    #[error("the peer sent the parts of its state out of order")]
    Disorder,
    #[error("this member cannot read its state")]
    Unreadable(#[from] SnapshotFailed),
}

fn failed(cause: impl Into<Cause>) -> StateError {
    StateError(cause.into())
}

/// A state that a peer offers. Dropping it declines the offer.
pub struct PeerState {
    /// The last entry in the state, which is committed.
    pub meta: SnapshotMeta,
    /// The peer's term, at least that in which the entry was committed.
    pub term: Term,
    parts: FrameStream<ReadHalf<Stream>>,
    replies: WriteHalf<Stream>,
    limits: WireLimits,
    next: u64,
}

impl PeerState {
    pub(in crate::transport) async fn ask_with(dialer: Dialer) -> Result<Self, StateError> {
        let (stream, _) = dialer.dial(Purpose::Repair).await.map_err(failed)?;
        Self::read_offer(stream, &dialer.config).await
    }

    pub(in crate::transport) async fn ask_replica(
        dialer: Arc<Dialer>,
        replica: NodeId,
    ) -> Result<Self, StateError> {
        let stream = copies::ask_whole_state(&dialer, replica).await.map_err(failed)?;
        Self::read_offer(stream, &dialer.config).await
    }

    async fn read_offer(stream: Stream, config: &TransportConfig) -> Result<Self, StateError> {
        let limits = config.snapshot_wire_limits();
        let (parts, replies) = tokio::io::split(stream);
        let mut parts = FrameStream::new(parts, limits);
        if let Part::Offer { offer, .. } = parts.part().await.map_err(failed)?
            && let Envelope { term, message: Message::InstallSnapshot { snapshot }, .. } =
                offer.announcement
        {
            return Ok(Self { meta: snapshot, term, parts, replies, limits, next: 0 });
        }
        Err(failed(Cause::Disorder))
    }

    /// Receives the next chunk with its number; `None` after the last.
    ///
    /// # Errors
    /// The connection broke or stalled.
    pub async fn chunk(&mut self) -> Result<Option<(u64, Bytes)>, StateError> {
        if self.next == 0 {
            let begin = Reply::Resume { chunk: 0 };
            send_reply(&mut self.replies, begin, self.limits).await.map_err(failed)?;
        }
        match self.parts.part().await.map_err(failed)? {
            Part::Chunk { number, data } if number == self.next => {
                self.next += 1;
                Ok(Some((number, data)))
            }
            Part::End { chunks } if chunks == self.next => Ok(None),
            _ => Err(failed(Cause::Disorder)),
        }
    }
}

/// Offers the state on a peer's connection. Returns whether the peer wanted it.
pub(in crate::transport) async fn send_state(
    stream: Stream,
    state: Box<dyn OutgoingSnapshot>,
    config: &TransportConfig,
) -> Result<bool, Cause> {
    let limits = config.snapshot_wire_limits();
    let (replies, mut parts) = tokio::io::split(stream);
    let (mut state, offer) = read(state, |state| state.open()).await?;
    send_part(&mut parts, Part::Offer { transfer: 0, offer }, limits).await?;
    let reply = limits.in_time(FrameStream::new(replies, limits).reply()).await;
    if !matches!(reply, Ok(Reply::Resume { chunk: 0 })) {
        return Ok(false);
    }
    let mut number = 0;
    while let (rest, Some(data)) = read(state, move |state| state.chunk(number)).await? {
        let seconds = data.len() as f64 / config.snapshot_bytes_per_second_max.max(1) as f64;
        // A longer pause would look like a broken connection.
        let pause_max = Duration::from_millis(u64::from(limits.stall_ms_max / 2));
        let pause = sleep(Duration::from_secs_f64(seconds).min(pause_max));
        send_part(&mut parts, Part::Chunk { number, data }, limits).await?;
        pause.await;
        (state, number) = (rest, number + 1);
    }
    send_part(&mut parts, Part::End { chunks: number }, limits).await?;
    Ok(true)
}

/// Reads from the state on a thread that may wait for the disk.
async fn read<T: Send + 'static>(
    mut state: Box<dyn OutgoingSnapshot>,
    work: impl FnOnce(&mut dyn OutgoingSnapshot) -> Result<T, SnapshotFailed> + Send + 'static,
) -> Result<(Box<dyn OutgoingSnapshot>, T), SnapshotFailed> {
    let done = background::spawn(move || work(&mut *state).map(|result| (state, result)));
    done.await.unwrap_or(Err(SnapshotFailed))
}
