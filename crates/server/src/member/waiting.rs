//! Keeps the streams of clients open during a repair. A thread of its own serves their connections,
//! because the repair waits for the disk.

use std::io;
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_disk::{Disk as _, DiskError, RealDisk};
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
}

impl WaitingApis {
    /// Ends the streams after `limit`, so that their clients try other members.
    pub(super) fn start((runtime, apis, earlier): Kept, limit: Duration) -> io::Result<Self> {
        let (recall, recalled) = oneshot::channel();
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
        Ok(Self { recall, thread })
    }

    /// Waits until no backup reads the store in this directory any more.
    pub(super) async fn until_unlocked(&self, store: &Path) {
        let is_locked =
            || matches!(RealDisk.lock(&store.join("lock")), Err(DiskError::Locked { .. }));
        while is_locked() && !self.thread.is_finished() {
            sleep(POLL).await;
        }
    }

    /// `None` if the repair took too long. The connections and DNS ports are closed then.
    pub(super) fn recall(self) -> Option<Kept> {
        let _ = self.recall.send(());
        self.thread.join().ok()?
    }
}
