//! The queue in front of each thread of a member. The reader takes everything at once under one
//! lock, so that all items share the cost of waking it. A busy reader is not woken again.

use std::future::poll_fn;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Instant;

/// A queue with many writers and one reader.
///
/// Invariants:
/// - A closed mailbox accepts nothing, but still returns what was in it.
/// - Items keep their order.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

#[derive(Debug)]
struct State<T> {
    items: Vec<T>,
    /// The size of the items that were added with one.
    bytes: usize,
    closed: bool,
    reader_waits: bool,
    /// The waiting reader, if it is a task.
    waker: Option<Waker>,
}

impl<T> State<T> {
    fn take(&mut self, items: &mut Vec<T>) -> Taken {
        std::mem::swap(items, &mut self.items);
        self.bytes = 0;
        if self.closed { Taken::Closed } else { Taken::Open }
    }
}

/// Why an item was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    Full,
    Closed,
}

/// The state of the mailbox after [`Mailbox::take`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    /// There may be no items, if the deadline passed first.
    Open,
    /// These were the last items.
    Closed,
}

impl<T> Mailbox<T> {
    pub(crate) fn new() -> Self {
        let state =
            State { items: Vec::new(), bytes: 0, closed: false, reader_waits: false, waker: None };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Adds an item, unless `waiting_max` items are waiting.
    pub(crate) fn try_push(&self, item: T, waiting_max: usize) -> Result<(), Refused> {
        self.try_push_sized(item, 0, waiting_max, usize::MAX)
    }

    /// As `try_push`, for an item of this size, unless the waiting items would exceed `bytes_max`
    /// together. An item without a size, and a single one of any size, are always within it.
    pub(crate) fn try_push_sized(
        &self,
        item: T,
        bytes: usize,
        waiting_max: usize,
        bytes_max: usize,
    ) -> Result<(), Refused> {
        let mut state = self.lock();
        if state.closed {
            return Err(Refused::Closed);
        }
        let exceeds = state.bytes > 0 && bytes > 0 && state.bytes.saturating_add(bytes) > bytes_max;
        if state.items.len() >= waiting_max || exceeds {
            return Err(Refused::Full);
        }
        state.bytes += bytes;
        state.items.push(item);
        self.wake(state);
        Ok(())
    }

    /// Adds an item without a limit: for items that the member's own work in progress bounds. A
    /// closed mailbox drops it.
    pub(crate) fn push(&self, item: T) {
        let _ = self.try_push(item, usize::MAX);
    }

    /// As `push`, for several items.
    pub(crate) fn push_all(&self, items: impl Iterator<Item = T>) {
        let mut state = self.lock();
        if !state.closed {
            state.items.extend(items);
            self.wake(state);
        }
    }

    /// As `push`, but lets the reader sleep until the next wake.
    pub(crate) fn push_quietly(&self, item: T) {
        let mut state = self.lock();
        if !state.closed {
            state.items.push(item);
        }
    }

    pub(crate) fn wake_reader(&self) {
        self.wake(self.lock());
    }

    /// Moves all items into `items`, which must be empty. Waits for the first item until
    /// `deadline`, or without limit.
    pub(crate) fn take(&self, items: &mut Vec<T>, deadline: Option<Instant>) -> Taken {
        assert!(items.is_empty(), "what was taken before must have been handled");
        let mut state = self.lock();
        while state.items.is_empty() && !state.closed {
            let wait = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if wait.is_some_and(|wait| wait.is_zero()) {
                break;
            }
            state.reader_waits = true;
            state = match wait {
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(wait) => {
                    self.changed.wait_timeout(state, wait).unwrap_or_else(PoisonError::into_inner).0
                }
            };
            state.reader_waits = false;
        }
        state.take(items)
    }

    /// As [`take`](Self::take), without any wait.
    pub(crate) fn take_waiting(&self, items: &mut Vec<T>) -> Taken {
        assert!(items.is_empty(), "what was taken before must have been handled");
        self.lock().take(items)
    }

    /// Waits until [`Mailbox::take`] would not. Other tasks of the executor get their turn first.
    pub(crate) async fn next_turn(&self) {
        let mut has_yielded = false;
        poll_fn(|context| {
            let ready = self.poll_ready(context);
            if std::mem::replace(&mut has_yielded, true) {
                return ready;
            }
            if ready.is_ready() {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await;
    }

    pub(crate) fn has_any(&self, test: impl Fn(&T) -> bool) -> bool {
        self.lock().items.iter().any(test)
    }

    /// Ready once [`Mailbox::take`] would not wait.
    pub(crate) fn poll_ready(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if state.items.is_empty() && !state.closed {
            state.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Passes each item to `handle`, until the mailbox is closed or `handle` fails.
    pub(crate) fn handle_all<E>(
        &self,
        mut handle: impl FnMut(T) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut items = Vec::new();
        loop {
            let taken = self.take(&mut items, None);
            items.drain(..).try_for_each(&mut handle)?;
            if taken == Taken::Closed {
                return Ok(());
            }
        }
    }

    /// As [`handle_all`](Self::handle_all), in a task.
    pub(crate) async fn handle_in_turns<E>(
        &self,
        mut handle: impl FnMut(T) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut items = Vec::new();
        loop {
            self.next_turn().await;
            let taken = self.take_waiting(&mut items);
            items.drain(..).try_for_each(&mut handle)?;
            if taken == Taken::Closed {
                return Ok(());
            }
        }
    }

    /// Accepts nothing from now on, and wakes the reader.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        self.wake(state);
    }

    /// Drops the waiting items.
    pub(crate) fn clear(&self) {
        self.take_waiting(&mut Vec::new());
    }

    pub(crate) fn waiting(&self) -> usize {
        self.lock().items.len()
    }

    fn wake(&self, mut state: MutexGuard<'_, State<T>>) {
        // Only the first writer makes the system call, however long the reader takes to wake up.
        let reader_waits = std::mem::take(&mut state.reader_waits);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        if reader_waits {
            self.changed.notify_one();
        }
    }

    /// The state is consistent between any two statements, so a panic cannot have broken it.
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn hands_out_everything_in_order_and_then_says_that_it_is_closed() {
        let mailbox = Mailbox::new();
        mailbox.push(1);
        mailbox.push(2);
        let mut items = Vec::new();
        assert_eq!(mailbox.take(&mut items, None), Taken::Open);
        assert_eq!(items, [1, 2]);
        items.clear();
        mailbox.push(3);
        mailbox.close();
        mailbox.push(4);
        assert_eq!(mailbox.take(&mut items, None), Taken::Closed);
        assert_eq!(items, [3]);
    }

    #[test]
    fn refuses_beyond_the_limit_and_after_closing() {
        let mailbox = Mailbox::new();
        assert_eq!(mailbox.try_push(1, 1), Ok(()));
        assert_eq!(mailbox.try_push(2, 1), Err(Refused::Full));
        mailbox.close();
        assert_eq!(mailbox.try_push(3, 9), Err(Refused::Closed));
        assert_eq!(mailbox.waiting(), 1);
    }

    #[test]
    fn refuses_beyond_the_bytes_but_never_a_single_item_or_one_without_a_size() {
        let mailbox = Mailbox::new();
        let push = |item, bytes| mailbox.try_push_sized(item, bytes, 9, 10);
        assert_eq!(push(1, 11), Ok(()));
        assert_eq!(push(2, 1), Err(Refused::Full));
        assert_eq!(push(3, 0), Ok(()));
        let mut items = Vec::new();
        mailbox.take(&mut items, None);
        assert_eq!(items, [1, 3]);
        assert_eq!([push(4, 9), push(5, 1), push(6, 1)], [Ok(()), Ok(()), Err(Refused::Full)]);
    }

    #[test]
    fn a_passed_deadline_ends_the_wait_with_nothing() {
        let mailbox: Mailbox<u8> = Mailbox::new();
        let mut items = Vec::new();
        assert_eq!(mailbox.take(&mut items, Some(Instant::now())), Taken::Open);
        assert!(items.is_empty());
    }

    #[test]
    fn an_item_wakes_a_reader_that_waits() {
        let mailbox = Arc::new(Mailbox::new());
        let reader = std::thread::spawn({
            let mailbox = Arc::clone(&mailbox);
            move || {
                let mut items = Vec::new();
                mailbox.take(&mut items, None);
                items
            }
        });
        mailbox.push(7);
        assert_eq!(reader.join().expect("the reader ends"), [7]);
    }
}
