//! The state of the process, which its ports show.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use quorate_disk::Reserve;
use quorate_net::mark::OwnMark;
use quorate_process::browser::Sites;
use quorate_range_cluster::{Input, Node, Sickness};
use quorate_range_placement::{LevelTooLow, NodeNumber, NodeRecord, Roster};
use tokio::sync::Notify;

use crate::address::Address;
use crate::admin::bundle::Journal;
use crate::copies::Copies;
use crate::directory::Directory;
use crate::driver::{Event, Events};
use crate::error::NodeError;
use crate::flags::StartFlags;
use crate::founding::other_clusters::OtherClusters;
use crate::founding::{Obstacle, Profile, Recall, Standing};
use crate::healing::Salvages;
use crate::hello::Dialer;
use crate::metrics::Metrics;
use crate::moves::Withheld;
use crate::node_file::NodeFile;
use crate::replacement::Replacement;
use crate::serving_layer::ServingLayer;
use crate::tasks::in_pool;

/// How long a request of `init` counts. A command that has given up must not found a cluster later.
const INIT_LIFETIME: Duration = Duration::from_secs(3);

pub(crate) struct Shared {
    pub(crate) flags: Arc<StartFlags>,
    pub(crate) serving_layer: Arc<dyn ServingLayer>,
    pub(crate) directory: Directory,
    /// Room for a quota that the file system does not show.
    pub(crate) reserve: Arc<Reserve>,
    pub(crate) dialer: Dialer,
    pub(crate) sites: Sites,
    /// The cluster that the log names, if this directory was separated from it.
    pub(crate) log_cluster: Option<u64>,
    pub(crate) metrics: Metrics,
    pub(crate) journal: Journal,
    pub(crate) state: Mutex<State>,
    /// Signals a new roster, a node of another cluster, and opened data.
    pub(crate) news: Notify,
}

#[derive(Clone)]
pub(crate) struct State {
    pub(crate) profile: Profile,
    /// Its roster may be later than the stored one.
    pub(crate) file: NodeFile,
    pub(crate) last_init: Option<Instant>,
    /// Whether it has searched for a running cluster, and has found no sign of one.
    pub(crate) awaits_init: bool,
    pub(crate) recall: Option<Recall>,
    pub(crate) other_clusters: OtherClusters,
    /// Members that have shown another address than the roster's. The change of the roster needs a
    /// quorum, which may need them.
    pub(crate) moved: BTreeMap<NodeNumber, Address>,
    pub(crate) withheld: Withheld,
    /// Members at whose address a release before 0.5.0 has answered the latest call.
    pub(crate) unsupported: BTreeSet<NodeNumber>,
    /// Set while the cluster is below the level that the serving layer needs.
    pub(crate) level_too_low: Option<LevelTooLow>,
    pub(crate) copies: Copies,
    pub(crate) data: Data,
    pub(crate) replacement: Replacement,
    pub(crate) is_stopping: bool,
    pub(crate) reopenings: u64,
    pub(crate) salvages: Salvages,
}

#[derive(Clone)]
pub(crate) enum Data {
    Closed,
    /// Closed, because a write found the disk full.
    NoSpace,
    /// Closed until the cluster replaces the node.
    Damaged {
        damage: String,
        obstacle: Option<Obstacle>,
    },
    Open {
        node: Node,
        events: Events,
    },
}

impl State {
    pub(crate) fn new(profile: Profile, file: NodeFile, copies: Copies) -> Self {
        let (last_init, recall, other_clusters, moved, is_stopping, reopenings) =
            Default::default();
        let data = Data::Closed;
        let mut state = Self {
            profile,
            file,
            last_init,
            awaits_init: false,
            recall,
            other_clusters,
            moved,
            withheld: Withheld::default(),
            unsupported: BTreeSet::new(),
            level_too_low: None,
            copies,
            data,
            replacement: Replacement::Done,
            is_stopping,
            reopenings,
            salvages: Salvages::default(),
        };
        state.update_profile();
        state
    }

    pub(crate) fn node(&self) -> Option<&Node> {
        match &self.data {
            Data::Open { node, .. } => Some(node),
            Data::Closed | Data::NoSpace | Data::Damaged { .. } => None,
        }
    }

    /// A node that has withdrawn reaches no peer, so it would report an outage that does not exist.
    pub(crate) fn serving_node(&self) -> Option<&Node> {
        self.node().filter(|node| !matches!(node.sickness(), Some(Sickness::Withdrawn(_))))
    }

    fn update_profile(&mut self) {
        self.profile.incarnation = self.file.incarnation;
        self.profile.release.required = self.file.required_level();
        if let Some(seat) = self.file.seat() {
            self.profile.standing = Standing::Founded(Arc::clone(&seat.roster));
        }
    }
}

impl Shared {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }

    pub(crate) fn mark(&self) -> Arc<OwnMark> {
        Arc::clone(&self.state().copies.mark)
    }

    pub(crate) fn profile(&self) -> Profile {
        let state = self.state();
        let mut profile = state.profile.clone();
        if let Standing::Waiting { has_init, .. } = &mut profile.standing {
            *has_init = state.last_init.is_some_and(|at| at.elapsed() < INIT_LIFETIME);
        }
        profile
    }

    /// The latest roster of a node that has entered its cluster.
    pub(crate) fn roster(&self) -> Arc<Roster> {
        Arc::clone(self.state().profile.roster().expect("the node has a cluster"))
    }

    /// Where a member was last seen. The roster learns of a move later.
    pub(crate) fn address_of(&self, node: &NodeRecord) -> Option<Address> {
        let state = self.state();
        if node.incarnation == state.file.incarnation {
            return Some(state.profile.address.clone());
        }
        state.moved.get(&node.number).cloned().or_else(|| node.address.parse().ok())
    }

    /// Takes over the later parts of a roster, and passes them to the core.
    pub(crate) fn learn(&self, roster: &Roster) {
        let mut state = self.state();
        let Some(later) = state.profile.roster().and_then(|it| it.updated_by(roster)) else {
            return;
        };
        state.file.learn(&later);
        state.update_profile();
        if let (Data::Open { events, .. }, Ok(())) = (&state.data, state.file.check()) {
            events.send(Event::Input(Input::Roster(Arc::new(later))));
        }
        self.news.notify_waiters();
    }

    /// Stores the latest roster, with this change of the node's file.
    pub(crate) async fn store(
        self: &Arc<Self>,
        change: impl FnOnce(&mut NodeFile) + Send + 'static,
    ) -> Result<(), NodeError> {
        let (shared, roster) = (Arc::clone(self), self.profile().roster().cloned());
        let change = move |file: &mut NodeFile| {
            roster.inspect(|roster| file.learn(roster));
            change(file);
        };
        self.adopt(in_pool(move || shared.directory.update(change)).await?);
        Ok(())
    }

    /// Shows a file that was just stored.
    pub(crate) fn adopt(&self, mut file: NodeFile) {
        let mut state = self.state();
        state.profile.roster().inspect(|roster| file.learn(roster));
        state.file = file;
        state.update_profile();
    }

    /// Waits for a condition that only `news` can bring about.
    pub(crate) async fn until<T>(&self, found: impl Fn(&State) -> Option<T>) -> T {
        loop {
            let news = self.news.notified();
            if let Some(found) = found(&self.state()) {
                return found;
            }
            news.await;
        }
    }

    /// Waits for a roster that differs from this one.
    pub(crate) async fn roster_after(&self, known: &Arc<Roster>) -> Arc<Roster> {
        self.until(|state| state.profile.roster().filter(|it| *it != known).cloned()).await
    }
}
