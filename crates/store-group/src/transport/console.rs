//! Carries the questions between the consoles of two members. The console chooses their encoding.

use bytes::Bytes;
use quorate_net::transport::{Answering, Request, RequestKind};
use tokio::sync::{mpsc, oneshot};

/// A question in progress. Dropping it means that there is no answer; dropping the receiver of the
/// answer cancels it.
#[derive(Debug)]
#[non_exhaustive]
pub struct ConsoleRequest {
    /// The question.
    pub question: Vec<u8>,
    /// Takes the answer.
    pub respond: oneshot::Sender<Vec<u8>>,
}

pub(super) fn request(question: Vec<u8>) -> Request {
    Request { kind: RequestKind::Console, question: question.into(), answer_frames: 1 }
}

pub(super) fn decode(mut frames: Vec<Bytes>) -> Option<Vec<u8>> {
    frames.pop().map(Vec::from)
}

/// Queues a peer's question.
pub(super) fn answer(question: Bytes, queue: &mpsc::Sender<ConsoleRequest>) -> Option<Answering> {
    let (respond, answer) = oneshot::channel();
    queue.try_send(ConsoleRequest { question: question.into(), respond }).ok()?;
    Some(Box::pin(async move { Some(vec![answer.await.ok()?.into()]) }))
}
