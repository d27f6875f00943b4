//! Carries notices and questions between the hosts of two members. The hosts choose their encoding.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use quorate_net::transport::{Answering, CodecError, HostedInbox, Notice, Request, RequestKind};
use quorate_raft::NodeId;
use tokio::sync::oneshot;

use super::config::HostedMachine;
use super::handle::Handle;

type NoticeReader = Box<dyn Fn(NodeId, Notice) -> Result<(), CodecError> + Send + Sync>;

/// Answers the questions of one kind.
struct Responder {
    kind: RequestKind,
    answer: Box<dyn Fn(Bytes) -> Option<Answering> + Send>,
}

/// The host's functions that take notices and questions. Without one, these are dropped.
#[derive(Default)]
pub(super) struct Listeners {
    notices: OnceLock<NoticeReader>,
    responders: Mutex<Vec<Responder>>,
    hosted: Mutex<Option<Weak<dyn HostedInbox>>>,
}

impl Listeners {
    pub(super) fn deliver(&self, from: NodeId, notice: Notice) -> Result<(), CodecError> {
        self.notices.get().map_or(Ok(()), |read| read(from, notice))
    }

    pub(super) fn answer(&self, kind: RequestKind, question: Bytes) -> Option<Answering> {
        (self.responders().iter().find(|responder| responder.kind == kind)?.answer)(question)
    }

    pub(super) fn hosted(&self) -> Option<Arc<dyn HostedInbox>> {
        self.hosted.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.upgrade()
    }

    pub(super) fn set_hosted(&self, inbox: Weak<dyn HostedInbox>) {
        *self.hosted.lock().unwrap_or_else(PoisonError::into_inner) = Some(inbox);
    }

    fn responders(&self) -> MutexGuard<'_, Vec<Responder>> {
        self.responders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: HostedMachine> Handle<M> {
    /// Sends a notice. Returns whether there was a connection and room for it. It may still be lost.
    pub fn send_notice(&self, to: NodeId, notice: Notice) -> bool {
        self.transport().is_some_and(|transport| transport.send_notice(to, notice))
    }

    /// Passes the peers' notices to `read` from now on. It must not block, and its error ends the
    /// connection. Returns `false`, and has no effect, if there is a reader already.
    pub fn read_notices(
        &self,
        read: impl Fn(NodeId, Notice) -> Result<(), CodecError> + Send + Sync + 'static,
    ) -> bool {
        self.shared.listeners.notices.set(Box::new(read)).is_ok()
    }

    /// Asks a peer, and decodes the frames of its answer. The receiver fails if there will be no
    /// answer. It has no timeout; dropping it cancels the question.
    pub fn ask<T: Send + 'static>(
        &self,
        peer: NodeId,
        request: Request,
        decode: fn(Vec<Bytes>) -> Option<T>,
    ) -> oneshot::Receiver<T> {
        let (mut respond, answer) = oneshot::channel();
        if let Some(exchange) = self.transport().and_then(|it| it.ask(peer, request)) {
            self.consensus_runtime().spawn(async move {
                let frames = tokio::select! {
                    frames = exchange => frames,
                    () = respond.closed() => None,
                };
                if let Some(answer) = frames.and_then(decode) {
                    let _ = respond.send(answer);
                }
            });
        }
        answer
    }

    /// Passes the peers' questions of this kind to `answer` from now on. It must not block. Returns
    /// `false`, and has no effect, if the kind has a responder already.
    pub fn answer_questions(
        &self,
        kind: RequestKind,
        answer: impl Fn(Bytes) -> Option<Answering> + Send + 'static,
    ) -> bool {
        let mut responders = self.shared.listeners.responders();
        let is_first = responders.iter().all(|responder| responder.kind != kind);
        if is_first {
            responders.push(Responder { kind, answer: Box::new(answer) });
        }
        is_first
    }
}
