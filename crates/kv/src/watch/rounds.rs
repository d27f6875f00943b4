//! Shares the outbox of a slow client among the watchers of its stream.
//!
//! If all blocked watchers competed for the room, the same few would win every time: the first in
//! the queue, or the watchers whose events are still in memory. So they catch up in rounds.
//!
//! 1. A round begins with all watchers that are blocked. Each is *due* one slice.
//! 2. A due watcher that finds no room tries again as soon as there is some.
//! 3. Any other watcher that finds no room waits for the next round.

use std::collections::BTreeSet;
use std::mem;

use super::WatchId;

/// The watchers of one stream that have met a full outbox.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    due: BTreeSet<WatchId>,
    /// A subset of `due`. The others are in the queue of lagging watchers, or in a group.
    blocked_in_this: BTreeSet<WatchId>,
    blocked_until_next: BTreeSet<WatchId>,
}

impl Rounds {
    pub(super) fn block(&mut self, watch: WatchId) {
        if self.due.contains(&watch) {
            self.blocked_in_this.insert(watch);
        } else {
            self.blocked_until_next.insert(watch);
        }
    }

    /// Forgets a watcher that has had its slice, or needs none. Returns whether that ends a round.
    pub(super) fn remove(&mut self, watch: WatchId) -> bool {
        self.blocked_in_this.remove(&watch);
        self.blocked_until_next.remove(&watch);
        self.due.remove(&watch) && self.due.is_empty()
    }

    /// Returns the blocked watchers that may use new room. Begins a round if none is under way.
    pub(super) fn release(&mut self) -> BTreeSet<WatchId> {
        if self.due.is_empty() {
            self.due = mem::take(&mut self.blocked_until_next);
            return self.due.clone();
        }
        mem::take(&mut self.blocked_in_this)
    }
}
