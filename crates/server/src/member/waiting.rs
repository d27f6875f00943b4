//! Keeps the streams of clients open during a repair. A thread of its own serves their connections,
//! because the repair waits for the disk.

use std::io;
use std::sync::Weak;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_store::Store;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::serving::{Apis, Predecessor};

const POLL: Duration = Duration::from_millis(10);

/// The APIs of a member that has stopped for a repair, and the runtime of their tasks.
pub(super) type Kept = (Runtime, Apis, Predecessor);

/// APIs that wait for a repair. Dropping this ends their streams.
pub(super) struct WaitingApis {
    recall: oneshot::Sender<()>,
    thread: JoinHandle<Option<Kept>>,
    store: Weak<Store>,
}

impl WaitingApis {
    /// Ends the streams after `limit`, so that their clients try other members.
    pub(super) fn start((runtime, apis, earlier): Kept, limit: Duration) -> io::Result<Self> {
        let ((recall, recalled), store) = (oneshot::channel(), earlier.store.clone());
        let wait = move || {
            match runtime.block_on(async { timeout(limit, recalled).await }) {
                Ok(Ok(())) => return Some((runtime, apis, earlier)),
                Ok(Err(_dropped)) => {}
                Err(_late) => tracing::warn!(
                    waited = ?limit,
                    "the repair has not finished; closing the streams of clients"
                ),
            }
            runtime.block_on(apis.close());
            None
        };
        let thread = std::thread::Builder::new().name("waiting-clients".to_owned()).spawn(wait)?;
        Ok(Self { recall, thread, store })
    }

    /// Waits until no backup locks the old store any more.
    pub(super) async fn until_store_is_closed(&self) {
        while self.store.strong_count() > 0 && !self.thread.is_finished() {
            sleep(POLL).await;
        }
    }

    /// `None` if the repair took too long. The connections and DNS ports are closed then.
    pub(super) fn recall(self) -> Option<Kept> {
        let _ = self.recall.send(());
        self.thread.join().ok()?
    }
}
