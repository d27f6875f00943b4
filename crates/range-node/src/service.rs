//! Opens the data of a founded node and serves it. Opens it again after a failure that can pass.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use quorate_disk::RealDisk;
use quorate_net::random_u64;
use quorate_range_cluster::{Node, Setup, Started};
use quorate_range_placement::{Process, Roster};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::directory::{DirectoryError, RANGES};
use crate::driver::{Driver, Events};
use crate::error::NodeError;
use crate::lanes::Lanes;
use crate::shared::{Data, Shared};
use crate::tasks::{self, Tasks, in_pool};
use crate::{health, peers, space};

/// Repairs in a row after which the disk counts as broken.
const REPAIRS_MAX: u32 = 3;
/// After serving this long, the node forgets earlier failures.
const STABLE_AFTER: Duration = Duration::from_secs(600);
/// The pause after a full disk doubles within these limits. Free space does not show a quota.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// The part of the memory budget that may wait for one slow peer.
const UNSENT_SHARE: usize = 8;

/// Dropping a runtime waits for its threads, which the main thread must not do.
struct TaskThreads(Option<Runtime>);

impl Drop for TaskThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

struct Opened {
    roster: Roster,
    node: Node,
    driver: Driver,
    lanes: Lanes,
    tasks: Arc<Tasks>,
    threads: TaskThreads,
}

pub(crate) async fn keep_serving(shared: &Arc<Shared>) -> Result<Infallible, NodeError> {
    let (mut repairs, mut pause) = (0, PAUSE_MIN);
    loop {
        let began = Instant::now();
        let Err(error) = serve(shared).await;
        if began.elapsed() >= STABLE_AFTER {
            (repairs, pause) = (0, PAUSE_MIN);
        }
        match error {
            NodeError::Host(error) if error.is_no_space() => {
                tracing::error!("{error}. The node continues when the disk has room");
                shared.state().data = Data::NoSpace;
                sleep(pause).await;
                pause = PAUSE_MAX.min(2 * pause);
                // Try without room too: opening removes the files of an unfinished compaction.
                let _ = timeout(PAUSE_MAX, space::room_to_open(shared)).await;
            }
            NodeError::Host(error) if error.needs_restart() && repairs < REPAIRS_MAX => {
                tracing::error!("{error}. Opening the data again; check the disk");
                repairs += 1;
            }
            error => return Err(error),
        }
        shared.state().reopenings += 1;
    }
}

async fn serve(shared: &Arc<Shared>) -> Result<Infallible, NodeError> {
    let opener = Arc::clone(shared);
    let Opened { roster, node, driver, lanes, tasks, mut threads } =
        in_pool(move || open(&opener)).await?;
    let own = node.process().node;
    tracing::info!("serving as node {own} of cluster {:016x}", roster.cluster);
    shared.state().data = Data::Open { node: node.clone(), events: tasks.events.clone() };

    let mut helpers = JoinSet::new();
    helpers.spawn(space::watch(Arc::clone(shared), tasks.events.clone()));
    for peer in roster.nodes.into_iter().filter(|peer| peer.number < own) {
        helpers.spawn(peers::keep_dialing(Arc::clone(shared), peer));
    }
    tasks.handle.spawn(health::log_quorums(node.clone()));
    tasks.handle.spawn(Arc::clone(&shared.guest).run(node));
    let Err(error) = driver.run(&lanes, tasks.epoch).await;

    shared.state().data = Data::Closed;
    drop(helpers);
    if error.is_no_space() || error.needs_restart() {
        // No thread may still use the files when they are opened again.
        in_pool(move || {
            drop(threads.0.take());
            lanes.stop();
        })
        .await;
    }
    Err(error.into())
}

fn open(shared: &Shared) -> Result<Opened, NodeError> {
    let Shared { flags, directory, .. } = shared;
    let vanished = || DirectoryError::Vanished(flags.data_dir.clone());
    let file = directory.read()?.ok_or_else(vanished)?;
    let roster = file.stage.roster().ok_or_else(vanished)?.clone();
    let setup = Setup {
        disk: Arc::new(RealDisk),
        directory: flags.data_dir.join(RANGES),
        process: Process { node: shared.profile().number_in(&roster)?, boot: random_u64() },
        roster,
        config: quorate_range_host::Config::new(flags.memory),
    };
    directory.furnish(file, &setup)?;

    let runtime = tasks::start_threads().map_err(NodeError::Threads)?;
    let (sender, receiver) = mpsc::unbounded_channel();
    let handle = runtime.handle().clone();
    let tasks = Arc::new(Tasks { handle, epoch: Instant::now(), events: Events(sender) });
    let Started { core, workers, node } =
        quorate_range_cluster::start(&setup, flags.cluster_config(), Arc::<Tasks>::clone(&tasks))?;
    Ok(Opened {
        roster: setup.roster,
        node,
        driver: Driver::new(core, receiver, flags.memory / UNSENT_SHARE),
        lanes: Lanes::start(workers, &tasks.events).map_err(NodeError::Threads)?,
        tasks,
        threads: TaskThreads(Some(runtime)),
    })
}
