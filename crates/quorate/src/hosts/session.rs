//! What the replicas of a host share between one opening of their log and its end.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_net::description::Description;
use quorate_net::mark::OwnMark;
use quorate_raft::{Configuration, NodeId};
use quorate_raft_runtime::hosted::{HostNumber, HostedGroups};
use quorate_raft_runtime::upkeep::DataPaths;
use tokio::sync::watch;

use super::Placement;
use super::catalog::{Catalog, Record, Stage};
use crate::config::Config;
use crate::group;
use crate::machine::Machine;
use crate::member::Member;
use crate::metrics::Metrics;
use crate::replicated::Replicated;

/// The catalog together with the hosts' addresses.
#[derive(Default)]
pub(super) struct View {
    pub(super) catalog: Catalog,
    /// The members of the hosts' own group.
    pub(super) hosts: Configuration,
}

impl View {
    /// `None` on a host that waits for the catalog of a peer.
    pub(super) fn of(root: &Replicated<Catalog>) -> Option<Self> {
        let (catalog, hosts) = (&root.state.machine, &root.state.ledger.configuration);
        (!root.snapshots.is_lost()).then(|| Self { catalog: catalog.clone(), hosts: hosts.clone() })
    }

    fn host_of(&self, replica: NodeId) -> Option<&quorate_raft::Member> {
        self.hosts.members.get(&self.catalog.host_of(replica)?)
    }

    /// What the configuration of a replica's group says about it. `None` if its disk is gone.
    pub(super) fn member_record(&self, replica: NodeId) -> Option<quorate_raft::Member> {
        let peer_urls = Description::of(self.host_of(replica)?).peer_urls;
        let context = Description { peer_urls, ..Description::default() }.encode();
        Some(quorate_raft::Member { incarnation: 0, context })
    }

    pub(super) fn placement(&self, name: &str, record: &Record) -> Placement {
        let hosts = record.wanted.iter().filter_map(|&id| self.host_of(NodeId(id)));
        let mut hosts = Vec::from_iter(hosts.map(group::address));
        hosts.sort();
        Placement { name: name.to_owned(), hosts, is_moving: record.stage == Stage::Moving }
    }
}

pub(super) struct Session<M: Machine> {
    pub(super) config: Arc<Config>,
    pub(super) root: Member<Catalog>,
    pub(super) groups: HostedGroups<Replicated<M>>,
    pub(super) paths: DataPaths,
    pub(super) mark: Arc<OwnMark>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) view: watch::Receiver<Arc<View>>,
    /// The replicas whose logs may be outdated copies, and have yet to catch up with their promises.
    pub(super) doubted: Mutex<BTreeSet<NodeId>>,
}

impl<M: Machine> Session<M> {
    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }

    pub(super) fn doubted(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.doubted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Doubts the replicas in the first confirmed catalog of a copy. The original cannot have had later ones.
    pub(super) fn begin_doubt(&self, view: &View, own: HostNumber) {
        let listed =
            view.catalog.groups.values().filter(|it| !it.is_removed()).flat_map(|it| it.replicas());
        let mut doubted = self.doubted();
        doubted.extend(listed.filter(|&it| HostNumber::of(it) == own));
        if doubted.is_empty() {
            self.mark.end_doubt();
        }
    }

    pub(super) fn doubts(&self, replica: NodeId) -> bool {
        self.doubted().contains(&replica)
    }

    /// The replica remembers its promises, or is gone.
    pub(super) fn trust(&self, replica: NodeId) {
        let mut doubted = self.doubted();
        if doubted.remove(&replica) && doubted.is_empty() {
            self.mark.end_doubt();
            tracing::info!("the groups of this host are no longer doubtful");
        }
    }
}
