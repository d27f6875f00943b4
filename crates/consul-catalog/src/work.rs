//! Runs computations whose cost depends on stored data, without holding up other clients.
//!
//! A client thread serves many connections. A job starts there, because most are short. If it has
//! not ended after `BRIEF`, it starts again on a thread of its own. Very long jobs have separate
//! threads, so that they do not keep the others waiting.

use std::any::Any;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::refusal::Refusal;

const BRIEF: Duration = Duration::from_millis(2);
/// How long a job may take in each group of threads. After the last, it is refused.
const DURATIONS: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(60)];
/// Jobs that run in each group. Further ones wait.
const THREADS_MAX: usize = 4;

/// How long one step of a job can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Steps {
    /// A few milliseconds, such as rendering one service.
    Short,
    /// Too long for a client thread, such as matching a regular expression.
    Long,
}

/// Tells a job when to give up. The result of a job that was told so is discarded.
pub struct Work {
    deadline: Instant,
    is_abandoned: Arc<AtomicBool>,
    is_cut_short: Cell<bool>,
}

impl Work {
    /// A job that may take this long.
    pub fn lasting(duration: Duration) -> Self {
        let deadline = Instant::now() + duration;
        Self { deadline, is_abandoned: Arc::default(), is_cut_short: Cell::new(false) }
    }

    /// Whether the job may take another step.
    pub fn goes_on(&self) -> bool {
        if Instant::now() >= self.deadline || self.is_abandoned.load(Ordering::Relaxed) {
            self.is_cut_short.set(true);
        }
        !self.is_cut_short.get()
    }

    /// The items, each as a step.
    pub fn over<I: IntoIterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.into_iter().take_while(|_| self.goes_on())
    }

    fn run<T>(&self, job: &impl Fn(&Self) -> T) -> Option<T> {
        let result = job(self);
        (!self.is_cut_short.get()).then_some(result)
    }
}

/// Ends a job when its client has left.
struct Interest(Arc<AtomicBool>);

impl Drop for Interest {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

type Job = Box<dyn Fn(&Work) -> Result<Box<dyn Any + Send>, Refusal> + Send>;

/// The threads for jobs.
pub struct Workers([Arc<Semaphore>; 2]);

impl Default for Workers {
    fn default() -> Self {
        Self(DURATIONS.map(|_| Arc::new(Semaphore::new(THREADS_MAX))))
    }
}

impl Workers {
    /// Runs a job up to three times, so it must have no effect.
    pub async fn run<T: Send + 'static>(
        &self,
        steps: Steps,
        job: impl Fn(&Work) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        if steps == Steps::Short
            && let Some(result) = Work::lasting(BRIEF).run(&job)
        {
            return result;
        }
        let result = self.run_on_threads(Box::new(move |work| Ok(Box::new(job(work)?)))).await?;
        Ok(*result.downcast().expect("the job returns this type"))
    }

    /// Not generic, so that tokio's code for a task is compiled once for all jobs.
    async fn run_on_threads(&self, mut job: Job) -> Result<Box<dyn Any + Send>, Refusal> {
        for (threads, duration) in self.0.iter().zip(DURATIONS) {
            let permit = Arc::clone(threads).acquire_owned().await.map_err(Refusal::failed)?;
            let work = Work::lasting(duration);
            let _interest = Interest(Arc::clone(&work.is_abandoned));
            // A finished job frees its data on that thread.
            let attempt = spawn_blocking(move || {
                let _permit = permit;
                work.run(&job).ok_or(job)
            });
            match attempt.await.map_err(Refusal::failed)? {
                Ok(result) => return result,
                Err(unfinished) => job = unfinished,
            }
        }
        let [_, longest] = DURATIONS;
        let text =
            format!("The request took over {longest:?}: ask for less, or simplify its filter");
        Err(Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, text))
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
        let (steps, thread) = Workers::default().run(Steps::Short, job).await.unwrap();
        assert_eq!(steps, 4);
        assert_ne!(thread, thread::current().id());
    }

    #[tokio::test]
    async fn endless_jobs_keep_no_other_waiting_and_end_when_their_clients_leave() {
        let (workers, (ended, ends)) = (Arc::new(Workers::default()), std::sync::mpsc::channel());
        let mut clients = tokio::task::JoinSet::new();
        for _ in 0..THREADS_MAX {
            let (workers, ended) = (Arc::clone(&workers), ended.clone());
            let endless = move |work: &Work| {
                work.over(std::iter::repeat(())).for_each(|()| thread::sleep(BRIEF));
                ended.send(work.deadline > Instant::now()).map_err(Refusal::failed)
            };
            clients.spawn(async move { workers.run(Steps::Long, endless).await });
        }
        while workers.0[1].available_permits() > 0 {
            tokio::time::sleep(BRIEF).await;
        }
        workers.run(Steps::Long, |_| Ok(())).await.unwrap();
        assert!(clients.try_join_next().is_none());
        clients.shutdown().await;
        drop(ended);
        assert_eq!(ends.iter().filter(|&is_early| is_early).count(), THREADS_MAX);
    }
}
