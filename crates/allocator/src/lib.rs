#![doc = include_str!("../README.md")]

use std::thread;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc's default `purge_delay`: it keeps freed memory for reuse at least this long.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

// SAFETY: `mimalloc.h` declares both like this, and any thread may call them at any time.
unsafe extern "C" {
    safe fn mi_thread_init();
    safe fn mi_collect(force: bool);
}

/// Starts a thread that returns freed memory to the system.
pub fn start_purging() {
    // Without this thread the program works as well, and only keeps more memory.
    let _ = thread::Builder::new().name("purge".to_owned()).spawn(purge_freed_memory);
}

/// mimalloc purges only during other work, so an idle server
/// would keep what it needed for its start or for its last burst of requests.
fn purge_freed_memory() {
    // `mi_collect` does nothing on a thread that has no heap yet.
    mi_thread_init();
    loop {
        thread::sleep(PURGE_INTERVAL);
        mi_collect(false);
    }
}
