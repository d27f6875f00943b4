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

/// As [`ChecksumRequest`], for the checksum of the registry, users, roles and leases.
#[derive(Debug)]
#[non_exhaustive]
pub struct StateDigestRequest {
    /// A committed entry. The checksum is that of the state after it.
    pub index: LogIndex,
    /// Takes the answer.
    pub respond: oneshot::Sender<u64>,
}

/// Passes a request to the dialer's peer.
pub(super) async fn ask(dialer: Dialer, ChecksumRequest { question, respond }: ChecksumRequest) {
    let ChecksumQuestion { index: LogIndex(index), with_contents } = question;
    let question = wire::ChecksumQuestion { index, with_contents, of_state: false };
    exchange(
        dialer,
        question,
        respond,
        |wire::Checksums { revision, digest, contents, .. }| {
            Some(Checksums {
                fingerprint: Fingerprint { revision: Revision(revision), digest },
                contents,
            })
        },
    )
    .await;
}

/// Passes a request to the dialer's peer.
pub(super) async fn ask_state(dialer: Dialer, request: StateDigestRequest) {
    let question =
        wire::ChecksumQuestion { index: request.index.0, with_contents: false, of_state: true };
    exchange(dialer, question, request.respond, |answer| answer.state).await;
}

async fn exchange<T>(
    dialer: Dialer,
    question: wire::ChecksumQuestion,
    mut respond: oneshot::Sender<T>,
    decode: fn(wire::Checksums) -> Option<T>,
) {
    let exchange = async {
        let (mut stream, _) = dialer.dial(Purpose::Checksums).await?;
        send(&mut stream, &question).await?;
        receive::<wire::Checksums>(&mut stream).await
    };
    let answer = tokio::select! {
        answer = exchange => answer,
        () = respond.closed() => return,
    };
    match answer.map(decode) {
        Ok(Some(answer)) => drop(respond.send(answer)),
        Ok(None) => {}
        Err(error) => tracing::debug!(peer = %hex(dialer.peer), %error, "peer sent no checksums"),
    }
}

/// Answers the question on a peer's connection, or closes it if there is no answer.
pub(super) async fn answer(mut stream: Stream, inbound: &Inbound) -> Result<(), ExchangeError> {
    let patience = Duration::from_millis(inbound.config.handshake_timeout_ms);
    let question =
        timeout(patience, receive(&mut stream)).await.map_err(std::io::Error::from)??;
    let answer = tokio::select! {
        answer = own_checksums(question, inbound) => answer,
        // The peer sends nothing more, so any result means that it has given up.
        _ = stream.read_u8() => None,
    };
    let Some(answer) = answer else { return Ok(()) };
    send(&mut stream, &answer).await
}

async fn own_checksums(
    wire::ChecksumQuestion { index, with_contents, of_state }: wire::ChecksumQuestion,
    inbound: &Inbound,
) -> Option<wire::Checksums> {
    let index = LogIndex(index);
    if of_state {
        let (respond, response) = oneshot::channel();
        inbound.inbox.state_digest_requested(StateDigestRequest { index, respond });
        return Some(wire::Checksums { state: Some(response.await.ok()?), ..Default::default() });
    }
    let ((respond, response), question) =
        (oneshot::channel(), ChecksumQuestion { index, with_contents });
    inbound.inbox.checksums_requested(ChecksumRequest { question, respond });
    let Checksums { fingerprint, contents } = response.await.ok()?;
    let Fingerprint { revision: Revision(revision), digest } = fingerprint;
    Some(wire::Checksums { revision, digest, contents, state: None })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    /// Members of other releases read these bytes.
    #[test]
    fn questions_and_answers_have_these_bytes() {
        let question = wire::ChecksumQuestion { index: 7, with_contents: true, of_state: false };
        assert_eq!(question.encode_to_vec(), [8, 7, 16, 1]);
        let answer = wire::Checksums { revision: 5, digest: 9, contents: Some(0), state: None };
        assert_eq!(answer.encode_to_vec(), [8, 5, 17, 9, 0, 0, 0, 0, 0, 0, 0, 29, 0, 0, 0, 0]);
        let question = wire::ChecksumQuestion { index: 7, with_contents: false, of_state: true };
        assert_eq!(question.encode_to_vec(), [8, 7, 24, 1]);
        let answer = wire::Checksums { state: Some(9), ..Default::default() };
        assert_eq!(answer.encode_to_vec(), [33, 9, 0, 0, 0, 0, 0, 0, 0]);
    }
}
