//! The agent: the services and checks that are registered at this member. They are in a file, so they
//! outlive restarts and need no leader. The catalog gets copies.

mod checks;
mod file;
mod plan;
mod synchronization;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

pub(crate) use checks::Reported;
use checks::{CheckState, RunningCheck};
pub use file::StateError;
pub(crate) use file::load;
pub(crate) use synchronization::{Synchronizer, own_node};

use crate::formats::GoDuration;
use crate::probes::Descriptors;
use crate::refusal::Refusal;
use crate::registrations::Registrations;
use crate::store::Store;

/// How long a request waits for the catalog to follow the agent.
const CATALOG_PATIENCE: Duration = Duration::from_secs(2);

pub(crate) struct Agent {
    directory: PathBuf,
    registrations: watch::Sender<Arc<Registrations>>,
    /// Held while a change is written.
    changing: tokio::sync::Mutex<()>,
    running: Mutex<BTreeMap<String, RunningCheck>>,
    pub(crate) descriptors: Descriptors,
    /// Counts the changes that the catalog needs at once.
    wanted: watch::Sender<Wanted>,
    /// The count at the last attempt to update the catalog; `None` before the first.
    attempted: watch::Sender<Option<u64>>,
    leaderless_since: Mutex<Option<Instant>>,
    /// The setting `check_deregister_interval_min`.
    deregister_after_min: Option<GoDuration>,
}

/// The services, and the checks with their results, at one moment.
pub(crate) struct Contents {
    pub(crate) registrations: Arc<Registrations>,
    pub(crate) checks: Vec<Reported>,
}

#[derive(Clone, Copy, Default)]
struct Wanted {
    changes: u64,
    /// Counts the requests to compare with the catalog anew.
    comparisons: u64,
}

impl Agent {
    /// An agent whose file is in `directory`. Its checks do not run yet.
    pub(crate) fn new(
        directory: &Path,
        registrations: Registrations,
        deregister_after_min: Option<GoDuration>,
    ) -> Self {
        Self {
            directory: directory.to_owned(),
            registrations: watch::Sender::new(Arc::new(registrations)),
            changing: tokio::sync::Mutex::default(),
            running: Mutex::default(),
            descriptors: Descriptors::default(),
            wanted: watch::Sender::default(),
            attempted: watch::Sender::default(),
            leaderless_since: Mutex::new(Some(Instant::now())),
            deregister_after_min,
        }
    }

    pub(crate) fn registrations(&self) -> Arc<Registrations> {
        Arc::clone(&self.registrations.borrow())
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<String, RunningCheck>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the registrations.
    pub(crate) fn changes(&self) -> watch::Receiver<Arc<Registrations>> {
        self.registrations.subscribe()
    }

    /// The running check with this ID.
    pub(crate) fn check(&self, id: &str) -> Option<CheckState> {
        self.running().get(id).map(|check| check.state.clone())
    }

    pub(crate) fn contents(&self) -> Contents {
        let checks = self.running().values().map(RunningCheck::latest).collect();
        Contents { registrations: self.registrations(), checks }
    }

    fn note_change(&self) {
        self.wanted.send_modify(|wanted| wanted.changes += 1);
    }

    /// Has the agent compare its registrations with the catalog, which was replaced.
    pub(crate) fn note_restore(&self) {
        self.wanted.send_modify(|wanted| {
            *wanted = Wanted { changes: wanted.changes + 1, comparisons: wanted.comparisons + 1 }
        });
    }

    /// Right after a start, waits for the node's registration, which sessions and ACLs need.
    pub(crate) async fn started(&self) {
        if self.attempted.borrow().is_none() {
            let _ = timeout(CATALOG_PATIENCE, self.attempted.subscribe().wait_for(Option::is_some))
                .await;
        }
    }

    /// How long this member has known no leader.
    pub(crate) fn leaderless_for(&self) -> Option<Duration> {
        self.leaderless_since
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .map(|since| since.elapsed())
    }

    /// Starts the checks of a loaded agent.
    pub(crate) fn start_checks(self: &Arc<Self>) {
        checks::update(self, &self.registrations());
        self.running().values().for_each(RunningCheck::mark_as_restarted);
    }

    /// Changes the registrations durably, or not at all.
    pub(crate) async fn change(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
    ) -> Result<(), Refusal> {
        self.change_checked(async { Ok(|_: &Registrations, _: &Registrations| Ok(())) }, edit).await
    }

    /// As [`Agent::change`], for a client. `checker` runs when the change has its turn. Its result
    /// judges the registrations before and after the change.
    pub(crate) async fn change_checked<Check>(
        self: &Arc<Self>,
        checker: impl Future<Output = Result<Check, Refusal>> + Send + 'static,
        edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
    ) -> Result<(), Refusal>
    where
        Check: FnOnce(&Registrations, &Registrations) -> Result<(), Refusal> + Send + 'static,
    {
        let agent = Arc::clone(self);
        // In a task, so that file and memory agree even if the client disconnects.
        let changed = tokio::spawn(async move {
            let _only_writer = agent.changing.lock().await;
            let check = checker.await?;
            let (before, directory) = (agent.registrations(), agent.directory.clone());
            let store = move || {
                let mut after = Registrations::clone(&before);
                edit(&mut after)?;
                if after == *before {
                    return Ok(None);
                }
                check(&before, &after)?;
                file::store(&directory, &after).map_err(Refusal::failed).map(|()| Some(after))
            };
            if let Some(after) = spawn_blocking(store).await.map_err(Refusal::failed)?? {
                checks::update(&agent, &after);
                agent.registrations.send_replace(Arc::new(after));
                agent.note_change();
            }
            Ok(())
        });
        changed.await.map_err(Refusal::failed)?
    }

    /// Lets a client find its change in the catalog. Without a leader, the catalog gets it later.
    pub(crate) async fn wait_for_catalog(&self, store: &Store) {
        let (wanted, mut attempted) = (self.wanted.borrow().changes, self.attempted.subscribe());
        if store.knows_leader() {
            let _ =
                timeout(CATALOG_PATIENCE, attempted.wait_for(|&count| count >= Some(wanted))).await;
        }
    }
}
