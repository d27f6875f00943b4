//! Asks a peer for the checksums of its data. Each question has a connection of its own, because
//! the answer may take as long as reading the whole store.

use std::time::Duration;

use quorate_database::Fingerprint;
use quorate_kv::Revision;
use quorate_raft::LogIndex;
use tokio::io::AsyncReadExt;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::dial::Dialer;
use super::exchange::{ExchangeError, receive, send};
use super::handshake::Purpose;
use super::inbound::{Inbound, hex};
use crate::proto as wire;
use crate::tls::Stream;

/// Which checksums a member should report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChecksumQuestion {
    /// A committed entry. The checksums are those of the state after it.
    pub index: LogIndex,
    /// Also read all keys and values.
    pub with_contents: bool,
}

/// The checksums of a member's data after a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checksums {
    /// The revision, and the checksum of the changes that led to it.
    pub fingerprint: Fingerprint,
    /// The checksum of all keys and values at that revision, if the question asked for it.
    pub contents: Option<u32>,
}

/// A question in progress. Dropping it means that there is no answer; dropping the receiver of the
/// answer cancels it.
#[derive(Debug)]
pub struct ChecksumRequest {
    /// The question.
    pub question: ChecksumQuestion,
    /// Takes the answer.
    pub respond: oneshot::Sender<Checksums>,
}

/// Passes a request to the dialer's peer.
pub(super) async fn ask(
    dialer: Dialer,
    ChecksumRequest { question, mut respond }: ChecksumRequest,
) {
    let exchange = async {
        let (mut stream, _) = dialer.dial(Purpose::Checksums).await?;
        let ChecksumQuestion { index: LogIndex(index), with_contents } = question;
        send(&mut stream, &wire::ChecksumQuestion { index, with_contents }).await?;
        receive::<wire::Checksums>(&mut stream).await
    };
    let answer = tokio::select! {
        answer = exchange => answer,
        () = respond.closed() => return,
    };
    match answer {
        Ok(wire::Checksums { revision, digest, contents }) => {
            let fingerprint = Fingerprint { revision: Revision(revision), digest };
            let _ = respond.send(Checksums { fingerprint, contents });
        }
        Err(error) => tracing::debug!(peer = %hex(dialer.peer), %error, "peer sent no checksums"),
    }
}

/// Answers the question on a peer's connection, or closes it if there is no answer.
pub(super) async fn answer(mut stream: Stream, inbound: &Inbound) -> Result<(), ExchangeError> {
    let patience = Duration::from_millis(inbound.config.handshake_timeout_ms);
    let wire::ChecksumQuestion { index, with_contents } =
        timeout(patience, receive(&mut stream)).await.map_err(std::io::Error::from)??;
    let question = ChecksumQuestion { index: LogIndex(index), with_contents };
    let (respond, response) = oneshot::channel();
    inbound.inbox.checksums_requested(ChecksumRequest { question, respond });
    let answer = tokio::select! {
        answer = response => answer.ok(),
        // The peer sends nothing more, so any result means that it has given up.
        _ = stream.read_u8() => None,
    };
    let Some(Checksums { fingerprint, contents }) = answer else { return Ok(()) };
    let Fingerprint { revision: Revision(revision), digest } = fingerprint;
    send(&mut stream, &wire::Checksums { revision, digest, contents }).await
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    /// Members of other releases read these bytes.
    #[test]
    fn questions_and_answers_have_these_bytes() {
        let question = wire::ChecksumQuestion { index: 7, with_contents: true };
        assert_eq!(question.encode_to_vec(), [8, 7, 16, 1]);
        let answer = wire::Checksums { revision: 5, digest: 9, contents: Some(0) };
        assert_eq!(answer.encode_to_vec(), [8, 5, 17, 9, 0, 0, 0, 0, 0, 0, 0, 29, 0, 0, 0, 0]);
    }
}
