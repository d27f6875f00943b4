//! Carries a question of one state machine to another, and the frames of the answer. Each question
//! has a connection of its own, so that a slow or long answer delays nothing else.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::config::TransportConfig;
use super::dial::Dialer;
use super::exchange::{ExchangeError, MESSAGE_BYTES_MAX, receive_frame, send_frame};
use super::handshake::Purpose;
use super::inbox::Inbox;
use crate::identity::hex;
use crate::tls::Stream;

/// A question to a peer's state machine.
#[derive(Clone, Debug)]
pub struct Request {
    /// What is asked, and within which limits.
    pub kind: RequestKind,
    /// In the state machine's encoding.
    pub question: Bytes,
    /// The number of frames in the answer. Fewer are no answer.
    pub answer_frames: usize,
}

/// The kinds of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A short answer, which may take as long as reading the whole state.
    Checksums,
    /// The figures of a member for an operator, in one frame. The peer that asks sets the timeout.
    Console,
}

/// Maximum bytes of an answer to [`RequestKind::Console`].
const CONSOLE_BYTES_MAX: usize = 1 << 20;

/// Yields the frames of an answer, or `None` if there is none. Dropped if the peer gives up.
pub type Answering = Pin<Box<dyn Future<Output = Option<Vec<Bytes>>> + Send>>;

impl RequestKind {
    fn frame_bytes_max(self) -> usize {
        match self {
            Self::Checksums => MESSAGE_BYTES_MAX,
            Self::Console => CONSOLE_BYTES_MAX,
        }
    }

    fn purpose(self) -> Purpose {
        match self {
            Self::Checksums => Purpose::Checksums,
            Self::Console => Purpose::Console,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Checksums => "checksums",
            Self::Console => "figures",
        }
    }
}

/// Passes a request to the dialer's peer.
pub(super) async fn ask(dialer: Dialer, request: Request) -> Option<Vec<Bytes>> {
    let Request { kind, question, answer_frames } = request;
    let exchange = async {
        let (mut stream, _) = dialer.dial(kind.purpose()).await?;
        send_frame(&mut stream, &question, MESSAGE_BYTES_MAX).await?;
        let (mut buffer, mut frames) = (BytesMut::new(), Vec::new());
        let bytes_max = kind.frame_bytes_max();
        for _ in 0..answer_frames {
            frames.push(receive_frame(&mut stream, &mut buffer, bytes_max).await?);
        }
        Ok::<_, ExchangeError>(frames)
    };
    let (peer, name) = (dialer.peer, kind.name());
    let report = |error| tracing::debug!(peer = %hex(peer), %error, "peer sent no {name}");
    exchange.await.map_err(|error| report(dialer.links.reword(&error))).ok()
}

/// Answers the question on a peer's connection, or closes it if there is no answer.
pub(super) async fn answer(
    mut stream: Stream,
    kind: RequestKind,
    inbox: &dyn Inbox,
    config: &TransportConfig,
) -> Result<(), ExchangeError> {
    let patience = Duration::from_millis(config.handshake_timeout_ms);
    let mut buffer = BytesMut::new();
    let question = receive_frame(&mut stream, &mut buffer, MESSAGE_BYTES_MAX);
    let question = timeout(patience, question).await.map_err(io::Error::from)??;
    let Some(answering) = inbox.answer(kind, question) else { return Ok(()) };
    let frames = tokio::select! {
        frames = answering => frames,
        // The peer sends nothing more, so any result means that it has given up.
        _ = stream.read_u8() => None,
    };
    for frame in frames.unwrap_or_default() {
        send_frame(&mut stream, &frame, kind.frame_bytes_max()).await?;
    }
    Ok(())
}
