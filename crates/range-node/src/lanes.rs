//! One thread for each of the host's workers, and a pool that helps to apply entries.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use quorate_process::allocator::Purger;
use quorate_range_cluster::{HostError, Idle, Job, Lane, Worker};
use quorate_range_host::{Pool, PoolTask};
use rayon_core::{ThreadPool, ThreadPoolBuilder};

use crate::stepper::Stepper;
use crate::tasks::cores;

/// The pause that [`Idle::Later`] asks for.
const IDLE_PAUSE: Duration = Duration::from_millis(250);
/// Work that takes longer delays transactions noticeably.
const SLOW_WORK: Duration = Duration::from_secs(1);
/// The lane alone joins the results of these threads, so more of them would gain little.
const APPLY_THREADS_MAX: usize = 8;
/// Above this part of the memory budget, freed memory goes back to the system at once. Large writes
/// free more in a second than a small budget has room for.
const PURGE_PERCENT: usize = 75;

/// One for each core, including the lane's own.
pub(crate) fn apply_threads() -> usize {
    cores().min(APPLY_THREADS_MAX)
}

struct ApplyPool(ThreadPool);

impl ApplyPool {
    fn start() -> io::Result<Self> {
        let builder = ThreadPoolBuilder::new()
            .num_threads((apply_threads() - 1).max(1))
            .thread_name(|index| format!("apply-{}", index + 1));
        builder.build().map(Self).map_err(io::Error::other)
    }
}

impl Pool for ApplyPool {
    fn run(&self, tasks: Vec<PoolTask<'_>>) {
        let mut tasks = tasks.into_iter();
        let Some(own) = tasks.next() else { return };
        self.0.in_place_scope(|scope| {
            tasks.for_each(|task| scope.spawn(|_| task()));
            own();
        });
    }
}

pub(crate) struct Lanes(Vec<JoinHandle<()>>);

/// The host bounds the jobs that are under way, so the queues need no limit of their own. Dropping
/// them ends the lanes.
#[derive(Default)]
pub(crate) struct Queues(Vec<Queue>);

struct Queue {
    jobs: Sender<Vec<Job>>,
    thread: Thread,
}

impl Lanes {
    pub(crate) fn start(
        workers: [Worker; 4],
        stepper: &Arc<Stepper>,
        memory_bytes: usize,
    ) -> io::Result<(Self, Queues)> {
        let (mut lanes, mut queues) = (Self(Vec::new()), Queues::default());
        let pool = Arc::new(ApplyPool::start()?);
        let purger = Arc::new(Purger::new(memory_bytes / 100 * PURGE_PERCENT));
        for (lane, worker) in Lane::ALL.into_iter().zip(workers) {
            let (jobs, queue) = mpsc::channel();
            let (stepper, pool, purger) =
                (Arc::clone(stepper), Arc::clone(&pool), Arc::clone(&purger));
            let builder = thread::Builder::new().name(format!("{lane:?}").to_lowercase());
            let handle = builder.spawn(move || {
                if let Err(error) = work(worker, &queue, &pool, &stepper, &purger) {
                    stepper.fail(error);
                }
            })?;
            queues.0.push(Queue { jobs, thread: handle.thread().clone() });
            lanes.0.push(handle);
        }
        Ok((lanes, queues))
    }

    /// Blocks until all workers have closed their files. The queues must be dropped first.
    pub(crate) fn join(self) {
        self.0.into_iter().for_each(|thread| thread.join().expect("a panic ends the process"));
    }
}

impl Queues {
    /// Makes no system call. Returns the threads that the caller must unpark.
    pub(crate) fn submit(&self, jobs: Vec<Job>) -> [Option<Thread>; 4] {
        let mut threads = [const { None }; 4];
        if jobs.is_empty() {
            return threads;
        }
        let mut batches = [const { Vec::new() }; 4];
        jobs.into_iter().for_each(|job| batches[job.lane() as usize].push(job));
        for ((queue, batch), thread) in self.0.iter().zip(batches).zip(&mut threads) {
            if !batch.is_empty() {
                // A lane that has ended has reported why.
                let _ = queue.jobs.send(batch);
                *thread = Some(queue.thread.clone());
            }
        }
        threads
    }
}

impl Drop for Queues {
    fn drop(&mut self) {
        for Queue { jobs, thread } in self.0.drain(..) {
            drop(jobs);
            thread.unpark();
        }
    }
}

/// Waits outside the channel, which would wake this thread while the sender still holds the core.
fn receive(queue: &Receiver<Vec<Job>>, due: Option<Instant>) -> Result<Vec<Job>, RecvTimeoutError> {
    loop {
        match queue.try_recv() {
            Ok(jobs) => return Ok(jobs),
            Err(TryRecvError::Disconnected) => return Err(RecvTimeoutError::Disconnected),
            Err(TryRecvError::Empty) => {}
        }
        match due.map(|due| due.saturating_duration_since(Instant::now())) {
            Some(Duration::ZERO) => return Err(RecvTimeoutError::Timeout),
            Some(left) => thread::park_timeout(left),
            None => thread::park(),
        }
    }
}

/// Jobs go before background work. A worker that falls behind with that catches up in its jobs.
fn work(
    mut worker: Worker,
    queue: &Receiver<Vec<Job>>,
    pool: &ApplyPool,
    stepper: &Stepper,
    purger: &Purger,
) -> Result<(), HostError> {
    let mut idle_due = Some(Instant::now());
    loop {
        match receive(queue, idle_due) {
            Ok(mut jobs) => {
                jobs.extend(queue.try_iter().flatten());
                stepper.finished(timed(|| worker.work(jobs, pool))?);
                idle_due.get_or_insert_with(Instant::now);
            }
            Err(RecvTimeoutError::Timeout) => {
                let began = Instant::now();
                idle_due = match timed(|| worker.idle())? {
                    Idle::Done => None,
                    // At full speed, compaction would delay the syncs of the log.
                    Idle::More => Some(Instant::now() + began.elapsed().min(IDLE_PAUSE)),
                    Idle::Later => Some(Instant::now() + IDLE_PAUSE),
                };
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        purger.maybe_purge();
    }
}

fn timed<T>(work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = work();
    let took = began.elapsed();
    if took >= SLOW_WORK {
        let thread = thread::current();
        let lane = thread.name().unwrap_or_default();
        tracing::warn!(
            "one step of the {lane} thread took {took:.1?}: disk or processor is too slow"
        );
    }
    result
}

#[cfg(test)]
mod tests {
    use testkit_core::PATIENCE;

    use super::*;

    #[test]
    fn the_pool_runs_tasks_beside_its_caller_and_waits_for_all() {
        let mut threads = vec![String::new(); 2 * APPLY_THREADS_MAX];
        let (begun, has_begun) = mpsc::channel();
        let waiting: PoolTask<'_> = Box::new(move || {
            has_begun.recv_timeout(PATIENCE).expect("another task runs meanwhile");
        });
        let others = threads.iter_mut().map(|name| -> PoolTask<'_> {
            Box::new(|| {
                let _ = begun.send(());
                name.extend(thread::current().name());
            })
        });

        ApplyPool::start().expect("started").run([waiting].into_iter().chain(others).collect());

        assert!(threads.iter().all(|name| name.starts_with("apply-")), "{threads:?}");
    }
}
