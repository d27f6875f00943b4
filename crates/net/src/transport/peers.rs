//! The outgoing connections: one to each member of the configuration in force. A removed member
//! stays connected for a while, so that it learns of its removal.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_raft::{Configuration, Envelope, NodeId};
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinSet};

use super::addresses::Addresses;
use super::dial::Dialer;
use super::hosted::HostedPeer;
use super::inbound::{Inbound, ReturnPath};
use super::known::{Known, Standing};
use super::notice::Notice;
use super::outbound::Outbound;
use super::queue::SendQueue;
use super::roster;
use crate::description::Description;
use crate::url::Url;

/// Attempts to send the member list to a connected peer.
const ROSTER_ATTEMPTS_MAX: usize = 10;
/// How long a member that gives way tries to tell its peers.
const TELLING_MAX: Duration = Duration::from_secs(2);

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Peers {
    inbound: Arc<Inbound>,
    runtime: Handle,
    standing: Arc<Standing>,
    peers: Arc<Mutex<BTreeMap<NodeId, Peer>>>,
}

struct Peer {
    dialer: Arc<Dialer>,
    queue: Arc<SendQueue>,
    task: AbortHandle,
    /// Closes the connection of a removed member after a while.
    leaving: Option<AbortHandle>,
}

impl Peer {
    fn dialer(&self) -> Dialer {
        Dialer::clone(&self.dialer)
    }
}

impl Peers {
    /// Must be called within a tokio runtime. The connections end with it.
    pub(super) fn new(inbound: Arc<Inbound>) -> Self {
        let (standing, peers) = (Arc::default(), Arc::default());
        Self { inbound, runtime: Handle::current(), standing, peers }
    }

    /// Connects to the members of `combined`, which is [`Known::combined`].
    pub(super) fn configure(&self, known: &Known, combined: &Configuration) {
        self.standing.update(known);
        let mut peers = self.lock();
        for (&id, member) in &combined.members {
            let addresses = Description::of(member).peer_urls;
            if id == self.inbound.identity.member || addresses.is_empty() {
                continue;
            }
            if let Some(peer) = peers.get_mut(&id) {
                if let Some(leaving) = peer.leaving.take() {
                    leaving.abort();
                }
                peer.dialer.lock_addresses().record(addresses);
            } else {
                peers.insert(id, self.connect(id, addresses));
            }
        }
        for (&id, peer) in peers.iter_mut() {
            if !combined.members.contains_key(&id) && peer.leaving.is_none() {
                peer.leaving = Some(self.disconnect_later(id));
            }
        }
    }

    /// Sends the member list to the connected peers. The others get it when they connect.
    pub(super) fn send_roster(&self) {
        for peer in self.lock().values().filter(|peer| peer.queue.is_connected()) {
            let (dialer, inbound) = (peer.dialer.clone(), Arc::clone(&self.inbound));
            self.runtime.spawn(async move {
                for _ in 0..ROSTER_ATTEMPTS_MAX {
                    if roster::tell(&dialer, &inbound.roster()).await.is_ok() {
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(dialer.config.reconnect_ms_max)).await;
                }
            });
        }
    }

    /// Stops the member once it has given way to another history. Its peers learn of that first,
    /// because the other history may not call them.
    pub(super) async fn stop_when_superseded(self) {
        let Some(history) = &self.inbound.history else { return };
        history.superseded().await;
        let mut telling = JoinSet::new();
        for peer in self.lock().values() {
            let dialer = peer.dialer.clone();
            telling.spawn(async move { dialer.show_history().await });
        }
        let _ = tokio::time::timeout(TELLING_MAX, telling.join_all()).await;
        self.inbound.inbox.forgotten();
    }

    /// Adds the URL that a member without a connection has reported.
    pub(super) fn seek_at(&self, id: NodeId, url: Url) {
        if let Some(peer) = self.lock().get(&id).filter(|peer| !peer.queue.is_connected()) {
            peer.dialer.lock_addresses().report(url);
        }
    }

    /// The connected members that have answered at their reported URLs.
    pub(super) fn found_elsewhere(&self) -> Vec<NodeId> {
        let peers = self.lock();
        let found = peers.iter().filter(|(_, peer)| {
            peer.queue.is_connected() && peer.dialer.lock_addresses().answers_at_reported()
        });
        found.map(|(&id, _)| id).collect()
    }

    fn connect(&self, peer: NodeId, addresses: Vec<Url>) -> Peer {
        let inbound = &self.inbound;
        inbound.links.metrics.know(peer);
        let dialer = Dialer {
            config: inbound.config.clone(),
            links: inbound.links.clone(),
            identity: inbound.identity,
            peer,
            addresses: Arc::new(Mutex::new(Addresses::new(addresses))),
            standing: Arc::clone(&self.standing),
            history: inbound.history.clone(),
        };
        let queue = Arc::new(SendQueue::new(&inbound.config));
        let path = ReturnPath { dialer: dialer.clone(), queue: Arc::clone(&queue) };
        inbound.return_paths().insert(peer, path);
        let outbound = Outbound::new(dialer.clone(), Arc::clone(&queue), Arc::clone(inbound));
        let task = self.runtime.spawn(outbound.run()).abort_handle();
        Peer { dialer: Arc::new(dialer), queue, task, leaving: None }
    }

    fn disconnect_later(&self, id: NodeId) -> AbortHandle {
        let peers = self.clone();
        let task = self.runtime.spawn(async move {
            let wait = Duration::from_millis(peers.inbound.config.leaving_ms_max);
            tokio::time::sleep(wait).await;
            // Another thread may have configured the member again since this task was woken.
            if let Entry::Occupied(peer) = peers.lock().entry(id)
                && peer.get().leaving.is_some()
            {
                peer.remove().task.abort();
                peers.inbound.return_paths().remove(&id);
                peers.inbound.links.metrics.forget(id);
            }
            peers.inbound.close(id);
        });
        task.abort_handle()
    }

    /// Queues the messages. Drops those to unknown peers.
    pub(super) fn send(&self, mut messages: Vec<Envelope>) {
        for (&id, peer) in &*self.lock() {
            if messages.iter().any(|message| message.to == id) {
                peer.queue.push(messages.extract_if(.., |message| message.to == id));
            }
        }
    }

    /// Queues a notice, and returns whether that was possible.
    pub(super) fn send_notice(&self, to: NodeId, notice: Notice) -> bool {
        self.lock().get(&to).is_some_and(|peer| peer.queue.push_notice(notice))
    }

    /// Starts an exchange on a connection of its own. Drops it unless the peer is connected.
    pub(super) fn ask<F>(&self, id: NodeId, exchange: impl FnOnce(Dialer) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let Some(dialer) = self.connected_dialer(id) {
            self.runtime.spawn(exchange(dialer));
        }
    }

    /// `None` unless the peer is connected.
    pub(super) fn connected_dialer(&self, id: NodeId) -> Option<Dialer> {
        let peers = self.lock();
        peers.get(&id).filter(|peer| peer.queue.is_connected()).map(Peer::dialer)
    }

    /// `None` unless the peer is connected.
    pub(super) fn hosted(&self, id: NodeId) -> Option<HostedPeer> {
        let peers = self.lock();
        let Peer { dialer, queue, .. } = peers.get(&id).filter(|peer| peer.queue.is_connected())?;
        Some(HostedPeer { dialer: Arc::clone(dialer), queue: Arc::clone(queue) })
    }

    pub(super) fn dialer(&self, id: NodeId) -> Option<Dialer> {
        self.lock().get(&id).map(Peer::dialer)
    }

    /// The peers with an open connection.
    pub(super) fn connected(&self) -> Vec<NodeId> {
        let peers = self.lock();
        let connected = peers.iter().filter(|(_, peer)| peer.queue.is_connected());
        connected.map(|(&id, _)| id).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Peer>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
