//! Runs long conversions beside the client threads, each of which serves many connections.

use std::num::NonZeroUsize;
use std::sync::LazyLock;

use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tonic::Status;

/// Conversions that run at once, on machines with few processors. A long one must not hold all others.
const RUNNING_MIN: usize = 2;

/// The budget of large requests bounds the conversions that wait.
static RUNNING: LazyLock<Semaphore> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    Semaphore::new((processors / 2).max(RUNNING_MIN))
});

/// Waits for a turn, and runs the work on another thread.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let turn = RUNNING.acquire().await.expect("nothing closes the semaphore");
    // The work continues if the client leaves, so it keeps its turn.
    let done = spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    done.await.map_err(|error| Status::internal(error.to_string()))?
}
