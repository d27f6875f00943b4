//! Runs the node's tasks on tokio. They read the engine and can block, so they have their own
//! threads, where they delay no heartbeat.

use std::io;
use std::num::NonZeroU16;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quorate_net::mark::OwnMark;
use quorate_range_cluster::CopiedWhile;
use quorate_range_placement::Processors;
use quorate_range_txn::Task;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use crate::copies::{Copies, Origin};
use crate::processors::Sample;
use crate::stepper::{Stepper, lock};

pub(crate) const THREADS_MAX: usize = 256;
/// SQL recurses over its expressions. Only the pages that are used take memory.
const STACK_BYTES: usize = 256 << 20;
/// Each statement that computes without a pause keeps a thread. If the pool had no further one, the
/// tasks of a worker would wait for such a statement. So this exceeds any number of sessions.
const SPARE_THREADS_MAX: usize = 1 << 16;
/// An idle thread keeps megabytes in its heap and stack until it ends. The pool uses its threads in
/// turn, so with a long time, one burst of costly statements would leave all of theirs alive.
const SPARE_THREAD_IDLE_MAX: Duration = Duration::from_millis(20);
/// Long programs of scans that may run at once, also with fewer workers. One scan reads this many
/// ranges at a time.
const LONG_PROGRAMS_MIN: usize = 4;

pub(crate) struct Tasks {
    pub(crate) handle: Handle,
    pub(crate) stepper: Arc<Stepper>,
    mark: Arc<OwnMark>,
    /// Present if the data was doubtful when it was opened.
    origin: Option<Origin>,
    /// One permit for each call of `maybe_run_aside` that may begin.
    long_programs: Semaphore,
    last_sample: Mutex<Option<Sample>>,
}

impl Tasks {
    pub(crate) fn new(handle: Handle, stepper: Arc<Stepper>, copies: &Copies) -> Self {
        let (mark, origin) = (Arc::clone(&copies.mark), copies.origin());
        let long_programs = Semaphore::new(handle.metrics().num_workers().max(LONG_PROGRAMS_MIN));
        handle.spawn(Arc::clone(&stepper).step_for_orders());
        Self { handle, stepper, mark, origin, long_programs, last_sample: Mutex::default() }
    }
}

/// The cores that the machine and the cgroup allow.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// By default, starts one for each core.
pub(crate) fn start_threads(count: Option<NonZeroU16>) -> io::Result<Runtime> {
    let threads = count.map_or(cores().min(THREADS_MAX), |it| it.get().into());
    Builder::new_multi_thread()
        .worker_threads(threads)
        .max_blocking_threads(SPARE_THREADS_MAX)
        .thread_keep_alive(SPARE_THREAD_IDLE_MAX)
        .thread_name("tasks")
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build()
}

/// Runs blocking work of the main thread in its pool.
pub(crate) async fn in_pool<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("a panic ends the process")
}

pub(crate) fn unix_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

impl quorate_range_cluster::Runtime for Tasks {
    fn now_ms(&self) -> u64 {
        self.stepper.epoch.elapsed().as_millis() as u64
    }

    fn unix_ms(&self) -> u64 {
        unix_ms()
    }

    fn sleep(&self, ms: u64) -> Task<()> {
        let deadline = Instant::now() + Duration::from_millis(ms);
        // The timer must belong to the runtime that polls it, which may not be the caller's.
        Box::pin(async move { sleep_until(deadline).await })
    }

    fn spawn(&self, task: Task<()>) {
        self.handle.spawn(task);
    }

    fn may_be_clone(&self) -> bool {
        self.mark.read(|mark| mark.is_unconfirmed)
    }

    fn cluster_copied_while(&self) -> Option<CopiedWhile> {
        match self.origin? {
            Origin::Copy(copied) => self.may_be_clone().then_some(copied),
            Origin::Separation => Some(CopiedWhile::Running),
        }
    }

    fn is_copy_of_running_node(&self) -> bool {
        matches!(self.origin, Some(Origin::Copy(CopiedWhile::Running)))
    }

    fn note_joined(&self) {
        self.mark.defer_confirmation(false);
    }

    fn maybe_run_aside(&self, work: &mut dyn FnMut()) {
        if let Ok(_permit) = self.long_programs.try_acquire() {
            tokio::task::block_in_place(work);
        }
    }

    fn measure_processors(&self) -> Option<Processors> {
        let mut last = lock(&self.last_sample);
        let earlier = std::mem::replace(&mut *last, Sample::take(&self.handle.metrics()))?;
        last.as_ref()?.since(&earlier)
    }

    fn wake(&self) {
        self.stepper.ordered();
    }

    fn wake_sender(&self) {
        self.stepper.posted();
    }
}
