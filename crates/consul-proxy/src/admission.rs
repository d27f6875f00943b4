//! Counts and limits connections and handshakes.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{oneshot, watch};

/// A number of open connections. Its clones share it.
#[derive(Clone, Default)]
pub(crate) struct Count(watch::Sender<u32>);

/// One connection of a [`Count`], until it is dropped.
pub(crate) struct Counted(Count);

impl Count {
    /// Adds a connection, unless that would exceed the limit.
    pub(crate) fn admit(&self, limit: Option<u32>) -> Option<Counted> {
        let is_admitted = self.0.send_if_modified(|count| {
            let has_room = limit.is_none_or(|limit| *count < limit);
            *count += u32::from(has_room);
            has_room
        });
        is_admitted.then(|| Counted(self.clone()))
    }

    pub(crate) fn get(&self) -> u32 {
        *self.0.borrow()
    }

    pub(crate) async fn until_zero(&self) {
        // It fails only without a sender.
        let _ = self.0.subscribe().wait_for(|count| *count == 0).await;
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

/// The callers that have not shown a certificate yet.
///
/// At the limit, the oldest gives way. If the newest did, silent connections could lock out all
/// callers.
pub(crate) struct Handshakes {
    limit: usize,
    running: Mutex<Running>,
}

#[derive(Default)]
struct Running {
    started: u64,
    /// A handshake ends when its sender is dropped.
    by_age: BTreeMap<u64, oneshot::Sender<()>>,
}

impl Handshakes {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, running: Mutex::default() }
    }

    /// Returns `None` if newer handshakes have displaced this one.
    pub(crate) async fn run<T>(&self, handshake: impl Future<Output = T>) -> Option<T> {
        let (keep, displaced) = oneshot::channel();
        let number = self.enter(keep);
        let outcome = tokio::select! {
            outcome = handshake => Some(outcome),
            _ = displaced => None,
        };
        self.running().by_age.remove(&number);
        outcome
    }

    fn enter(&self, keep: oneshot::Sender<()>) -> u64 {
        let running = &mut *self.running();
        if running.by_age.len() >= self.limit {
            running.by_age.pop_first();
        }
        running.started += 1;
        running.by_age.insert(running.started, keep);
        running.started
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_closed_connection_frees_its_place() {
        let count = Count::default();
        let first = count.admit(Some(1)).unwrap();
        assert!(count.admit(Some(1)).is_none() && count.admit(None).is_some());
        assert_eq!(count.until_zero().now_or_never(), None);
        drop(first);
        assert_eq!(count.until_zero().now_or_never(), Some(()));
    }

    #[test]
    fn only_the_oldest_handshake_gives_way() {
        let handshakes = Handshakes::new(2);
        let mut silent = [(); 2].map(|()| handshakes.run(pending::<()>()).boxed());
        assert_eq!(silent.each_mut().map(|silent| silent.now_or_never()), [None, None]);
        for _ in 0..3 {
            assert_eq!(handshakes.run(ready(1)).now_or_never(), Some(Some(1)));
        }
        assert_eq!(silent.map(|silent| silent.now_or_never()), [Some(None), None]);
    }
}
