//! Drops what members of a test send across a partition.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_net::transport::{
    AskedState, CopiesRequest, HostedPeer, Notice, OutgoingSnapshot, PeerStatus, PeerTransport,
    Transport,
};
use quorate_raft::{Configuration, Envelope, NodeId};
use tokio::sync::oneshot;

/// The members of a test that are cut off.
#[derive(Debug, Default)]
pub(crate) struct Partition(Mutex<Sides>);

#[derive(Debug, Default)]
pub(super) struct Sides {
    /// They reach only each other.
    pub(super) apart: BTreeSet<NodeId>,
    /// It reaches no member, because it is about to stop.
    pub(super) silenced: Option<NodeId>,
}

impl Partition {
    pub(super) fn sides(&self) -> MutexGuard<'_, Sides> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The connections of a member. Outside of tests, it has no partition, and changes nothing.
pub(crate) struct Partitioned {
    pub(crate) peers: PeerTransport,
    pub(crate) own: NodeId,
    pub(crate) partition: Option<Arc<Partition>>,
}

impl Partitioned {
    fn reaches(&self, peer: NodeId) -> bool {
        self.partition.as_ref().is_none_or(|partition| {
            let Sides { apart, silenced } = &*partition.sides();
            *silenced != Some(self.own) && apart.contains(&self.own) == apart.contains(&peer)
        })
    }
}

impl Transport for Partitioned {
    fn send(&self, mut messages: Vec<Envelope>) {
        messages.retain(|message| self.reaches(message.to));
        self.peers.send(messages);
    }

    fn configure(&self, configuration: &Configuration) {
        self.peers.configure(configuration);
    }

    fn committed(&self, version: u64) {
        self.peers.committed(version);
    }

    fn configuration_received(&self, configuration: Configuration) {
        self.peers.configuration_received(configuration);
    }

    fn connected(&self) -> Vec<NodeId> {
        self.peers.connected().into_iter().filter(|peer| self.reaches(*peer)).collect()
    }

    fn send_snapshot(&self, to: NodeId, snapshot: Box<dyn OutgoingSnapshot>) -> bool {
        self.reaches(to) && self.peers.send_snapshot(to, snapshot)
    }

    fn send_notice(&self, to: NodeId, notice: Notice) -> bool {
        self.reaches(to) && self.peers.send_notice(to, notice)
    }

    fn ask_status(&self, peer: NodeId, respond: oneshot::Sender<PeerStatus>) {
        if self.reaches(peer) {
            self.peers.ask_status(peer, respond);
        }
    }

    fn ask_copies(&self, peer: NodeId, request: CopiesRequest) {
        if self.reaches(peer) {
            self.peers.ask_copies(peer, request);
        }
    }

    fn ask_state(&self, peer: NodeId) -> Option<AskedState> {
        self.reaches(peer).then(|| self.peers.ask_state(peer))?
    }

    fn hosted_peer(&self, peer: NodeId) -> Option<HostedPeer> {
        self.reaches(peer).then(|| self.peers.hosted_peer(peer))?
    }

    fn stop_snapshots(&self) {
        self.peers.stop_snapshots();
    }
}
