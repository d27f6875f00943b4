//! Starts a member's connections, and passes its messages and questions to them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_raft::{Configuration, Envelope, NodeId};
use tokio::sync::oneshot;

use super::config::{Links, PeerIdentity, PeerListener, TransportConfig};
use super::copies::{self, CopiesRequest};
use super::hosted::HostedPeer;
use super::inbound::Inbound;
use super::inbox::Inbox;
use super::known::Known;
use super::notice::Notice;
use super::outbox::{AskedState, Transport};
use super::peer_status::{self, PeerStatus};
use super::peers::Peers;
use super::request::{self, Answering, Request};
use super::snapshot::state::OutgoingSnapshot;
use super::snapshot::{PeerState, SnapshotSender};
use crate::url::Url;

/// The connections of one member to its peers.
pub struct PeerTransport {
    peers: Peers,
    pub(super) inbound: Arc<Inbound>,
    pub(super) snapshots: SnapshotSender,
    known: Mutex<Known>,
}

impl PeerTransport {
    /// Starts to listen, and to connect to the members of `configuration`, which is used until the
    /// log has a later one. Must be called within a tokio runtime. All connections end with it.
    pub fn start(
        config: &TransportConfig,
        links: &Links,
        identity: PeerIdentity,
        configuration: &Configuration,
        listeners: Vec<PeerListener>,
        inbox: &Arc<dyn Inbox>,
    ) -> Self {
        let inbound =
            Inbound::new(config.clone(), links.clone(), identity, configuration, Arc::clone(inbox));
        inbound.restores.learn(identity, configuration);
        let transport = Self {
            peers: Peers::new(Arc::clone(&inbound)),
            inbound,
            snapshots: SnapshotSender::new(Arc::clone(inbox)),
            known: Mutex::new(Known::new(identity, config.told_members_max, configuration)),
        };
        transport.apply(&transport.lock_known());
        tokio::spawn(transport.peers.clone().stop_when_superseded());
        for listener in listeners {
            tokio::spawn(Arc::clone(&transport.inbound).listen(listener));
        }
        transport
    }

    fn lock_known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn apply(&self, known: &Known) {
        let members = known.combined();
        self.inbound.configure(members.clone(), known);
        self.peers.configure(known, &members);
    }
}

impl Transport for PeerTransport {
    fn send(&self, messages: Vec<Envelope>) {
        self.peers.send(messages);
    }

    fn configure(&self, configuration: &Configuration) {
        let mut known = self.lock_known();
        let former_urls = known.own_urls();
        known.set_logged(configuration.clone());
        self.inbound.restores.learn(self.inbound.identity, configuration);
        if let Some(history) = &self.inbound.history {
            history.configure(configuration);
        }
        self.apply(&known);
        // A peer that cannot answer its leader gets no entries, so not the leader's new URL either.
        if former_urls.zip(known.own_urls()).is_some_and(|(former, own)| former != own) {
            self.peers.send_roster();
        }
    }

    fn committed(&self, version: u64) {
        self.inbound.committed(version);
    }

    fn configuration_received(&self, configuration: Configuration) {
        let mut known = self.lock_known();
        let version = configuration.version;
        if known.receive(configuration) {
            tracing::info!(version, "received a newer member list from a peer");
            self.apply(&known);
        }
    }

    fn seek_at(&self, peer: NodeId, url: Url) {
        self.peers.seek_at(peer, url);
    }

    fn found_elsewhere(&self) -> Vec<NodeId> {
        self.peers.found_elsewhere()
    }

    fn connected(&self) -> Vec<NodeId> {
        self.peers.connected()
    }

    fn send_snapshot(&self, to: NodeId, snapshot: Box<dyn OutgoingSnapshot>) -> bool {
        self.peers.dialer(to).is_some_and(|dialer| {
            self.snapshots.send(dialer, snapshot);
            true
        })
    }

    fn send_notice(&self, to: NodeId, notice: Notice) -> bool {
        self.peers.send_notice(to, notice)
    }

    fn ask(&self, peer: NodeId, request: Request) -> Option<Answering> {
        Some(Box::pin(request::ask(self.peers.connected_dialer(peer)?, request)))
    }

    fn ask_status(&self, peer: NodeId, respond: oneshot::Sender<PeerStatus>) {
        self.peers.ask(peer, |dialer| peer_status::ask(dialer, respond));
    }

    fn ask_copies(&self, peer: NodeId, request: CopiesRequest) {
        self.peers.ask(peer, |dialer| copies::ask(dialer, None, request));
    }

    fn ask_state(&self, peer: NodeId) -> Option<AskedState> {
        Some(Box::pin(PeerState::ask_with(self.peers.dialer(peer)?)))
    }

    fn hosted_peer(&self, peer: NodeId) -> Option<HostedPeer> {
        self.peers.hosted(peer)
    }

    fn stop_snapshots(&self) {
        self.snapshots.stop_all();
    }
}
