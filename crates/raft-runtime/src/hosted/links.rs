//! Connects hosted replicas with the connections of the root member, in both directions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use quorate_net::transport::{
    AskedState, CopiesRequest, HostedInbox, HostedPeer, Inbox as _, OutgoingSnapshot, Transport,
    entry_bytes,
};
use quorate_raft::{Configuration, Envelope, NodeId};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::core::Input;
use super::notices::Notice;
use super::{Common, HostNumber};
use crate::config::HostedMachine;

/// Inputs that may wait when a message arrives, and the bytes of their entries. Further messages are
/// dropped, as on a network.
const MESSAGES_WAITING_MAX: usize = 1 << 17;
const BYTES_WAITING_MAX: usize = 192 << 20;
/// Questions of repairs that a host asks at a time. Each takes a connection.
const QUESTIONS_MAX: usize = 4;
/// A repair repeats a question that has waited this long.
const QUESTION_WAIT_MAX: Duration = Duration::from_secs(2);

/// The ways to the other hosts.
pub(super) struct Routes {
    root: Weak<dyn Transport>,
    /// The reachable hosts, with their IDs in the root group.
    members: Mutex<BTreeMap<HostNumber, NodeId>>,
    /// The messages of the present step.
    outbox: Mutex<Vec<Envelope>>,
    questions: Arc<Semaphore>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Routes {
    pub(super) fn new(root: Weak<dyn Transport>) -> Self {
        let (members, outbox) = Default::default();
        Self { root, members, outbox, questions: Arc::new(Semaphore::new(QUESTIONS_MAX)) }
    }

    pub(super) fn members(&self) -> MutexGuard<'_, BTreeMap<HostNumber, NodeId>> {
        lock(&self.members)
    }

    pub(super) fn to_member(&self, member: NodeId) -> Option<HostedPeer> {
        self.root.upgrade()?.hosted_peer(member)
    }

    pub(super) fn to_host(&self, host: HostNumber) -> Option<HostedPeer> {
        let member = *self.members().get(&host)?;
        self.to_member(member)
    }

    pub(super) fn connected_members(&self) -> Vec<NodeId> {
        self.root.upgrade().map_or_else(Vec::new, |root| root.connected())
    }

    /// Sends the messages of a step, with one write for each connection.
    pub(super) fn send_outbox(&self) {
        let mut outbox = lock(&self.outbox);
        while let Some(host) = outbox.first().map(|first| HostNumber::of(first.to)) {
            let messages = outbox.extract_if(.., |message| HostNumber::of(message.to) == host);
            // A closed connection would leave them in the outbox.
            let messages = Vec::from_iter(messages);
            if let Some(peer) = self.to_host(host) {
                peer.send(messages);
            }
        }
    }
}

/// The transport of one replica.
pub(super) struct ReplicaLinks<M: HostedMachine> {
    pub(super) own: NodeId,
    /// Weak, because this may wait in a mailbox of the host.
    pub(super) common: Weak<Common<M>>,
    pub(super) members: Mutex<Vec<NodeId>>,
}

impl<M: HostedMachine> ReplicaLinks<M> {
    fn host_of(&self, replica: NodeId) -> Option<HostedPeer> {
        self.common.upgrade()?.routes.to_host(HostNumber::of(replica))
    }
}

impl<M: HostedMachine> Transport for ReplicaLinks<M> {
    fn send(&self, messages: Vec<Envelope>) {
        if let Some(common) = self.common.upgrade() {
            lock(&common.routes.outbox).extend(messages);
        }
    }

    fn configure(&self, configuration: &Configuration) {
        *lock(&self.members) = configuration.members.keys().copied().collect();
    }

    fn connected(&self) -> Vec<NodeId> {
        let mut members = lock(&self.members).clone();
        members.retain(|&member| self.host_of(member).is_some());
        members
    }

    /// The snapshot is only offered. The follower fetches it when its host has time.
    fn send_snapshot(&self, to: NodeId, _: Box<dyn OutgoingSnapshot>) -> bool {
        if let Some(common) = self.common.upgrade() {
            common.inputs.push(Input::OfferSnapshot { leader: self.own, to });
        }
        true
    }

    fn ask_copies(&self, replica: NodeId, request: CopiesRequest) {
        let Some((common, peer)) = self.common.upgrade().zip(self.host_of(replica)) else { return };
        let turn = Arc::clone(&common.routes.questions).acquire_owned();
        common.runtime.spawn(async move {
            if let Ok(_permit) = timeout(QUESTION_WAIT_MAX, turn).await {
                peer.ask_copies(replica, request).await;
            }
        });
    }

    fn ask_state(&self, replica: NodeId) -> Option<AskedState> {
        Some(self.host_of(replica)?.ask_state(replica))
    }
}

impl<M: HostedMachine> HostedInbox for Common<M> {
    fn deliver(&self, peer: NodeId, envelope: Envelope) {
        let (bytes, input) = (entry_bytes(&envelope), Input::Message { peer, envelope });
        let _ = self.inputs.try_push_sized(input, bytes, MESSAGES_WAITING_MAX, BYTES_WAITING_MAX);
    }

    fn deliver_notice(&self, peer: NodeId, body: &[u8]) {
        match Notice::decode(body) {
            Ok(notice) => {
                _ = self.inputs.try_push(Input::Notice { peer, notice }, MESSAGES_WAITING_MAX);
            }
            Err(_) => tracing::debug!("dropped a malformed notice of another host"),
        }
    }

    /// It takes the way of messages, because its answer must follow all that the peer's original has sent.
    fn copies_requested(&self, replica: NodeId, request: CopiesRequest) {
        self.inputs.push(Input::Question { replica, request });
    }

    fn state_requested(&self, replica: NodeId) -> Option<Box<dyn OutgoingSnapshot>> {
        // The receiver reads only the term and the state in the offer, and not its names.
        self.handles().get(&replica)?.state_requested(NodeId(0))
    }

    fn unreachable(&self, peer: NodeId) {
        self.inputs.push(Input::Unreachable(peer));
    }
}
