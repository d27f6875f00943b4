//! Opens the data of a founded node and serves it. Opens it again after a failure that can pass.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_disk::{Disk, RealDisk};
use quorate_net::random_u64;
use quorate_range_cluster::{Input, Node, Origin, Setup, Started, Trust, boot_in};
use quorate_range_placement::{Process, Roster};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::directory::RANGES;
use crate::driver::{Driver, Event, Events};
use crate::error::NodeError;
use crate::lanes::{Lanes, apply_threads};
use crate::node_file::{NodeFile, Seat};
use crate::replacement::{Duty, Replacement};
use crate::sender::Sender;
use crate::shared::{Data, Shared};
use crate::stepper::Stepper;
use crate::tasks::{self, Tasks, in_pool, unix_ms};
use crate::watched_disk::{DiskWatch, Watched};
use crate::{copies, healing, health, low_level, membership, moves, peers, space};

/// Repairs in a row after which the data counts as damaged.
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
    roster: Arc<Roster>,
    node: Node,
    driver: Driver,
    lanes: Lanes,
    tasks: Arc<Tasks>,
    threads: TaskThreads,
}

pub(crate) async fn keep_serving(shared: &Arc<Shared>) -> Result<!, NodeError> {
    let (mut repairs, mut pause) = (0, PAUSE_MIN);
    loop {
        let began = Instant::now();
        let mut result = serve(shared).await;
        if began.elapsed() >= STABLE_AFTER {
            (repairs, pause) = (0, PAUSE_MIN);
        }
        if let Err(NodeError::Host(error)) = result {
            result = if error.needs_restart() && repairs < REPAIRS_MAX {
                tracing::error!("{error}. Opening the data again; check the disk");
                repairs += 1;
                Ok(())
            } else if error.needs_restart() || error.is_damage() {
                repairs = 0;
                healing::heal(shared, error).await
            } else {
                Err(error.into())
            };
        }
        match result {
            Err(error) if error.is_no_space() => {
                let cause: &dyn Display =
                    if let NodeError::Host(cause) = &error { cause } else { &error };
                tracing::error!("{cause}. The node continues when the disk has room");
                shared.state().data = Data::NoSpace;
                space::spend_reserve(shared).await;
                sleep(pause).await;
                pause = PAUSE_MAX.min(2 * pause);
                // Try without room too: opening removes the files of an unfinished compaction.
                let _ = timeout(PAUSE_MAX, space::room_to_open(shared)).await;
            }
            other => other?,
        }
        shared.state().reopenings += 1;
    }
}

/// Serves until the roster or an error closes the data.
async fn serve(shared: &Arc<Shared>) -> Result<(), NodeError> {
    match shared.store(|file| file.succeed(unix_ms())).await {
        // A later roster can wait, and opening the data may free space.
        Err(error) if error.is_no_space() && shared.state().file.successor.is_none() => {}
        stored => stored?,
    }
    membership::check(&shared.state())?;
    copies::renew(shared).await?;
    let file = shared.state().file.clone();
    let opener = Arc::clone(shared);
    let Opened { roster, node, driver, lanes, tasks, mut threads } =
        in_pool(move || open(&opener, &file)).await?;
    let (own, events) = (node.process().node, &tasks.stepper.events);
    tracing::info!("serving as node {own} of cluster {:016x}", roster.cluster);
    let duty = Duty::of(&node);
    shared.state().replacement = duty.map_or(Replacement::Done, |_| Replacement::Unknown);
    shared.state().data = Data::Open { node: node.clone(), events: events.clone() };
    moves::publish(shared);
    shared.news.notify_waiters();
    // A handshake may have brought news while the data was opened.
    events.send(Event::Input(Input::Roster(shared.roster())));

    for peer in shared.roster().members() {
        let epoch = shared.mark().read(|mark| mark.epoch_of(peer.incarnation));
        events.send(Event::Admitted(peer.number, epoch));
    }

    let mut helpers = JoinSet::new();
    helpers.spawn(copies::maintain(Arc::clone(shared), node.clone()).boxed());
    helpers.spawn(space::watch(Arc::clone(shared), events.clone()).boxed());
    helpers.spawn(peers::follow_roster(Arc::clone(shared), node.clone()).boxed());
    helpers.spawn(membership::keep_stored(Arc::clone(shared), Arc::clone(&roster)).boxed());
    helpers.spawn(membership::store_levels(Arc::clone(shared), node.clone()).boxed());
    helpers.spawn(healing::delete_obsolete_data(Arc::clone(shared)).boxed());
    tasks.handle.spawn(membership::announce(Arc::clone(shared), node.clone()).boxed());
    if let Some(duty) = duty {
        tasks.handle.spawn(duty.watch(Arc::clone(shared), node.clone()).boxed());
    }
    tasks.handle.spawn(low_level::explain(Arc::clone(shared), node.clone()).boxed());
    tasks.handle.spawn(health::log_quorums(node.clone()).boxed());
    tasks.handle.spawn(Arc::clone(&shared.serving_layer).run(node.clone()).boxed());
    let mut is_replaceable = false;
    let result = tokio::select! {
        biased;
        () = membership::ended(shared, &roster) => Ok(()),
        () = healing::can_be_replaced(shared, &node) => {
            is_replaceable = true;
            Ok(())
        }
        Err(error) = driver.run(shared) => Err(error),
    };

    shared.state().data = Data::Closed;
    shared.state().copies.live_runs.clear();
    drop((helpers, node));
    if result
        .as_ref()
        .err()
        .is_none_or(|it| it.is_no_space() || it.needs_restart() || it.is_damage())
    {
        // No thread may still use the files when they are opened again.
        in_pool(move || {
            drop(threads.0.take());
            lanes.join();
        })
        .await;
    }
    low_level::forget(shared);
    if is_replaceable {
        healing::apply_for_successor(shared, "see the log").await;
    }
    Ok(result?)
}

/// The engine's tables get this fraction of the open files. Clients leave four times as many.
const TABLES_DIVISOR: usize = 16;
/// Also without a limit, since each open file takes memory in the kernel.
const OPEN_TABLES_MAX: usize = 1 << 16;

pub(crate) fn open_files_max() -> usize {
    let limit = quorate_process::limits::raise_file_limit();
    // It is 0 if the system does not tell.
    usize::try_from(limit).ok().filter(|&limit| limit > 0).unwrap_or(usize::MAX)
}

pub(crate) fn setup(shared: &Shared, file: &NodeFile, disk: Arc<dyn Disk>) -> Setup {
    let flags = &shared.flags;
    let Seat { number, roster } = file.seat().expect("the node has entered its cluster");
    let (epoch, is_doubtful) = shared.mark().read(|mark| (mark.epoch, mark.is_doubtful));
    let trust = match is_doubtful {
        false => Trust::Full,
        true if shared.mark().needs_all_peers() => Trust::Doubtful,
        true => Trust::VouchedFor,
    };
    let mut config = quorate_range_host::Config::new(flags.memory());
    config.apply_threads = apply_threads();
    config.engine.open_tables_max = (open_files_max() / TABLES_DIVISOR).clamp(1, OPEN_TABLES_MAX);
    Setup {
        disk,
        origin: Origin { trust, log_cluster: shared.log_cluster },
        directory: flags.data_dir.join(RANGES),
        process: Process { node: *number, boot: boot_in(epoch, random_u64()) },
        roster: Roster::clone(roster),
        config,
    }
}

fn open(shared: &Shared, file: &NodeFile) -> Result<Opened, NodeError> {
    let Shared { flags, directory, .. } = shared;
    let watch = DiskWatch::default();
    let written_bytes = Arc::clone(&shared.metrics.written_bytes);
    let sync_seconds = shared.metrics.sync_seconds.clone();
    let disk = Watched {
        inner: RealDisk,
        watch: watch.clone(),
        written_bytes,
        sync_seconds,
        mark: shared.mark(),
    };
    let setup = setup(shared, file, Arc::new(disk));
    directory.furnish(file, &setup)?;
    let mark = shared.mark();
    mark.edit(|mark| mark.address = flags.advertised().to_string());

    let thread_count = flags.client_threads.try_into().ok();
    let runtime = tasks::start_threads(thread_count).map_err(NodeError::Threads)?;
    let (events, receiver) = mpsc::unbounded_channel();
    let stepper = Arc::new(Stepper::new(Events(events)));
    let copies = shared.state().copies.clone();
    let tasks = Arc::new(Tasks::new(runtime.handle().clone(), Arc::clone(&stepper), &copies));
    let Started { core, exchange, workers, node } = quorate_range_cluster::start(
        &setup,
        flags.cluster_config(file.required_level()),
        Arc::<Tasks>::clone(&tasks),
    )?;
    let (lanes, queues) =
        Lanes::start(workers, &stepper, flags.memory()).map_err(NodeError::Threads)?;
    shared.state().copies.data_opened(core.system_position());
    let on_system = Box::new(move |news| copies::follow_system(&mark, news));
    let sender = Arc::new(Sender::new(exchange.clone(), flags.memory() / UNSENT_SHARE));
    stepper.start(core, queues, Arc::clone(&sender), on_system);
    Ok(Opened {
        roster: setup.roster.into(),
        node,
        driver: Driver::new(stepper, exchange, sender, watch, receiver),
        lanes,
        tasks,
        threads: TaskThreads(Some(runtime)),
    })
}
