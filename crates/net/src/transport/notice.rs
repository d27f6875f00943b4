//! Short messages between the state machines of two members.

use bytes::Bytes;

/// A message that shares the connection of the heartbeats, so it must be short. It may be lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// How to read the body.
    pub kind: NoticeKind,
    /// In the state machine's encoding. A received body keeps the whole receive buffer alive.
    pub body: Bytes,
}

/// What a notice is. The state machine matches answers with its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoticeKind {
    /// It expects an answer.
    Request,
    /// It answers a request.
    Answer,
}
