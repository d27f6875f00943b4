//! The agent: the services and checks that are registered on this host. They are in a file, so they
//! outlive restarts and need no leader. The catalog gets copies.

mod aliases;
mod checks;
mod file;
mod holdings;
mod plan;
mod rejections;
mod synchronization;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use quorate_consul_catalog::definitions::CheckDefinition;
use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::refusal::Refusal;
use quorate_net::tls::ClientTlsOptions;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::detours::Detours;
use crate::probes::Descriptors;
use crate::registrations::{self, Registrations};
pub use aliases::Reader;
use checks::RunningCheck;
pub use checks::{CheckState, Reported};
use file::Writer;
pub(crate) use file::has_file;
pub use file::load;
use holdings::Difference;
pub use holdings::{Holdings, Subject};
pub use plan::{Contents, Space};
use rejections::Rejections;
pub use rejections::ShownRejection;
pub use synchronization::{Catalog, Enrolled, removed, synchronize};

/// How long a request waits for the catalog to follow the agent.
const CATALOG_PATIENCE: Duration = Duration::from_secs(2);

/// The services and checks of one host.
///
/// One thread must run its changes, its checks, [`Agent::contents`] and [`synchronize`]. They update
/// several fields between two awaits: another thread could see a new service without its checks, and
/// take it for healthy.
pub struct Agent {
    holdings: watch::Sender<Arc<Holdings>>,
    /// Held during a change.
    writer: Arc<tokio::sync::Mutex<Writer>>,
    running: Mutex<BTreeMap<String, RunningCheck>>,
    /// Bounds the sockets and pipes of running checks.
    pub descriptors: Descriptors,
    /// What the catalog needs at once.
    wanted: watch::Sender<Wanted>,
    /// The count of changes at the last attempt to update the catalog; `None` before the first.
    attempted: watch::Sender<Option<u64>>,
    /// Whether `attempted` has a value. Every request asks, so this needs no lock.
    has_attempted: AtomicBool,
    options: Options,
    detours: watch::Sender<Detours>,
    reader: OnceLock<Reader>,
    rejections: Rejections,
}

/// The settings for all checks.
#[derive(Default)]
pub struct Options {
    /// The setting `check_deregister_interval_min`.
    pub deregister_after_min: Option<GoDuration>,
    /// The certificates with which checks connect.
    pub tls: ClientTlsOptions,
}

#[derive(Default)]
struct Wanted {
    changes: u64,
    /// The services that these changes affect; the empty ID stands for the node.
    owners: BTreeSet<String>,
    /// Whether to compare everything with the catalog anew.
    compares: bool,
}

/// A change that a client wants.
pub struct Proposed<'a> {
    /// All registrations before the change.
    pub all: &'a Holdings,
    /// The affected part of them.
    pub before: &'a Registrations,
    /// That part after the change.
    pub after: &'a Registrations,
}

impl Agent {
    /// An agent whose files are in `directory`. Its checks do not run yet.
    pub fn new(directory: &Path, registrations: &Registrations, options: Options) -> Self {
        Self {
            holdings: watch::Sender::new(Arc::new(Holdings::new(registrations))),
            writer: Arc::new(Writer::new(directory).into()),
            running: Mutex::default(),
            descriptors: Descriptors::default(),
            wanted: watch::Sender::default(),
            attempted: watch::Sender::default(),
            has_attempted: AtomicBool::new(false),
            options,
            detours: watch::Sender::default(),
            reader: OnceLock::new(),
            rejections: Rejections::default(),
        }
    }

    /// While this is held, the next change must copy all registrations.
    pub fn registrations(&self) -> Arc<Holdings> {
        Arc::clone(&self.holdings.borrow())
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<String, RunningCheck>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the registrations.
    pub fn changes(&self) -> watch::Receiver<Arc<Holdings>> {
        self.holdings.subscribe()
    }

    /// Takes effect at the next run of each check.
    pub fn set_detours(&self, detours: Detours) {
        self.detours.send_replace(detours);
    }

    /// Where a check goes in place of its own address.
    fn detour_of(&self, check: &CheckDefinition) -> Option<SocketAddr> {
        let detour = self.detours.borrow().get(&check.check_id)?.clone();
        let has_proxy = self.holdings.borrow().services.contains_key(&detour.proxy_id);
        (has_proxy && detour.service_id == check.service_id).then_some(detour.address)
    }

    /// The running check with this ID.
    pub fn check(&self, id: &str) -> Option<CheckState> {
        self.running().get(id).map(|check| check.state.clone())
    }

    /// All services, and all checks with their current results.
    pub fn contents(&self) -> Contents {
        let checks = self.running().values().map(RunningCheck::latest).collect();
        self.rejections.added_to(Contents { registrations: self.registrations(), checks })
    }

    /// The contents of these services; the empty ID stands for the node.
    fn contents_of<'a>(&self, owners: impl IntoIterator<Item = &'a str>) -> Contents {
        let (part, running) = (self.holdings.borrow().of_owners(owners), self.running());
        let checks = part.checks.keys().filter_map(|id| Some(running.get(id)?.latest())).collect();
        self.rejections.added_to(Contents { registrations: Arc::new(Holdings::new(&part)), checks })
    }

    fn note_change(&self, owners: impl IntoIterator<Item = String>) {
        self.wanted.send_modify(|wanted| {
            wanted.changes += 1;
            wanted.owners.extend(owners);
        });
    }

    /// Has the agent compare its node and all its registrations with the catalog.
    pub fn compare_soon(&self) {
        self.wanted
            .send_modify(|wanted| (wanted.changes, wanted.compares) = (wanted.changes + 1, true));
    }

    /// Right after a start, waits for the node's registration, which sessions and ACLs need.
    pub async fn started(&self) {
        if !self.has_attempted.load(Ordering::Acquire) {
            let _ = timeout(CATALOG_PATIENCE, self.attempted.subscribe().wait_for(Option::is_some))
                .await;
        }
    }

    /// Starts the checks of a loaded agent.
    pub fn start_checks(self: &Arc<Self>, reader: Reader) {
        self.reader.get_or_init(|| reader);
        checks::update(self, self.registrations().checks.keys());
        self.running().values().for_each(RunningCheck::mark_as_restarted);
    }

    /// Changes the registrations durably, or not at all. `edit` sees only what the subject affects.
    pub async fn change(
        self: &Arc<Self>,
        subject: Subject,
        edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
    ) -> Result<(), Refusal> {
        self.change_checked(subject, async { Ok(|_: Proposed<'_>| Ok(())) }, edit).await
    }

    /// As [`Agent::change`], for a client. `checker` runs when the change has its turn, and returns
    /// what judges it.
    pub async fn change_checked<Check>(
        self: &Arc<Self>,
        subject: Subject,
        checker: impl Future<Output = Result<Check, Refusal>> + Send + 'static,
        edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
    ) -> Result<(), Refusal>
    where
        Check: FnOnce(Proposed<'_>) -> Result<(), Refusal> + Send + 'static,
    {
        let agent = Arc::clone(self);
        // In a task, so that file and memory agree even if the client disconnects.
        let changed = tokio::spawn(async move {
            let mut writer = Arc::clone(&agent.writer).lock_owned().await;
            let (check, all) = (checker.await?, agent.registrations());
            let store = move || {
                let before = all.excerpt(&subject);
                let mut after = before.clone();
                edit(&mut after)?;
                let Some(difference) = Difference::between(&before, &after) else {
                    return Ok(None);
                };
                registrations::check_size(all.count() - before.count() + after.count())?;
                check(Proposed { all: &all, before: &before, after: &after })?;
                writer.store(&all, &difference).map_err(Refusal::failed)?;
                Ok::<_, Refusal>(Some((difference, writer)))
            };
            if let Some((difference, _only_writer)) =
                spawn_blocking(store).await.map_err(Refusal::failed)??
            {
                let mut owners = BTreeSet::new();
                agent.holdings.send_modify(|all| owners = Arc::make_mut(all).apply(&difference));
                checks::update(&agent, difference.check_ids());
                agent.note_change(owners);
            }
            Ok(())
        });
        changed.await.map_err(Refusal::failed)?
    }

    /// Lets a client find its change in the catalog.
    pub async fn wait_for_catalog(&self) {
        let (wanted, mut attempted) = (self.wanted.borrow().changes, self.attempted.subscribe());
        let _ = timeout(CATALOG_PATIENCE, attempted.wait_for(|&count| count >= Some(wanted))).await;
    }
}
