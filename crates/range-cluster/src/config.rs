//! What a node needs from its driver.

use quorate_range_placement::{Processors, Release};
use quorate_range_txn::Task;

/// Runs the tasks of a node, and tells the time. No method may poll a task, and only one may block.
pub trait Runtime: Send + Sync + 'static {
    /// Milliseconds on a monotonic clock.
    fn now_ms(&self) -> u64;
    /// Milliseconds since 1970. This clock may be wrong, and may jump.
    fn unix_ms(&self) -> u64;
    /// Completes after this many milliseconds.
    fn sleep(&self, ms: u64) -> Task<()>;
    /// Polls a task until it ends, or the node stops.
    fn spawn(&self, task: Task<()>);
    /// See [`Environment::maybe_run_aside`](quorate_range_txn::Environment::maybe_run_aside).
    fn maybe_run_aside(&self, work: &mut dyn FnMut()) {
        work();
    }
    /// Whether the whole cluster may be a clone, which must leave its original's backups alone.
    fn may_be_clone(&self) -> bool {
        false
    }
    /// Present if this node has just started from a copy, and all others may have done so too.
    fn cluster_copied_while(&self) -> Option<CopiedWhile> {
        None
    }
    /// Whether this node has just started from a copy that was made without a clean stop.
    fn is_copy_of_running_node(&self) -> bool {
        false
    }
    /// Follows the node's join to the catalog, after which nothing needs the evidence of a copy.
    fn note_joined(&self) {}
    /// The use of the processors since the last call, if the system tells it.
    fn measure_processors(&self) -> Option<Processors> {
        None
    }
    /// Requests a [`Core::step`](crate::Core::step) that begins after this call.
    fn wake(&self);
    /// Requests an [`Exchange::send`](crate::Exchange::send) that begins after this call.
    fn wake_sender(&self);
}

/// What a node did when its disk was copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopiedWhile {
    /// It had stopped cleanly.
    Stopped,
    /// It ran or had crashed, or the copy does not tell.
    Running,
}

impl dyn Runtime {
    /// Waits for the next multiple of a period. Timers that are due together wake a thread only once.
    pub(crate) fn tick(&self, period_ms: u64) -> Task<()> {
        self.sleep(period_ms - self.now_ms() % period_ms)
    }
}

/// The settings of a node, beside those of its host.
#[derive(Clone, Debug)]
pub struct Config {
    /// The program, and the format level that the data requires at the start.
    pub release: Release,
    /// The limits of transactions.
    pub transactions: quorate_range_txn::Config,
    /// Bytes above which the ranges that this node leads are split.
    pub range_bytes_max: u64,
    /// Milliseconds for which old versions stay readable. The value of the node that leads the
    /// system range counts.
    pub history_ms: u64,
    /// Milliseconds between two collections of older versions.
    pub collection_interval_ms: u64,
    /// Milliseconds of silence on a link after which frames also pass through a third node. The
    /// default is short enough that the peer does not count as failed meanwhile.
    pub detour_after_ms: u64,
    /// Milliseconds between two rounds of the planner, at least.
    pub plan_interval_ms: u64,
    /// Milliseconds over which a leader measures the load of a range.
    pub load_window_ms: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            release: Release::current(),
            transactions: quorate_range_txn::Config::default(),
            range_bytes_max: 256 << 20,
            history_ms: 600_000,
            collection_interval_ms: 60_000,
            detour_after_ms: 250,
            plan_interval_ms: 1000,
            load_window_ms: 5000,
        }
    }
}
