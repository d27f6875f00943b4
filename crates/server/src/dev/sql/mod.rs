//! The database nodes of `quorate dev --sql`, of `quorate demo` and of stories. Each is an ordinary
//! `quorate sql start`. Its peers reach it through a relay, which causes the faults of the network.

mod doctor;
mod faults;
mod model;
mod ports;
mod process;
mod relay;
mod report;
mod session;
mod survey;

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::DevError;
use super::faults::ActionError;
use super::state::io_error;
pub(crate) use doctor::Diagnosis;
pub(super) use model::{Model, Node};
pub(super) use ports::{FIRST_PORT, FIRST_PORT_MAX};
use ports::{Reserved, address};
pub(super) use session::Session;
pub(super) use survey::{Range, Survey};

pub(super) const DIRECTORY: &str = "sql-nodes";
pub(super) const NODES_MAX: usize = 9;
const PROBE_PAUSE: Duration = Duration::from_millis(200);
/// How long a stop waits for the demo's load. Without a quorum, a statement does not end.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(3);

pub(super) struct Settings {
    pub(super) program: PathBuf,
    pub(super) directory: PathBuf,
    pub(super) locale: Option<String>,
    /// The preferred SQL port of the first node; 0 for free ports.
    pub(super) first_port: u16,
    /// The zone of each founder; empty for none.
    pub(super) zones: [&'static str; ports::FOUNDERS],
    /// Whether the terminal shows what happens to the processes.
    pub(super) prints_news: bool,
}

/// A running database.
pub(super) struct Database {
    settings: Settings,
    model: watch::Sender<Model>,
    tasks: Mutex<JoinSet<()>>,
    /// A survey that overtook another would show moves that never happened.
    survey_turn: tokio::sync::Mutex<()>,
    /// The demo's load holds this while it has work on a node.
    pub(super) load_turn: tokio::sync::Mutex<()>,
}

impl Database {
    /// Starts the nodes of the directory, or three new ones.
    pub(super) fn start(settings: Settings) -> Result<Arc<Self>, DevError> {
        let directory = &settings.directory;
        fs::create_dir_all(directory).map_err(|error| io_error(directory, error))?;
        let reserved = ports::reserve_all(directory, settings.first_port)?;
        let (model, tasks, survey_turn, load_turn) = Default::default();
        let database = Arc::new(Self { settings, model, tasks, survey_turn, load_turn });
        for (position, ports) in reserved.into_iter().enumerate() {
            database.launch(ports, database.settings.zones.get(position).unwrap_or(&""));
        }
        database.spawn(Arc::clone(&database).found());
        database.spawn(survey::keep_current(Arc::clone(&database)));
        Ok(database)
    }

    /// Starts a new node, and returns its position.
    pub(super) fn add(self: &Arc<Self>, zone: &'static str) -> Result<usize, ActionError> {
        let mut peers =
            self.read(|model| Vec::from_iter(model.nodes.iter().map(|node| node.ports.peer)));
        let position = peers.len();
        if position >= NODES_MAX {
            return Err(ActionError::TooManyNodes);
        }
        // Nodes get their numbers in the order in which they join, and the names should match.
        if let Some(name) =
            self.read(|model| Some(model.nodes.iter().find(|node| !node.has_joined)?.name.clone()))
        {
            return Err(ActionError::StillJoining(name));
        }
        let reserved = Reserved::choose(self.settings.first_port, position, None)?;
        peers.push(reserved.ports.peer);
        ports::store(&self.settings.directory, &peers)?;
        self.launch(reserved, zone);
        Ok(position)
    }

    fn launch(self: &Arc<Self>, reserved: Reserved, zone: &'static str) {
        let position = self.read(|model| model.nodes.len());
        self.change(|model| model.nodes.push(Node::new(position, zone, reserved.ports)));
        self.spawn(relay::serve(Arc::clone(self), position, reserved.relay));
        self.spawn(process::keep_running(Arc::clone(self), position));
    }

    /// A founding may be repeated.
    async fn found(self: Arc<Self>) {
        let first = self.read(|model| address(model.nodes[0].ports.inner));
        while !self.read(|model| model.nodes.iter().any(|node| node.has_joined)) {
            sleep(PROBE_PAUSE).await;
            let init = process::command(&self, &["init", "--peer-address", &first]).status();
            if init.await.is_ok_and(|status| status.success()) {
                return;
            }
        }
    }

    /// Stops the nodes, and waits for them.
    pub(super) async fn stop(&self) {
        // A node with a running statement would outlive the others, and log the loss of its quorum.
        let _no_load = tokio::time::timeout(LOAD_WAIT_MAX, self.load_turn.lock()).await;
        self.change(|model| model.is_stopping = true);
        self.until(|model| model.nodes.iter().all(|node| node.process.is_none())).await;
        let mut tasks = std::mem::take(&mut *self.tasks());
        tasks.shutdown().await;
    }

    /// Runs a task until the database has stopped.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks().spawn(task);
    }

    fn tasks(&self) -> MutexGuard<'_, JoinSet<()>> {
        self.tasks.lock().expect("no holder panics")
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Model) -> T) -> T {
        read(&self.model.borrow())
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut Model)) {
        self.model.send_modify(change);
    }

    /// Waits until the condition holds.
    pub(super) async fn until(&self, condition: impl Fn(&Model) -> bool) {
        // The channel cannot close, because this is its sender.
        let _ = self.model.subscribe().wait_for(condition).await;
    }
}
