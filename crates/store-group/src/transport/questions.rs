//! The questions between the key-value stores of two members: asks them, and queues those of peers
//! for the tasks that answer them.

use quorate_kv::LeaseMessage;
use quorate_net::transport::{RequestKind, TransportConfig};
use quorate_raft::{LogIndex, NodeId};
use quorate_raft_runtime::{Handle, HostedMachine};
use tokio::sync::{mpsc, oneshot};

use super::checksums::{self, ChecksumQuestion, ChecksumRequests, Checksums};
use super::console::{self, ConsoleRequest};
use super::lease;

/// What the store of a member says to its peers, and hears from them.
///
/// The receiver of an answer fails if there will be none. It has no timeout; dropping it cancels the
/// question.
///
/// A queue holds up to `waiting_max` messages or questions. It drops what arrives while it is full, or not
/// yet open. Each queue has one receiver, so a second call returns `None`.
pub trait Questions {
    /// Sends a lease message to a peer. Returns whether there was a connection and room for it. It
    /// may still be lost.
    fn send_lease_message(&self, to: NodeId, message: &LeaseMessage) -> bool;

    /// Opens the queue of the peers' lease messages.
    fn lease_messages(&self, waiting_max: usize) -> Option<mpsc::Receiver<(NodeId, LeaseMessage)>>;

    /// Asks a peer for the checksums of its keys.
    fn ask_checksums(
        &self,
        peer: NodeId,
        question: ChecksumQuestion,
    ) -> oneshot::Receiver<Checksums>;

    /// Asks a peer for the checksum of its registry, users and leases after a committed entry.
    fn ask_state_digest(&self, peer: NodeId, index: LogIndex) -> oneshot::Receiver<u64>;

    /// Opens the queues of the peers' requests for both kinds of checksums.
    fn checksum_requests(&self, waiting_max: usize) -> Option<ChecksumRequests>;

    /// Asks a peer's console.
    fn ask_console(&self, peer: NodeId, question: Vec<u8>) -> oneshot::Receiver<Vec<u8>>;

    /// Opens the queue of the questions of the peers' consoles.
    fn console_requests(&self, waiting_max: usize) -> Option<mpsc::Receiver<ConsoleRequest>>;
}

impl<M: HostedMachine> Questions for Handle<M> {
    fn send_lease_message(&self, to: NodeId, message: &LeaseMessage) -> bool {
        self.send_notice(to, lease::encode(message))
    }

    fn lease_messages(&self, waiting_max: usize) -> Option<mpsc::Receiver<(NodeId, LeaseMessage)>> {
        let (queue, messages) = mpsc::channel(waiting_max);
        let leases_max = TransportConfig::default().message_items_max;
        let is_first = self.read_notices(move |from, notice| {
            let _ = queue.try_send((from, lease::decode(notice, leases_max)?));
            Ok(())
        });
        is_first.then_some(messages)
    }

    fn ask_checksums(
        &self,
        peer: NodeId,
        question: ChecksumQuestion,
    ) -> oneshot::Receiver<Checksums> {
        self.ask(peer, checksums::request(question), checksums::decode)
    }

    fn ask_state_digest(&self, peer: NodeId, index: LogIndex) -> oneshot::Receiver<u64> {
        self.ask(peer, checksums::digest_request(index), checksums::decode_digest)
    }

    fn checksum_requests(&self, waiting_max: usize) -> Option<ChecksumRequests> {
        let (keys, of_keys) = mpsc::channel(waiting_max);
        let (state, of_state) = mpsc::channel(waiting_max);
        let answer = move |question| checksums::answer(question, &keys, &state);
        let is_first = self.answer_questions(RequestKind::Checksums, answer);
        is_first.then_some(ChecksumRequests { of_keys, of_state })
    }

    fn ask_console(&self, peer: NodeId, question: Vec<u8>) -> oneshot::Receiver<Vec<u8>> {
        self.ask(peer, console::request(question), console::decode)
    }

    fn console_requests(&self, waiting_max: usize) -> Option<mpsc::Receiver<ConsoleRequest>> {
        let (queue, requests) = mpsc::channel(waiting_max);
        let answer = move |question| console::answer(question, &queue);
        self.answer_questions(RequestKind::Console, answer).then_some(requests)
    }
}
