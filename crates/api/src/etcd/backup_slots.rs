//! Limits the backups in progress. A client may pause for as long as it likes, until another one
//! needs its slot.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tonic::Status;

/// Backups in progress at a time. Each delays the reuse of space in the store.
const BACKUPS_MAX: usize = 2;
/// A client that takes no message for so long has stalled.
const STALL: Duration = Duration::from_secs(10);
/// The wait for a displaced backup to end.
const HANDOVER_MAX: Duration = Duration::from_secs(5);

pub(super) struct Slots {
    free: Arc<Semaphore>,
    stall: Duration,
    /// Each ends one stalled backup. The longest stall comes first.
    stalled: Mutex<VecDeque<oneshot::Sender<()>>>,
}

impl Default for Slots {
    fn default() -> Self {
        Self {
            free: Arc::new(Semaphore::new(BACKUPS_MAX)),
            stall: STALL,
            stalled: Mutex::default(),
        }
    }
}

impl Slots {
    /// Takes a free slot, or else that of a stalled backup.
    pub(super) async fn take(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = Arc::clone(&self.free).try_acquire_owned() {
            return Some(permit);
        }
        self.stalled().pop_front()?.send(()).ok()?;
        timeout(HANDOVER_MAX, Arc::clone(&self.free).acquire_owned()).await.ok()?.ok()
    }

    /// Passes on the messages until they end, the client leaves, or another backup takes the slot.
    pub(super) async fn relay<T>(
        &self,
        mut messages: mpsc::Receiver<T>,
        client: &mpsc::Sender<T>,
    ) -> Result<(), Status> {
        loop {
            let message = tokio::select! {
                message = messages.recv() => message,
                () = client.closed() => None,
            };
            let Some(message) = message else { return Ok(()) };
            tokio::select! {
                biased;
                () = self.until_displaced() => break,
                _ = client.send(message) => {}
            }
        }
        let reason = "the client stopped reading its snapshot, and another backup took its place";
        tracing::warn!("{reason}");
        Err(Status::aborted(format!("quorate: {reason}")))
    }

    async fn until_displaced(&self) {
        sleep(self.stall).await;
        let (sender, displaced) = oneshot::channel();
        self.stalled().push_back(sender);
        _ = displaced.await;
    }

    /// Without the backups that have continued or ended, so there are at most [`BACKUPS_MAX`].
    fn stalled(&self) -> MutexGuard<'_, VecDeque<oneshot::Sender<()>>> {
        let mut stalled = self.stalled.lock().unwrap_or_else(PoisonError::into_inner);
        stalled.retain(|sender| !sender.is_closed());
        stalled
    }
}

#[cfg(test)]
mod tests {
    use testkit_core::PATIENCE;
    use tokio::task::yield_now;

    use super::*;

    /// The ends of a backup's writer and of its client.
    async fn begin(slots: &Arc<Slots>) -> (mpsc::Sender<u8>, mpsc::Receiver<u8>) {
        let (permit, slots) = (slots.take().await.expect("a slot"), Arc::clone(slots));
        let ((writer, messages), (client, reader)) = (mpsc::channel(2), mpsc::channel(1));
        tokio::spawn(async move {
            let _permit = permit;
            slots.relay(messages, &client).await
        });
        (writer, reader)
    }

    #[tokio::test]
    async fn only_the_longest_stall_gives_way() {
        let slots = Arc::new(Slots { stall: Duration::ZERO, ..Slots::default() });
        let (first, mut second) = (begin(&slots).await, begin(&slots).await);
        assert!(slots.take().await.is_none(), "no client has stalled");
        for (count, writer) in [(1, &first.0), (2, &second.0)] {
            writer.try_send(1).unwrap();
            writer.try_send(2).unwrap();
            let stall = async {
                while slots.stalled().len() < count {
                    yield_now().await;
                }
            };
            timeout(PATIENCE, stall).await.expect("it stalls");
        }
        let _third = begin(&slots).await;
        assert!(first.0.is_closed());
        assert_eq!([second.1.recv().await, second.1.recv().await], [Some(1), Some(2)]);
        assert!(slots.take().await.is_none(), "the second has continued");
    }

    #[tokio::test]
    async fn a_writer_learns_before_its_first_message_that_the_client_has_left() {
        let (writer, reader) = begin(&Arc::default()).await;
        drop(reader);
        timeout(PATIENCE, writer.closed()).await.expect("the backup ends");
    }
}
