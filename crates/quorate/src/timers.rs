//! A runtime for a member's timers and its start, so that its calls work on any executor.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::time::Timeout;

/// Reads of the log at a time. Each takes a thread, and a host can have a stream for each of its groups.
const READS_MAX: usize = 2;

/// It lasts as long as any handle, because a timer of a stopped runtime panics.
pub(crate) struct Timers {
    runtime: Option<Runtime>,
    reads: Arc<Semaphore>,
}

impl Timers {
    pub(crate) fn new() -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).thread_name("timers").enable_all().build()?;
        Ok(Self { runtime: Some(runtime), reads: Arc::new(Semaphore::new(READS_MAX)) })
    }

    /// Runs a read of the log on a thread that may wait for the disk. `None` if it panics.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (respond, result) = tokio::sync::oneshot::channel();
        let reads = Arc::clone(&self.reads);
        // In a task, because a caller that stops polling must not keep a permit.
        self.runtime().spawn(async move {
            let _permit = reads.acquire().await;
            tokio::task::spawn_blocking(move || respond.send(read()).is_ok()).await
        });
        result.await.ok()
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("only the drop takes it")
    }

    pub(crate) fn timeout<F: Future>(&self, limit: Duration, future: F) -> Timeout<F> {
        let _entered = self.runtime().enter();
        tokio::time::timeout(limit, future)
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        let _elapsed = self.timeout(duration, std::future::pending::<()>()).await;
    }
}

/// The last handle may be dropped within a task, where a runtime must not wait for its threads.
impl Drop for Timers {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Waits for a future on this thread. Unlike tokio's own, it does not panic within a task.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    // A task that has used up its budget would leave the wake to its own, blocked scheduler.
    let mut future = pin!(tokio::task::coop::unconstrained(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}
