//! One thread for each of the host's workers, and a pool that helps to apply entries.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate_range_cluster::{HostError, Idle, Input, Job, Lane, Worker};
use quorate_range_host::{Pool, PoolTask};
use rayon_core::{ThreadPool, ThreadPoolBuilder};

use crate::driver::{Event, Events};
use crate::tasks::cores;

/// The pause that [`Idle::Later`] asks for.
const IDLE_PAUSE: Duration = Duration::from_millis(250);
/// Work that takes longer delays transactions noticeably.
const SLOW_WORK: Duration = Duration::from_secs(1);
/// The lane alone joins the results of these threads, so more of them would gain little.
const APPLY_THREADS_MAX: usize = 8;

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

/// The host bounds the jobs that are under way, so the queues need no limit of their own.
#[derive(Default)]
pub(crate) struct Lanes {
    queues: Vec<Sender<Vec<Job>>>,
    threads: Vec<JoinHandle<()>>,
}

impl Lanes {
    pub(crate) fn start(workers: [Worker; 4], events: &Events) -> io::Result<Self> {
        let (mut lanes, pool) = (Self::default(), Arc::new(ApplyPool::start()?));
        for (lane, worker) in Lane::ALL.into_iter().zip(workers) {
            let ((queue, jobs), events, pool) =
                (mpsc::channel(), events.clone(), Arc::clone(&pool));
            let thread = thread::Builder::new().name(format!("{lane:?}").to_lowercase());
            lanes.queues.push(queue);
            lanes.threads.push(thread.spawn(move || {
                if let Err(error) = work(worker, &jobs, &pool, &events) {
                    events.send(Event::Failed(error));
                }
            })?);
        }
        Ok(lanes)
    }

    /// Wakes each lane at most once.
    pub(crate) fn submit(&self, jobs: Vec<Job>) {
        let mut batches = Lane::ALL.map(|_| Vec::new());
        jobs.into_iter().for_each(|job| batches[job.lane() as usize].push(job));
        for (queue, batch) in self.queues.iter().zip(batches).filter(|(_, jobs)| !jobs.is_empty()) {
            // A lane that has ended has reported why.
            let _ = queue.send(batch);
        }
    }

    /// Blocks until all workers have closed their files.
    pub(crate) fn stop(self) {
        drop(self.queues);
        self.threads
            .into_iter()
            .for_each(|thread| thread.join().expect("a panic ends the process"));
    }
}

/// Jobs go before background work. A worker that falls behind with that catches up in its jobs.
fn work(
    mut worker: Worker,
    queue: &Receiver<Vec<Job>>,
    pool: &ApplyPool,
    events: &Events,
) -> Result<(), HostError> {
    let mut idle_due = Some(Instant::now());
    loop {
        let received = match idle_due {
            Some(due) => queue.recv_timeout(due.saturating_duration_since(Instant::now())),
            None => queue.recv().map_err(RecvTimeoutError::from),
        };
        match received {
            Ok(mut jobs) => {
                jobs.extend(queue.try_iter().flatten());
                events.send(Event::Input(Input::Done(timed(|| worker.work(jobs, pool))?)));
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
