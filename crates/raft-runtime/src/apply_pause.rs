//! Lets a follower apply several rounds at once, while no caller waits for them.
//!
//! Waking the apply thread costs more than most commands. So entries that follow the last wake closely
//! wait in its mailbox. Any other item there wakes it, also a local read, which so sees them.

use std::time::{Duration, Instant};

pub(super) struct ApplyPause {
    length: Duration,
    woken_at: Instant,
    /// Whether the mailbox has got entries since then.
    has_entries: bool,
}

impl ApplyPause {
    pub(super) fn new(length: Duration, now: Instant) -> Self {
        Self { length, woken_at: now, has_entries: false }
    }

    pub(super) fn add_entries(&mut self) {
        self.has_entries = true;
    }

    /// Whether to wake the apply thread now.
    pub(super) fn take_wake(&mut self, now: Instant, is_awaited: impl FnOnce() -> bool) -> bool {
        let wakes = self.has_entries && (now >= self.woken_at + self.length || is_awaited());
        if wakes {
            (self.woken_at, self.has_entries) = (now, false);
        }
        wakes
    }

    /// Later than the end of the pause, because the next round usually comes first, and saves the timer.
    pub(super) fn due(&self) -> Option<Instant> {
        self.has_entries.then(|| self.woken_at + 2 * self.length)
    }
}

#[test]
fn only_entries_that_follow_closely_and_have_no_caller_wait() {
    let (start, length) = (Instant::now(), Duration::from_millis(4));
    let mut pause = ApplyPause::new(length, start);
    assert!(!pause.take_wake(start + length, || true));
    pause.add_entries();
    assert!(pause.take_wake(start + length, || false));
    pause.add_entries();
    assert!(!pause.take_wake(start + length, || false));
    assert_eq!(pause.due(), Some(start + 3 * length));
    assert!(pause.take_wake(start + length, || true));
    assert_eq!(pause.due(), None);
}
