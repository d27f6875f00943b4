//! Simulates clients that watch keys. Each watches at one member until that member dies, and then
//! resumes at another one, as the server's clients do. Every response is compared with the applied
//! changes:
//!
//! - Changes arrive in order, each once, in whole revisions, with correct previous values. None is
//!   missing, and none is from before the requested start.
//! - A watch ends only if its next change was compacted.
//! - Progress is reported only after all changes up to it.
//!
//! These clients have a random generator of their own, so they do not change other runs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_kv::{
    KeyRange, KeyValue, KvEvent, Revision, StreamId, WatchConfig, WatchContent, WatchEvent,
    WatchHub, WatchId, WatchRead, WatchRequest, WatchResponse,
};
use quorate_replica::Readiness;
use quorate_store::{Store, StoredKv};

use super::{KEYS, everything, lock, range_of};
use crate::Rng;
use crate::counters::{Counter, Counters};

/// The number of streams at each member.
const STREAMS: u64 = 2;

/// The clients of a run, shared by its members.
#[derive(Debug)]
pub(super) struct Watchers {
    rng: Rng,
    /// The applied changes and the resulting state, by revision.
    changes: BTreeMap<Revision, Vec<KvEvent>>,
    states: BTreeMap<Revision, BTreeMap<Vec<u8>, Arc<KeyValue>>>,
    clients: Vec<Client>,
    pub(super) counters: Counters,
    /// The latest revision in any response.
    heard: Revision,
    /// The first violation.
    pub(super) violation: Option<String>,
    /// Whether history was lost with a majority, so that clients may have seen lost changes.
    is_void: bool,
}

#[derive(Debug, Default)]
struct Client {
    request: WatchRequest,
    /// The first requested revision; unknown until the watch is created.
    first: Option<Revision>,
    /// The first revision that it has not seen.
    next: Revision,
    /// Whether it watches at some member.
    is_placed: bool,
    /// Whether its watch has ended for good.
    is_over: bool,
}

impl Watchers {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            changes: BTreeMap::new(),
            states: BTreeMap::from([(Revision(1), BTreeMap::new())]),
            clients: Vec::new(),
            counters: Counters::default(),
            heard: Revision(0),
            violation: None,
            is_void: false,
        }
    }
}

/// The watches in one life of a member.
#[derive(Debug)]
pub(super) struct Watching {
    watchers: Arc<Mutex<Watchers>>,
    hub: WatchHub<()>,
    /// The client of each watch.
    here: BTreeMap<(StreamId, WatchId), usize>,
    pub(super) readiness: Readiness,
    /// The latest revision in any response before this life.
    heard_before: Revision,
    /// The client whose watch is being created.
    asked: Option<usize>,
    /// Reads under way, each with the store that it needs next.
    begun: Vec<(WatchRead, Option<Arc<Store>>)>,
    /// Bytes in responses that were not reported as sent, by stream.
    unsent: BTreeMap<StreamId, usize>,
    now_ms: u64,
}

impl Drop for Watching {
    fn drop(&mut self) {
        let mut watchers = lock(&self.watchers);
        for place in self.here.values() {
            watchers.clients[*place].is_placed = false;
        }
    }
}

impl Watching {
    /// Creates the watches of a member that starts at this revision.
    pub(super) fn new(shared: &Arc<Mutex<Watchers>>, revision: Revision) -> Self {
        let mut watchers = lock(shared);
        let mut draw = |choices: [usize; 3]| watchers.rng.pick(&choices);
        let config = WatchConfig {
            outbox_bytes_max: draw([1, 500, 1 << 20]),
            slice_revisions_max: draw([1, 3, 1000]),
            slice_bytes_max: draw([1, 300, 1 << 20]),
            group_watchers_max: draw([1, 2, 100]),
            ..WatchConfig::default()
        };
        let mut hub = WatchHub::new(config, revision);
        for _ in 0..STREAMS {
            hub.open_stream(0, 1).expect("there is room");
        }
        Self {
            watchers: Arc::clone(shared),
            hub,
            here: BTreeMap::new(),
            readiness: Readiness::Waiting,
            heard_before: watchers.heard,
            asked: None,
            begun: Vec::new(),
            unsent: BTreeMap::new(),
            now_ms: 0,
        }
    }

    /// A command was applied with these changes.
    pub(super) fn applied(&mut self, stored: &mut StoredKv, changes: &[KvEvent]) {
        lock(&self.watchers).note(changes);
        self.hub.announce(stored.kv().revision());
        let actions = lock(&self.watchers).rng.below(5);
        for _ in 0..actions {
            self.act(stored);
        }
    }

    /// A snapshot has replaced the state. Reads under way continue.
    pub(super) fn installed(&mut self, stored: &mut StoredKv) {
        if !self.here.is_empty() {
            lock(&self.watchers).counters.count(Counter::WatchersInstalled);
        }
        self.hub.announce(stored.kv().revision());
        self.act(stored);
    }

    /// Finishes all work, so that watches delay no compaction. Returns whether there was any.
    pub(super) fn settle(&mut self, stored: &mut StoredKv) -> bool {
        let mut any = false;
        loop {
            let begins = self.begin(stored);
            let ends = !self.begun.is_empty();
            while !self.begun.is_empty() {
                self.go_on(stored, 0);
            }
            let sends = !self.unsent.is_empty();
            for stream in 0..STREAMS {
                self.sent(StreamId(stream));
            }
            self.hear(stored);
            if !begins && !ends && !sends && self.unsent.is_empty() {
                return any;
            }
            any = true;
        }
    }

    fn act(&mut self, stored: &mut StoredKv) {
        let mut watchers = lock(&self.watchers);
        let (action, place) = (watchers.rng.below(20), watchers.rng.below(4) as usize);
        let stream = StreamId(watchers.rng.below(STREAMS));
        drop(watchers);
        match action {
            0..3 => self.create(stored, stream),
            3..9 => {
                self.begin(stored);
            }
            9..15 => self.go_on(stored, place),
            15..17 => self.sent(stream),
            17 => self.hub.request_progress(stream, stored.kv().revision()),
            18 => {
                self.now_ms += 1;
                self.hub.tick(self.now_ms);
            }
            _ => self.cancel(stored, place),
        }
        self.hear(stored);
    }

    /// Creates a watch, for a client of a dead member or for a new one.
    fn create(&mut self, stored: &StoredKv, stream: StreamId) {
        const CLIENTS_MAX: usize = 12;
        if self.readiness == Readiness::Waiting {
            return;
        }
        let now = stored.kv().revision();
        let mut watchers = lock(&self.watchers);
        let orphan =
            watchers.clients.iter().position(|client| !client.is_placed && !client.is_over);
        let place = match orphan {
            Some(place) => place,
            None if watchers.clients.iter().filter(|of| !of.is_over).count() < CLIENTS_MAX => {
                let request = watchers.draw(now);
                let next = request.start;
                watchers.clients.push(Client { request, next, ..Client::default() });
                watchers.clients.len() - 1
            }
            None => return,
        };
        let client = &mut watchers.clients[place];
        client.is_placed = true;
        let resumes = client.first.is_some();
        let mut request = client.request.clone();
        request.start = client.next;
        watchers.counters.add(Counter::WatchersResumed, u64::from(resumes));
        drop(watchers);
        self.asked = Some(place);
        self.hub.create(stream, request, now);
    }

    fn cancel(&mut self, stored: &StoredKv, place: usize) {
        if let Some((&(stream, watch), _)) = self.here.iter().nth(place) {
            self.hub.cancel(stream, watch, stored.kv().revision());
        }
    }

    fn begin(&mut self, stored: &mut StoredKv) -> bool {
        let Some(pull) = self.hub.next_pull() else { return false };
        self.step(stored, WatchRead::new(pull));
        true
    }

    fn step(&mut self, stored: &mut StoredKv, mut read: WatchRead) {
        stored.step_watch(&mut read);
        let store = read.needs_history().then(|| Arc::clone(stored.store()));
        self.begun.push((read, store));
    }

    /// Continues a read, from the store of its previous step if needed, as the server does.
    fn go_on(&mut self, stored: &mut StoredKv, place: usize) {
        if place >= self.begun.len() {
            return;
        }
        let (mut read, store) = self.begun.remove(place);
        if let Some(store) = store {
            lock(&self.watchers).counters.count(Counter::WatchersCold);
            if read.read(&*store).is_err() {
                return self.end_streams(stored);
            }
        }
        if read.is_done() {
            return self.hub.pulled(read.into_pulled());
        }
        self.step(stored, read);
    }

    /// Ends all streams after a read has met damage. Their clients continue on any member.
    fn end_streams(&mut self, stored: &StoredKv) {
        let mut next = Self::new(&self.watchers, stored.kv().revision());
        (next.readiness, next.heard_before) = (self.readiness, self.heard_before);
        *self = next;
    }

    fn sent(&mut self, stream: StreamId) {
        self.hub.sent(stream, self.unsent.remove(&stream).unwrap_or(0));
    }

    fn hear(&mut self, stored: &StoredKv) {
        for (stream, response) in self.hub.take_responses() {
            *self.unsent.entry(stream).or_default() += response.weight_bytes();
            let heard = self.hear_one(stored, stream, &response);
            let mut watchers = lock(&self.watchers);
            if let Err(wrong) = heard
                && !watchers.is_void
            {
                let told = format!("stream {} at {}: {wrong}", stream.0, response.revision);
                watchers.violation.get_or_insert(told);
            }
        }
    }

    fn hear_one(
        &mut self,
        stored: &StoredKv,
        stream: StreamId,
        response: &WatchResponse<()>,
    ) -> Result<(), String> {
        let mut watchers = lock(&self.watchers);
        watchers.heard = watchers.heard.max(response.revision);
        let is_new = matches!(response.content, WatchContent::Created);
        if is_new && self.readiness == Readiness::Ready && response.revision < self.heard_before {
            return Err(format!(
                "a watch begins at {}, but {} was reported before the member started",
                response.revision, self.heard_before
            ));
        }
        let key = (stream, response.id);
        let place = self.here.get(&key).copied();
        match (&response.content, place) {
            (WatchContent::Created, _) => {
                let place = self.asked.take().ok_or("a watch without a request")?;
                self.here.insert(key, place);
                let client = &mut watchers.clients[place];
                if client.next == Revision(0) {
                    client.next = response.revision.next();
                }
                client.first.get_or_insert(client.next);
                Ok(())
            }
            (WatchContent::Cancelled, Some(place)) => {
                self.here.remove(&key);
                watchers.clients[place].is_over = true;
                Ok(())
            }
            (WatchContent::Compacted(revision), Some(place)) => {
                self.here.remove(&key);
                watchers.counters.count(Counter::WatchersCompacted);
                let client = &mut watchers.clients[place];
                client.is_over = true;
                if *revision > client.next && *revision <= stored.kv().compact_revision() {
                    return Ok(());
                }
                Err(format!("ended at {revision} without a missing change: {client:?}"))
            }
            (WatchContent::Progress, _) => {
                let here = self.here.iter().filter(|((on, of), _)| {
                    *on == stream && (*of == response.id || response.id == WatchId::NONE)
                });
                let places: Vec<usize> = here.map(|(_, place)| *place).collect();
                places.iter().try_for_each(|place| watchers.progress(*place, response.revision))
            }
            (WatchContent::Events { events, .. }, Some(place)) => {
                watchers.told(place, response.revision, events, stored.kv().compact_revision())
            }
            (content, place) => Err(format!("{place:?} received {content:?}")),
        }
    }
}

impl Watchers {
    /// Records the changes of a command, maybe of several revisions, when it is first applied.
    fn note(&mut self, changes: &[KvEvent]) {
        for changes in changes.chunk_by(|one, next| one.mod_revision() == next.mod_revision()) {
            let revision = changes[0].mod_revision();
            if let Some(known) = self.changes.get(&revision) {
                self.is_void |= known != changes;
                continue;
            }
            let mut state = self.states.values().next_back().cloned().unwrap_or_default();
            for change in changes {
                match change {
                    KvEvent::Put(record) => state.insert(record.key.clone(), Arc::clone(record)),
                    KvEvent::Delete { key, .. } => state.remove(&key[..]),
                };
            }
            self.states.insert(revision, state);
            self.changes.insert(revision, changes.to_vec());
        }
    }

    fn draw(&mut self, now: Revision) -> WatchRequest {
        /// The greatest distance of the start from the current revision.
        const DISTANCE_MAX: i64 = 30;
        let key = self.rng.below(KEYS) as u8;
        let range = match self.rng.below(3) {
            0 => everything(),
            1 => KeyRange { range_end: vec![0], ..range_of(key) },
            _ => range_of(key),
        };
        let away = self.rng.below(DISTANCE_MAX as u64).cast_signed() - 2 * DISTANCE_MAX / 3;
        let start = if self.rng.chance(300) { 0 } else { (now.0 + away).max(1) };
        WatchRequest {
            range,
            start: Revision(start),
            previous: self.rng.chance(500),
            progress_notify: self.rng.chance(500),
            no_put: self.rng.chance(100),
            no_delete: self.rng.chance(100),
            ..WatchRequest::default()
        }
    }

    /// Returns the changes that the client should receive up to this revision.
    fn wanted(&self, client: &Client, through: Revision) -> Vec<KvEvent> {
        if client.next > through {
            return Vec::new();
        }
        let changes = self.changes.range(client.next..=through).flat_map(|(_, changes)| changes);
        let wanted = changes.filter(|change| {
            let filtered = match change {
                KvEvent::Put(_) => client.request.no_put,
                KvEvent::Delete { .. } => client.request.no_delete,
            };
            !filtered && client.request.range.contains(change.key())
        });
        wanted.cloned().collect()
    }

    fn told(
        &mut self,
        place: usize,
        at: Revision,
        events: &[Arc<WatchEvent<()>>],
        compacted: Revision,
    ) -> Result<(), String> {
        let client = &self.clients[place];
        let last = events.last().ok_or("an empty response")?.event.mod_revision();
        let found: Vec<KvEvent> = events.iter().map(|event| event.event.clone()).collect();
        let expected = self.wanted(client, last);
        if found != expected || at < last {
            let revisions = |events: &[KvEvent]| -> Vec<i64> {
                events.iter().map(|event| event.mod_revision().0).collect()
            };
            let (found, expected) = (revisions(&found), revisions(&expected));
            return Err(format!("{client:?} received {found:?}, not {expected:?}"));
        }
        for event in events.iter().filter(|_| client.request.previous) {
            let before = Revision(event.event.mod_revision().0 - 1);
            let then = self.states.range(..=before).next_back();
            let then = then.and_then(|(_, state)| state.get(event.event.key()));
            let may_be_gone = event.previous.is_none() && before < compacted;
            if event.previous.as_ref() != then && !may_be_gone {
                return Err(format!("{:?} was {then:?} before", event.event));
            }
        }
        self.counters.add(Counter::WatchersTold, events.len() as u64);
        self.clients[place].next = last.next();
        Ok(())
    }

    fn progress(&mut self, place: usize, at: Revision) -> Result<(), String> {
        let client = &self.clients[place];
        let missing = self.wanted(client, at);
        if !missing.is_empty() || client.next > at.next() || client.first.is_none() {
            let missing: Vec<Revision> = missing.iter().map(KvEvent::mod_revision).collect();
            return Err(format!("progress at {at} for {client:?}, which lacks {missing:?}"));
        }
        self.counters.count(Counter::WatchersProgress);
        self.clients[place].next = at.next();
        Ok(())
    }
}
