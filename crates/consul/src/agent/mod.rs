//! The agent: the services and checks that are registered at this member. They are in a file, so they
//! outlive restarts and need no leader. The catalog gets copies.

mod admission;
mod checks;
mod definition;
mod descriptors;
pub(crate) mod endpoints;
mod file;
pub(crate) mod information;
pub(crate) mod monitor;
mod plan;
mod probes;
mod registrations;
mod synchronization;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use checks::{Reported, RunningCheck};
pub(crate) use definition::CheckDefinition;
pub(crate) use descriptors::Descriptors;
pub use file::StateError;
pub use monitor::LogMonitor;
pub(crate) use registrations::Registrations;
pub(crate) use synchronization::synchronize;

use crate::acl;
use crate::consul::{Consul, StartError};
use crate::http::{Call, RIGHTS_AGE_MAX, Refusal};
use crate::settings::Settings;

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
}

/// The services, and the checks with their results, at one moment.
struct Contents {
    registrations: Arc<Registrations>,
    checks: Vec<Reported>,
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
            descriptors: Descriptors::default(),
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

    fn contents(&self) -> Contents {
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
}

/// Starts the checks of a loaded agent.
pub(crate) fn start_checks(consul: &Arc<Consul>) {
    checks::update(consul, &consul.agent.registrations());
    consul.agent.running().values().for_each(RunningCheck::mark_as_restarted);
}

/// Changes the registrations durably, or not at all. Then waits briefly for the catalog. The change of
/// a client must be within its rights and the limits.
async fn change(
    consul: &Arc<Consul>,
    mut client: Option<Call>,
    edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
) -> Result<(), Refusal> {
    let (own, began) = (Arc::clone(consul), Instant::now());
    // In a task, so that file and memory agree even if the client disconnects.
    let changed = tokio::spawn(async move {
        let agent = &own.agent;
        let _only_writer = agent.changing.lock().await;
        if let Some(call) =
            client.as_mut().filter(|it| it.rights.is_enforced() && began.elapsed() > RIGHTS_AGE_MAX)
        {
            call.rights = acl::rights_of(call).await?;
        }
        let (before, directory) = (agent.registrations(), agent.directory.clone());
        let store = move || {
            let mut after = Registrations::clone(&before);
            edit(&mut after)?;
            if after == *before {
                return Ok(None);
            }
            if let Some(call) = &client {
                admission::check_change(call, &before, &after)?;
            }
            file::store(&directory, &after).map_err(Refusal::failed).map(|()| Some(after))
        };
        if let Some(after) = spawn_blocking(store).await.map_err(Refusal::failed)?? {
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
