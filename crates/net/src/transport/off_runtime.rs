//! Work on large messages. Encoding or decoding megabytes takes long enough on a busy machine to delay
//! the heartbeats on the same thread of the runtime, so it has a thread of its own.

use std::io;

use tokio::sync::oneshot;

/// Messages up to this size are handled on the runtime. Only a message with a single long command
/// is longer (`append_bytes_max`).
pub(super) const SMALL_BYTES_MAX: usize = 2 << 20;

/// Does the work on a new thread. Not on the runtime's threads for blocking work, which have a lower
/// priority once a snapshot has used them (`snapshot::background`).
///
/// # Errors
/// The thread cannot be started, or panicked.
pub(super) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (respond, response) = oneshot::channel();
    let thread = std::thread::Builder::new().name("large-message".to_owned());
    // The connection may have ended meanwhile.
    thread.spawn(move || drop(respond.send(work())))?;
    response.await.map_err(io::Error::other)
}
