//! Plans the reads for watchers, and distributes the events. At the tail, one slice after another
//! is read for all synced watchers. Lagging watchers catch up in groups, each with slices of its
//! own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::hub::{StreamId, WatchHub, WatcherKey, watcher_of};
use super::ranges::RangeMap;
use super::read::{Change, Found, Pulled, Slice};
use super::shares::Shares;
use super::stream::{State, Watcher};
use super::{WatchConfig, WatchId, WatchResponse};
use crate::pins::Pin;
use crate::revision::Revision;

/// Identifies a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PullId {
    Tail,
    Group(u64),
}

/// The watched ranges of a group.
pub(crate) type Interest = RangeMap<WatcherKey>;

/// A slice that is to be read with a [`WatchRead`](super::WatchRead).
#[derive(Debug)]
pub struct Pull {
    pub(crate) id: PullId,
    /// The first revision to read.
    pub(crate) from: Revision,
    /// Read only these keys; `None` for all.
    pub(crate) interest: Option<Arc<Interest>>,
    /// Read the previous values too.
    pub(crate) previous: bool,
    pub(crate) limits: WatchConfig,
    /// Protects the records from compaction until they are read.
    pub(crate) hold: Option<Pin>,
}

impl Pull {
    pub(crate) fn is_tail(&self) -> bool {
        self.id == PullId::Tail
    }

    /// Identifies the pull, to return it if it cannot be done.
    pub fn ticket(&self) -> NotPulled {
        NotPulled(self.id)
    }
}

/// Identifies a pull that was not done.
#[derive(Clone, Copy, Debug)]
pub struct NotPulled(PullId);

/// The position of all synced watchers.
#[derive(Debug)]
pub(super) struct Tail {
    /// The next revision to report; at most one beyond `revision`.
    pub(super) next: Revision,
    /// The latest known revision of the store.
    pub(super) revision: Revision,
    synced: RangeMap<WatcherKey>,
    /// The number of synced watchers that want previous values.
    previous_wanted: usize,
    is_pulling: bool,
    /// Protects the next records from compaction.
    hold: Option<Pin>,
}

impl Tail {
    pub(super) fn new(revision: Revision) -> Tail {
        Tail {
            next: revision.next(),
            revision,
            synced: RangeMap::default(),
            previous_wanted: 0,
            is_pulling: false,
            hold: None,
        }
    }

    pub(super) fn add(&mut self, watcher: &Watcher, key: WatcherKey) {
        self.synced.insert(&watcher.request.range, key);
        self.previous_wanted += usize::from(watcher.request.previous);
    }

    pub(super) fn remove(&mut self, watcher: &Watcher, key: WatcherKey) {
        self.synced.remove(&watcher.request.range, &key);
        self.previous_wanted -= usize::from(watcher.request.previous);
    }
}

/// The queue of lagging watchers.
#[derive(Debug, Default)]
pub(super) struct Lagging {
    /// The waiting watchers, by turn.
    turns: BTreeMap<u64, WatcherKey>,
    /// The same watchers, by cursor.
    cursors: BTreeMap<(Revision, WatcherKey), u64>,
    groups: BTreeMap<u64, Vec<WatcherKey>>,
    next_turn: u64,
    next_group: u64,
}

impl Lagging {
    pub(super) fn line_up(&mut self, cursor: Revision, key: WatcherKey) -> u64 {
        let turn = self.next_turn;
        self.next_turn += 1;
        self.turns.insert(turn, key);
        self.cursors.insert((cursor, key), turn);
        turn
    }

    pub(super) fn leave(&mut self, turn: u64, cursor: Revision, key: WatcherKey) {
        self.turns.remove(&turn);
        self.cursors.remove(&(cursor, key));
    }
}

impl<F: Default> WatchHub<F> {
    /// Returns the next read, if one is needed. Pass its result to [`pulled`](Self::pulled), or its
    /// ticket to [`not_pulled`](Self::not_pulled). Call this again after each change of the hub.
    pub fn next_pull(&mut self) -> Option<Pull> {
        self.pull_tail().or_else(|| self.pull_group())
    }

    fn pull_tail(&mut self) -> Option<Pull> {
        let tail = &mut self.tail;
        let is_behind = tail.next <= tail.revision;
        // Without a hold, a read is needed even if there is nothing new: it protects later records.
        if tail.is_pulling || tail.synced.len() == 0 || (!is_behind && tail.hold.is_some()) {
            return None;
        }
        tail.is_pulling = true;
        Some(Pull {
            id: PullId::Tail,
            from: tail.next,
            interest: None,
            previous: tail.previous_wanted > 0,
            limits: self.config,
            hold: self.tail.hold.take(),
        })
    }

    /// Reads for the first watcher in the queue, and for others with similar cursors.
    fn pull_group(&mut self) -> Option<Pull> {
        if self.lagging.groups.len() >= self.config.catch_up_pulls_max {
            return None;
        }
        let from = loop {
            let (_, &key) = self.lagging.turns.first_key_value()?;
            let room = self.has_room(key.0);
            let cursor = self.watcher(key)?.cursor;
            if room {
                break cursor;
            }
            self.take_out_of_line(key);
            self.block(key);
        };
        let through =
            Revision(from.0.saturating_add_unsigned(self.config.slice_revisions_max as u64));
        let first = (from, (StreamId(0), WatchId(i64::MIN)));
        let near = self.lagging.cursors.range(first..).take_while(|((at, _), _)| *at < through);
        let group = near.take(self.config.group_watchers_max).map(|((_, key), _)| *key);
        let group: Vec<WatcherKey> = group.collect();
        let number = self.lagging.next_group;
        self.lagging.next_group += 1;
        let id = PullId::Group(number);
        let (mut interest, mut previous) = (Interest::default(), false);
        for &key in &group {
            self.take_out_of_line(key);
            if let Some(watcher) = self.watcher(key) {
                watcher.state = State::Pulling(id);
                previous |= watcher.request.previous;
                interest.insert(&watcher.request.range, key);
            }
        }
        self.lagging.groups.insert(number, group);
        let (interest, limits) = (Some(Arc::new(interest)), self.config);
        Some(Pull { id, from, interest, previous, limits, hold: None })
    }

    fn take_out_of_line(&mut self, key: WatcherKey) {
        let Some(watcher) = self.watcher(key) else { return };
        if let State::Ready { turn } = watcher.state {
            let cursor = watcher.cursor;
            self.lagging.leave(turn, cursor, key);
        }
    }

    /// Takes the result of a read.
    pub fn pulled(&mut self, pulled: Pulled) {
        match (pulled.id, pulled.found) {
            (PullId::Tail, found) => {
                self.tail.is_pulling = false;
                self.tail.hold = pulled.hold;
                match found {
                    Found::Slice(slice) => self.report_to_synced(&slice),
                    Found::Compacted(revision) => self.end_synced_before(revision),
                }
                self.settle_tail();
            }
            (PullId::Group(group), Found::Slice(slice)) => self.report_to_group(group, &slice),
            (PullId::Group(group), Found::Compacted(compact_revision)) => {
                for key in self.take_group(group) {
                    if self.watcher(key).is_some_and(|watcher| watcher.cursor < compact_revision) {
                        self.end_compacted(key, compact_revision);
                    } else {
                        self.place(key);
                    }
                }
            }
        }
        self.report_progress();
    }

    /// Takes back a pull that could not be done now. Its watchers wait for another one.
    pub fn not_pulled(&mut self, id: NotPulled) {
        match id.0 {
            PullId::Tail => self.tail.is_pulling = false,
            PullId::Group(group) => {
                for key in self.take_group(group) {
                    self.place(key);
                }
            }
        }
    }

    /// Removes a group, and returns the watchers that still wait for its slice.
    fn take_group(&mut self, number: u64) -> Vec<WatcherKey> {
        let mut group = self.lagging.groups.remove(&number).unwrap_or_default();
        let state = State::Pulling(PullId::Group(number));
        group.retain(|&key| self.watcher(key).is_some_and(|watcher| watcher.state == state));
        group
    }

    /// Without synced watchers, the tail advances with the store, and holds no records.
    pub(super) fn settle_tail(&mut self) {
        if self.tail.synced.len() == 0 && !self.tail.is_pulling {
            self.tail.next = self.tail.revision.next();
            self.tail.hold = None;
        }
    }

    /// Sends each watcher one response for each revision, as etcd does.
    fn report_to_synced(&mut self, slice: &Slice) {
        self.tail.revision = self.tail.revision.max(slice.revision);
        let revision = |change: &Change| change.event.mod_revision();
        for changes in slice.changes.chunk_by(|a, b| revision(a) == revision(b)) {
            let (revision, with_previous) = (revision(&changes[0]), slice.with_previous);
            let shares = Shares::new(&self.streams, &self.tail.synced, changes);
            for key in shares.watchers(&self.streams) {
                self.report_to_one_synced(key, revision, &shares, with_previous);
            }
        }
        self.tail.next = self.tail.next.max(slice.next);
    }

    fn report_to_one_synced(
        &mut self,
        key: WatcherKey,
        revision: Revision,
        shares: &Shares<F>,
        slice_with_previous: bool,
    ) {
        let room = self.has_room(key.0);
        let Some(watcher) = watcher_of(&mut self.streams, key) else { return };
        // The watcher may want previous values, but have joined after the read began without them.
        let is_served = slice_with_previous || !watcher.request.previous;
        if room && is_served {
            let content = watcher.report(shares.events(key, watcher));
            return self.respond(key.0, WatchResponse { id: key.1, revision, content });
        }
        watcher.cursor = revision;
        self.tail.remove(watcher, key);
        if room {
            watcher.state = State::Ready { turn: self.lagging.line_up(revision, key) };
        } else {
            self.block(key);
        }
    }

    /// Ends the synced watchers that miss compacted events.
    fn end_synced_before(&mut self, compact_revision: Revision) {
        let mut ended = Vec::new();
        for (&stream, of) in &self.streams {
            let missed = of.watchers.iter().filter(|(_, watcher)| {
                watcher.state == State::Synced && watcher.cursor < compact_revision
            });
            ended.extend(missed.map(|(watch, _)| (stream, *watch)));
        }
        self.tail.next = self.tail.next.max(compact_revision);
        for key in ended {
            let Some(watcher) = watcher_of(&mut self.streams, key) else { continue };
            self.tail.remove(watcher, key);
            self.end_compacted(key, compact_revision);
        }
    }

    fn report_to_group(&mut self, number: u64, slice: &Slice) {
        let group: BTreeSet<WatcherKey> = self.take_group(number).into_iter().collect();
        self.announce(slice.revision);
        let mut interest = Interest::default();
        for &key in &group {
            if let Some(watcher) = self.watcher(key) {
                interest.insert(&watcher.request.range, key);
            }
        }
        let shares = Shares::new(&self.streams, &interest, &slice.changes);
        for key in group {
            let room = self.has_room(key.0);
            let Some(watcher) = self.watcher(key) else { continue };
            if !room && shares.has_any(key, watcher) {
                self.block(key);
                continue;
            }
            let events = shares.events(key, watcher);
            watcher.cursor = watcher.cursor.max(slice.next);
            let cursor = watcher.cursor;
            if !events.is_empty() {
                let (revision, content) = (slice.revision, watcher.report(events));
                self.respond(key.0, WatchResponse { id: key.1, revision, content });
            }
            self.end_turn(key);
            // In the queue, it would be ahead of the watchers that its response keeps blocked.
            if cursor < self.tail.next && !self.has_room(key.0) {
                self.block(key);
            } else {
                self.place(key);
            }
        }
    }
}
