//! Runs computations whose cost depends on stored data, without holding up other clients.
//!
//! One thread serves all clients of a member. A job starts there, because most are short. If it has
//! not ended after [`BRIEF`], it starts again on a thread of its own.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::http::Refusal;

const BRIEF: Duration = Duration::from_millis(2);
/// After this, a job is refused.
const DURATION_MAX: Duration = Duration::from_secs(60);
/// Jobs on threads of their own. Further ones wait.
const THREADS_MAX: usize = 4;

/// How long one step of a job can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Steps {
    /// A few milliseconds, such as rendering one service.
    Short,
    /// Too long for the clients' thread, such as matching a regular expression.
    Long,
}

/// Tells a job when to give up. The result of a job that was told so is discarded.
pub(crate) struct Work {
    deadline: Instant,
    is_abandoned: Arc<AtomicBool>,
    is_cut_short: Cell<bool>,
}

impl Work {
    pub(crate) fn lasting(duration: Duration) -> Self {
        let deadline = Instant::now() + duration;
        Self { deadline, is_abandoned: Arc::default(), is_cut_short: Cell::new(false) }
    }

    /// Whether the job may take another step.
    pub(crate) fn goes_on(&self) -> bool {
        if Instant::now() >= self.deadline || self.is_abandoned.load(Ordering::Relaxed) {
            self.is_cut_short.set(true);
        }
        !self.is_cut_short.get()
    }

    /// The items, each as a step.
    pub(crate) fn over<I: IntoIterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.into_iter().take_while(|_| self.goes_on())
    }

    fn run<T>(&self, job: &impl Fn(&Self) -> T) -> Option<T> {
        Some(job(self)).filter(|_| !self.is_cut_short.get())
    }
}

/// Ends a job when its client has left.
struct Interest(Arc<AtomicBool>);

impl Drop for Interest {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The threads for jobs.
pub(crate) struct Workers(Arc<Semaphore>);

impl Workers {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(THREADS_MAX)))
    }

    /// Runs a job once or twice, so it must have no effect.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        steps: Steps,
        job: impl Fn(&Work) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        if steps == Steps::Short
            && let Some(result) = Work::lasting(BRIEF).run(&job)
        {
            return result;
        }
        let permit = Arc::clone(&self.0).acquire_owned().await.map_err(Refusal::failed)?;
        let work = Work::lasting(DURATION_MAX);
        let _interest = Interest(Arc::clone(&work.is_abandoned));
        let finished = spawn_blocking(move || {
            let _permit = permit;
            work.run(&job)
        });
        finished.await.map_err(Refusal::failed)?.unwrap_or_else(|| {
            let text = format!(
                "The request took over {DURATION_MAX:?}: ask for less, or simplify its filter"
            );
            Err(Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, text))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn a_long_job_leaves_the_thread_of_clients_and_gives_a_whole_result() {
        let job = |work: &Work| {
            let steps = work.over(0..4).inspect(|_| thread::sleep(BRIEF)).count();
            Ok((steps, thread::current().id()))
        };
        let (steps, thread) = Workers::new().run(Steps::Short, job).await.unwrap();
        assert_eq!(steps, 4);
        assert_ne!(thread, thread::current().id());
    }

    #[tokio::test]
    async fn a_job_ends_when_its_client_leaves() {
        let (workers, (ended, end)) = (Workers::new(), std::sync::mpsc::channel());
        let endless = workers.run(Steps::Long, move |work| {
            work.over(std::iter::repeat(())).for_each(|()| thread::sleep(BRIEF));
            ended.send(work.deadline > Instant::now()).map_err(Refusal::failed)
        });
        assert!(tokio::time::timeout(BRIEF, endless).await.is_err());
        assert!(end.recv().unwrap());
    }
}
