//! The agent: the services and checks that are registered at this member. They are in a file, so they
//! outlive restarts and need no leader. The catalog gets copies.

mod checks;
mod definition;
pub(crate) mod endpoints;
mod file;
pub(crate) mod information;
pub(crate) mod monitor;
mod probes;
mod registrations;
mod synchronization;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_registry::{Check, Service};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use checks::RunningCheck;
pub(crate) use definition::CheckDefinition;
pub use file::StateError;
pub use monitor::LogMonitor;
pub(crate) use registrations::Registrations;
pub(crate) use synchronization::synchronize;

use crate::consul::{Consul, StartError};
use crate::http::Refusal;
use crate::settings::Settings;

/// How long a request waits for the catalog to follow the agent.
const CATALOG_PATIENCE: Duration = Duration::from_secs(2);

pub(crate) struct Agent {
    directory: PathBuf,
    registrations: watch::Sender<Arc<Registrations>>,
    /// Held while a change is written.
    changing: tokio::sync::Mutex<()>,
    running: Mutex<BTreeMap<String, RunningCheck>>,
    /// Counts the changes that the catalog needs at once.
    wanted: watch::Sender<Wanted>,
    /// The count at the last attempt to update the catalog; `None` before the first.
    attempted: watch::Sender<Option<u64>>,
    leaderless_since: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Default)]
struct Wanted {
    changes: u64,
    /// Counts the requests to compare with the catalog anew.
    comparisons: u64,
}

impl Agent {
    pub(crate) fn load(directory: &Path, settings: &Settings) -> Result<Self, StartError> {
        let mut registrations = file::load(directory)?;
        settings.add_to(&mut registrations)?;
        Ok(Self {
            directory: directory.to_owned(),
            registrations: watch::Sender::new(Arc::new(registrations)),
            changing: tokio::sync::Mutex::default(),
            running: Mutex::default(),
            wanted: watch::Sender::default(),
            attempted: watch::Sender::default(),
            leaderless_since: Mutex::new(Some(Instant::now())),
        })
    }

    pub(crate) fn registrations(&self) -> Arc<Registrations> {
        Arc::clone(&self.registrations.borrow())
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<String, RunningCheck>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All services, and all checks with their current results.
    fn items(&self, node: &str) -> (Vec<Service>, Vec<Check>) {
        let (registrations, running) = (self.registrations(), self.running());
        let services = registrations.services.values().map(|service| service.to_service(node));
        let checks = running.values().map(|check| check.to_check(node, &registrations));
        (services.collect(), checks.collect())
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
}

/// Starts the checks of a loaded agent.
pub(crate) fn start_checks(consul: &Arc<Consul>) {
    checks::update(consul, &consul.agent.registrations());
    consul.agent.running().values().for_each(RunningCheck::mark_as_restarted);
}

/// Changes the registrations durably, or not at all. Then waits briefly for the catalog.
async fn change(
    consul: &Arc<Consul>,
    edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
) -> Result<(), Refusal> {
    let own = Arc::clone(consul);
    // In a task, so that file and memory agree even if the client disconnects.
    let changed = tokio::spawn(async move {
        let agent = &own.agent;
        let _only_writer = agent.changing.lock().await;
        let before = agent.registrations();
        let mut after = Registrations::clone(&before);
        edit(&mut after)?;
        if after != *before {
            file::store(agent.directory.clone(), &after).await.map_err(Refusal::failed)?;
            checks::update(&own, &after);
            agent.registrations.send_replace(Arc::new(after));
            agent.note_change();
        }
        Ok::<_, Refusal>(())
    });
    changed.await.map_err(Refusal::failed)??;
    wait_for_catalog(consul).await;
    Ok(())
}

/// Lets a client find its change in the catalog. Without a leader, the catalog gets it later.
pub(crate) async fn wait_for_catalog(consul: &Consul) {
    let (wanted, mut attempted) =
        (consul.agent.wanted.borrow().changes, consul.agent.attempted.subscribe());
    if consul.knows_leader() {
        let _ = timeout(CATALOG_PATIENCE, attempted.wait_for(|&count| count >= Some(wanted))).await;
    }
}
