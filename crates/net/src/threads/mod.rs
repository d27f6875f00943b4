//! The threads that serve clients, and the ways in which they share data.
//!
//! Each thread has a runtime of its own, and a connection stays on one thread with all its requests.
//! So the threads share no queue of tasks, timers or sockets, and the tasks of one connection never
//! contend for its state.
//!
//! There is one such thread for each core. The members on one machine divide the cores, rounded up.
//! A member counts them at its start, by the peer URLs with `localhost`, a loopback address, an IP
//! address of the machine, or a Unix socket.

mod pace;
mod reply;
mod sharing;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

pub use pace::{Goal, Pace};
pub use reply::Reply;
pub use sharing::{PerThread, ReadMostly, SHARDS, shard};

/// File descriptors of a thread: two for its queue of events, one to wake it, and one for signals.
pub const FILES_PER_THREAD: usize = 4;
/// As on a main thread, because decoders recurse into nested requests. Unused pages take no memory.
const STACK_BYTES: usize = 8 << 20;

thread_local! {
    /// The number in the name of a client thread.
    static NUMBER: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The runtime of the calling thread, if that is a client thread.
pub fn client_runtime() -> Option<Handle> {
    NUMBER.get().and_then(|_| Handle::try_current().ok())
}

/// Owns the threads `client-0`, `client-1` and so on. Dropping it cancels their tasks, and blocks until
/// the threads have ended.
#[derive(Debug)]
pub struct ClientThreads {
    spawner: Spawner,
    /// A thread ends when its sender is dropped.
    keep_running: Vec<oneshot::Sender<()>>,
    threads: Vec<JoinHandle<()>>,
}

impl ClientThreads {
    /// Starts this many threads. Call it outside any runtime.
    ///
    /// # Errors
    /// The system refuses a thread or a file descriptor.
    pub fn start(count: usize) -> io::Result<Self> {
        let (spawner, keep_running, threads) = Default::default();
        let (mut started, mut targets) = (Self { spawner, keep_running, threads }, Vec::new());
        for number in 0..count {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            targets.push(Arc::new(runtime.handle().clone()));
            let (keep, released) = oneshot::channel();
            let thread =
                thread::Builder::new().name(format!("client-{number}")).stack_size(STACK_BYTES);
            started.keep_running.push(keep);
            started.threads.push(thread.spawn(move || {
                NUMBER.set(Some(number));
                let _ = runtime.block_on(released);
            })?);
        }
        started.spawner = Spawner { targets: targets.into() };
        Ok(started)
    }

    /// Starts tasks on these threads.
    pub fn spawner(&self) -> &Spawner {
        &self.spawner
    }
}

impl Drop for ClientThreads {
    fn drop(&mut self) {
        // All at once, because a blocking job of one thread may wait for a task of another.
        self.keep_running.clear();
        for thread in self.threads.drain(..) {
            // A runtime catches the panics of its tasks.
            let _ = thread.join();
        }
    }
}

/// Spreads tasks over [`ClientThreads`]. The default has no threads, and uses the caller's runtime.
/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Spawner {
    /// Each task holds a reference to its target, so the references count the tasks.
    targets: Arc<[Arc<Handle>]>,
}

impl Spawner {
    pub fn thread_count(&self) -> usize {
        self.targets.len()
    }

    /// Starts a task on the thread that runs the fewest such tasks. The task should register its
    /// sockets there: see [`Socket::move_here`](crate::socket::Socket::move_here).
    pub fn spawn(&self, tasks: &mut JoinSet<()>, task: impl Future<Output = ()> + Send + 'static) {
        let Some(target) = self.targets.iter().min_by_key(|it| Arc::strong_count(it)) else {
            tasks.spawn(task);
            return;
        };
        // Boxed, because the block below would hold the future twice.
        let (counted, task) = (Arc::clone(target), Box::pin(task));
        let run = async move {
            task.await;
            drop(counted);
        };
        tasks.spawn_on(run, target);
    }
}
