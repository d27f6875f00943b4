//! Encodes the questions for the checksums of a peer's data, and their answers.

use bytes::Bytes;
use prost::Message as _;
use quorate_kv::Revision;
use quorate_net::transport::{Answering, Request, RequestKind};
use quorate_raft::LogIndex;
use quorate_store_machine::Fingerprint;
use tokio::sync::{mpsc, oneshot};

use crate::proto as wire;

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

/// The waiting requests of peers.
#[derive(Debug)]
pub struct ChecksumRequests {
    /// For the checksums of the keys.
    pub of_keys: mpsc::Receiver<ChecksumRequest>,
    /// For the checksum of the rest of the state.
    pub of_state: mpsc::Receiver<StateDigestRequest>,
}

pub(super) fn request(ChecksumQuestion { index, with_contents }: ChecksumQuestion) -> Request {
    encode_question(wire::ChecksumQuestion { index: index.0, with_contents, of_state: false })
}

pub(super) fn digest_request(LogIndex(index): LogIndex) -> Request {
    encode_question(wire::ChecksumQuestion { index, with_contents: false, of_state: true })
}

fn encode_question(question: wire::ChecksumQuestion) -> Request {
    let question = question.encode_to_vec().into();
    Request { kind: RequestKind::Checksums, question, answer_frames: 1 }
}

pub(super) fn decode(mut frames: Vec<Bytes>) -> Option<Checksums> {
    let answer = wire::Checksums::decode(frames.pop()?).ok()?;
    let fingerprint = Fingerprint { revision: Revision(answer.revision), digest: answer.digest };
    Some(Checksums { fingerprint, contents: answer.contents })
}

pub(super) fn decode_digest(mut frames: Vec<Bytes>) -> Option<u64> {
    wire::Checksums::decode(frames.pop()?).ok()?.state
}

/// Queues a peer's question. `None` if it is malformed.
pub(super) fn answer(
    question: Bytes,
    keys: &mpsc::Sender<ChecksumRequest>,
    state: &mpsc::Sender<StateDigestRequest>,
) -> Option<Answering> {
    let wire::ChecksumQuestion { index, with_contents, of_state } =
        wire::ChecksumQuestion::decode(question).ok()?;
    let index = LogIndex(index);
    let frames = |answer: wire::Checksums| Some(vec![answer.encode_to_vec().into()]);
    if of_state {
        let (respond, digest) = oneshot::channel();
        state.try_send(StateDigestRequest { index, respond }).ok()?;
        return Some(Box::pin(async move {
            frames(wire::Checksums { state: Some(digest.await.ok()?), ..Default::default() })
        }));
    }
    let (respond, checksums) = oneshot::channel();
    let question = ChecksumQuestion { index, with_contents };
    keys.try_send(ChecksumRequest { question, respond }).ok()?;
    Some(Box::pin(async move {
        let Checksums { fingerprint, contents } = checksums.await.ok()?;
        let Fingerprint { revision: Revision(revision), digest } = fingerprint;
        frames(wire::Checksums { revision, digest, contents, state: None })
    }))
}

#[cfg(test)]
mod tests {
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
