//! Many groups in one process.
//!
//! ```text
//!   Host --calls--> root: a Member whose state is the catalog <--one port--> other hosts
//!    |                 | lists                                       ^
//!    |              keeper --> seats: one for each replica           | messages
//!    `--member()--> Member ----^  `--> quorate_raft_runtime::hosted -'
//! ```
//!
//! The root gives a host the life of any member: founding, joining, TLS, healing, and the defence against
//! copies. To read the code, begin with [`catalog`], and then [`keeper`].

mod arrivals;
mod catalog;
mod changes;
mod files;
mod keeper;
mod moves;
mod seat;
mod seats;
mod session;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use quorate_raft::NodeId;
use quorate_raft_runtime::hosted::{HostNumber, HostedGroups};
use tokio::sync::{Notify, oneshot, watch};

pub use self::arrivals::{Arrival, Arrivals};
use self::catalog::Catalog;
pub use self::files::accept_copied_states;
pub(crate) use self::files::{is_host, paths};
use self::keeper::{Keeper, Shown};
use self::seats::{Members, Seats};
use self::session::View;
use crate::config::Config;
use crate::error::{Error, StartError, Stopped};
use crate::machine::{Machine, StateMachine};
use crate::member::{Failure, Member, Repeat};
use crate::replicated::Replicated;
use crate::snapshots::{OnDisk, SharedKind, in_memory};
use crate::stored::{Stored, StoredMachine};

/// The catalog is small, and changes rarely.
const CATALOG_SNAPSHOT_AFTER_BYTES: u64 = 1 << 20;

/// One process with a member each of many groups. Its members share a directory, a port, a log and a few
/// threads. Clones are cheap, and refer to the same host.
///
/// The hosts together keep the list of groups. Changing it needs a majority of all hosts. A group itself needs
/// only a majority of its own members. Every call works on every host. A change whose future is dropped may
/// still happen.
///
/// The host and its members stop in the background when the last clone is dropped. Call [`stop`](Self::stop)
/// to wait for that.
pub struct Host<M: Machine> {
    shared: Arc<Shared<M>>,
}

struct Shared<M: Machine> {
    root: Member<Catalog>,
    view: watch::Receiver<Arc<View>>,
    members: watch::Receiver<Members<M>>,
    groups: watch::Receiver<Option<HostedGroups<Replicated<M>>>>,
    stopped: watch::Receiver<Option<Stopped>>,
    stop: Arc<Notify>,
}

/// Where the members of a group belong.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Placement {
    /// The name of the group.
    pub name: String,
    /// The addresses of its hosts, in their order as text.
    pub hosts: Vec<String>,
    /// Whether it is still on its way there, after a move or the loss of a disk.
    pub is_moving: bool,
}

/// Opens the state of a group by its name.
pub(crate) type Kinds<M> = Arc<dyn Fn(&Arc<str>) -> SharedKind<M> + Send + Sync>;

pub(crate) fn kinds_in_memory<M: StateMachine>(
    initial: impl Fn(&str) -> M + Send + Sync + 'static,
) -> Kinds<M> {
    let initial = Arc::new(initial);
    Arc::new(move |name| {
        let (initial, name) = (Arc::clone(&initial), Arc::clone(name));
        in_memory(move || initial(&name))
    })
}

pub(crate) fn kinds_on_disk<S: StoredMachine>(
    open: impl Fn(&str, &Path) -> io::Result<S> + Send + Sync + 'static,
) -> Kinds<Stored<S>> {
    let open = Arc::new(open);
    Arc::new(move |name| {
        let (open, name) = (Arc::clone(&open), Arc::clone(name));
        OnDisk::new(move |directory| open(&name, directory))
    })
}

impl<M: StateMachine> Host<M> {
    /// Starts a host, which founds or joins the hosts' own group as a [member](Member::start) would. It then
    /// starts the members of its groups. `initial` gets the name of a group, and creates its state before the
    /// first command.
    ///
    /// # Errors
    /// See [`StartError`]. A later error comes from [`stopped`](Self::stopped). A group that cannot start stops
    /// only its [member](Member::stopped).
    pub async fn start(
        config: Config,
        initial: impl Fn(&str) -> M + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        Self::start_of(config, kinds_in_memory(initial)).await
    }
}

impl<S: StoredMachine> Host<Stored<S>> {
    /// As [`start`](Host::start), for states on disk. `open` gets the name of a group, and the directory of
    /// [`Member::start_stored`].
    ///
    /// # Errors
    /// As there.
    pub async fn start_stored(
        config: Config,
        open: impl Fn(&str, &Path) -> io::Result<S> + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        Self::start_of(config, kinds_on_disk(open)).await
    }
}

impl<M: Machine> Host<M> {
    pub(crate) async fn start_of(mut config: Config, kinds: Kinds<M>) -> Result<Self, StartError> {
        config.is_of_host = true;
        config.check()?;
        let of_root = config
            .clone()
            .snapshot_after_bytes(CATALOG_SNAPSHOT_AFTER_BYTES)
            .command_bytes_max(1 << 20);
        let root = Member::start(of_root, Catalog::default).await?;
        let (view, members, groups, stopped) = Default::default();
        let (shown, stop) = (Shown { view, members, groups, stopped }, Arc::<Notify>::default());
        let shared = Arc::new(Shared {
            root: root.clone(),
            view: shown.view.subscribe(),
            members: shown.members.subscribe(),
            groups: shown.groups.subscribe(),
            stopped: shown.stopped.subscribe(),
            stop: Arc::clone(&stop),
        });
        let (seats, (started, result)) =
            (Seats::new(kinds, shown.members.clone()), oneshot::channel());
        let (config, started, (suspicion, mark, healer)) =
            (Arc::new(config), Some(started), Default::default());
        let keeper = Keeper { config, root, shown, seats, stop, started, suspicion, mark, healer };
        shared.root.shared.timers.runtime().spawn(keeper.run());
        result.await.map_err(|_| StartError::Panicked)??;
        Ok(Self { shared })
    }

    /// This host's member of a group. The call is cheap, and asks no other host if the member exists.
    ///
    /// The member [stops](Stopped::Removed) when its group leaves this host. So get it again for each request.
    ///
    /// # Errors
    /// [`Error::NotHere`] names the hosts to turn to. [`Error::NoGroup`], or as [`Member::read`].
    pub async fn member(&self, group: &str) -> Result<Member<M>, Error> {
        if let Some(member) = self.shared.members.borrow().get(group) {
            return Ok(member.clone());
        }
        Box::pin(self.await_member(group)).await
    }

    /// The member may appear without the catalog's quorum, such as just after a start.
    async fn await_member(&self, group: &str) -> Result<Member<M>, Error> {
        let (root, mut members) = (&self.shared.root, self.shared.members.clone());
        let appearance = async {
            let members = members.wait_for(|all| all.contains_key(group)).await;
            members.map(|all| all[group].clone()).map_err(|_| Error::Stopped)
        };
        let absence = |_| async {
            let view = self.confirmed_view().await.map_err(Failure::Final)?;
            let record = view.catalog.groups.get(group).filter(|it| !it.is_removed());
            let record = record.ok_or_else(|| Failure::Final(Error::NoGroup(group.to_owned())))?;
            if record.wanted.iter().any(|&it| view.catalog.host_of(NodeId(it)) == Some(root.id())) {
                return Err(Failure::Transient(Error::Unavailable));
            }
            let hosts = view.placement(group, record).hosts;
            Err(Failure::Final(Error::NotHere { group: group.to_owned(), hosts }))
        };
        tokio::select! {
            biased;
            member = appearance => member,
            error = root.retry(Repeat::Harmless, absence) => error,
        }
    }

    /// All groups, ordered by name. It has every change that was acknowledged before this call.
    ///
    /// # Errors
    /// As [`Member::read`].
    pub async fn groups(&self) -> Result<Vec<Placement>, Error> {
        let view = self.confirmed_view().await?;
        let groups = view.catalog.groups.iter().filter(|(_, record)| !record.is_removed());
        Ok(groups.map(|(name, record)| view.placement(name, record)).collect())
    }

    /// The address of this host.
    pub fn address(&self) -> &str {
        self.shared.root.address()
    }

    /// The addresses of all hosts, as far as this one knows them.
    pub fn hosts(&self) -> Vec<String> {
        self.shared.root.group().members.into_iter().map(|host| host.address).collect()
    }

    /// As [`Member::metrics`]. The counters are those of all members together. The gauges of leader and entries
    /// describe the hosts' own group.
    pub fn metrics(&self) -> String {
        let Ok(run) = self.shared.root.run() else { return String::new() };
        let stats =
            self.shared.groups.borrow().as_ref().map(HostedGroups::stats).unwrap_or_default();
        let mut registry = Registry::default();
        let mut add = |name, help, value: u64| {
            registry.register(name, help, ConstGauge::new(value.cast_signed()));
        };
        add("quorate_groups", "Members that run on this host", stats.replicas as u64);
        add(
            "quorate_groups_resting",
            "Members that are idle, and send no heartbeats",
            stats.resting as u64,
        );
        add("quorate_groups_log_bytes", "The size of the log that they share", stats.log_bytes);
        run.metrics.text_with(&run.handle.status(), &registry)
    }

    /// Stops the host and all its members, as [`Member::stop`] does. It stays one of the hosts.
    pub async fn stop(&self) -> Stopped {
        self.shared.stop.notify_one();
        self.stopped().await
    }

    /// Waits until the host has stopped, and returns the reason.
    pub async fn stopped(&self) -> Stopped {
        let mut stopped = self.shared.stopped.clone();
        let reason = stopped.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        match reason {
            Some(reason) => reason,
            None => {
                self.shared.root.stop().await;
                Stopped::of(Err(StartError::Panicked))
            }
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.shared.root.id()
    }

    /// Waits until groups can be placed on this host.
    pub(crate) async fn await_enrolment(&self, timeout: Duration) -> Result<HostNumber, Error> {
        self.await_view(timeout, |view| view.catalog.number_of_host(self.id())).await
    }

    /// Waits until `find` finds something in the catalog that this host acts on.
    async fn await_view<T>(
        &self,
        timeout: Duration,
        find: impl Fn(&View) -> Option<T>,
    ) -> Result<T, Error> {
        let mut views = self.shared.view.clone();
        let waiting = async {
            loop {
                if let Some(found) = find(&views.borrow_and_update()) {
                    return Ok(found);
                }
                views.changed().await.map_err(|_| Error::Stopped)?;
            }
        };
        self.shared
            .root
            .shared
            .timers
            .timeout(timeout, waiting)
            .await
            .map_err(|_| Error::TimedOut)?
    }

    async fn confirmed_view(&self) -> Result<View, Error> {
        let run = self.shared.root.confirmed_run().await?;
        run.handle.read_local(View::of).await.ok().flatten().ok_or(Error::Unavailable)
    }
}

impl<M: Machine> Drop for Shared<M> {
    fn drop(&mut self) {
        self.stop.notify_one();
    }
}

impl<M: Machine> Clone for Host<M> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<M: Machine> std::fmt::Debug for Host<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Host").field(&self.address()).finish()
    }
}
