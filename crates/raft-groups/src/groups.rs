//! Finds the replicas that have something to do, so that a batch costs nothing for the others.
//!
//! An input *touches* its replica, which puts it on the list that the batch steps. The earliest timer of
//! each replica is in one ordered set. A [resting](crate::rest) replica has no timer, and its clock stands
//! still. For example, if it rests from second 10 to second 70, Raft sees second 10 again when it wakes. So
//! no timeout has expired meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use quorate_raft::Millis;
use quorate_replica::Event;

use crate::group::Group;
use crate::turns::Turns;

/// Timers run at multiples of these milliseconds, so that the heartbeats of many groups share a
/// frame.
const TIMER_STEP_MS: u64 = 10;
/// Milliseconds that a lazy proposal waits for another write.
const LAZY_MS: u64 = 10;

struct Slot<G> {
    group: G,
    is_touched: bool,
    /// Its entry in `timers`. That may be early, because most timers move later all the time.
    timer: Option<Millis>,
    /// Since when its clock stands still.
    resting_since: Option<Millis>,
    /// The length of its earlier rests, by which its clock is behind.
    rested_ms: u64,
    /// A leader does not rest before this.
    used_until: Millis,
    /// When it last had an input that would have woken it.
    stirred_at: Millis,
}

impl<G> Slot<G> {
    fn clock(&self, now: Millis) -> Millis {
        Millis(self.resting_since.unwrap_or(now).0 - self.rested_ms)
    }
}

/// The running replicas.
///
/// # Invariants
///
/// - `touched` lists exactly the slots with `is_touched`, each once.
/// - `timers` has exactly the timers of the slots, and a resting slot has none.
/// - `resting_count` is the number of resting slots.
pub struct Groups<G: Group> {
    /// The time of this batch.
    pub(crate) now: Millis,
    /// Whether this batch refuses new entries.
    is_behind: bool,
    pub(crate) turns: Turns<G::Id>,
    /// This host, and the peers that answer.
    pub(crate) reachable: BTreeSet<G::Host>,
    /// When to search for groups that have rested too long.
    pub(crate) sweep_due: Millis,
    resting_count: usize,
    rest_after_ms: u64,
    slots: BTreeMap<G::Id, Box<Slot<G>>>,
    /// Replicas that had an input, and whose actions were not taken yet.
    touched: VecDeque<G::Id>,
    /// Replicas with lazy proposals, and when the first is due.
    waiting: BTreeSet<G::Id>,
    waiting_until: Option<Millis>,
    timers: BTreeSet<(Millis, G::Id)>,
}

impl<G: Group> Groups<G> {
    /// A leader rests `rest_after_ms` after its last request. At most `woken_max` groups are awake at a
    /// time without a request.
    pub fn new(own: G::Host, now: Millis, rest_after_ms: u64, woken_max: usize) -> Self {
        Self {
            now,
            is_behind: false,
            turns: Turns::new(woken_max),
            reachable: BTreeSet::from([own]),
            sweep_due: now,
            resting_count: 0,
            rest_after_ms,
            slots: BTreeMap::new(),
            touched: VecDeque::new(),
            waiting: BTreeSet::new(),
            waiting_until: None,
            timers: BTreeSet::new(),
        }
    }

    /// Begins a batch. While `is_behind`, the replicas accept no new entries.
    pub fn begin(&mut self, now: Millis, is_behind: bool) {
        (self.now, self.is_behind) = (now, is_behind);
    }

    /// Adds a replica, which is awake. Its clock begins at the time of this batch.
    pub fn insert(&mut self, group: G) -> &mut G {
        let id = group.id();
        let slot = Slot {
            group,
            is_touched: false,
            timer: None,
            resting_since: None,
            rested_ms: 0,
            used_until: self.now,
            stirred_at: self.now,
        };
        let earlier = self.slots.insert(id, Box::new(slot));
        assert!(earlier.is_none(), "a host has one replica of group {id}");
        self.wake(id).expect("just inserted")
    }

    /// Removes a replica for good.
    pub fn remove(&mut self, id: G::Id) -> Option<G> {
        let slot = self.slots.remove(&id)?;
        self.resting_count -= usize::from(slot.resting_since.is_some());
        if slot.is_touched {
            self.touched.retain(|touched| *touched != id);
        }
        if let Some(due) = slot.timer {
            self.timers.remove(&(due, id));
        }
        Some(slot.group)
    }

    /// For a look.
    pub fn get(&self, id: G::Id) -> Option<&G> {
        self.slots.get(&id).map(|slot| &slot.group)
    }

    /// For a change that causes no action.
    pub fn running(&mut self, id: G::Id) -> &mut G {
        &mut self.slots.get_mut(&id).expect("the replica runs").group
    }

    /// All replicas, in the order of their IDs.
    pub fn iter(&self) -> impl Iterator<Item = &G> {
        self.slots.values().map(|slot| &slot.group)
    }

    /// Likewise.
    pub fn ids(&self) -> Vec<G::Id> {
        self.slots.keys().copied().collect()
    }

    /// The resting replicas, each with the start of its rest.
    pub(crate) fn resting(&self) -> impl Iterator<Item = (&G, Millis)> {
        self.slots.values().filter_map(|slot| Some((&slot.group, slot.resting_since?)))
    }

    /// The number of replicas whose clocks stand still.
    pub fn resting_count(&self) -> usize {
        self.resting_count
    }

    /// Whether its clock stands still.
    pub fn is_resting(&self, id: G::Id) -> bool {
        self.slots.get(&id).is_some_and(|slot| slot.resting_since.is_some())
    }

    /// Whether a recent request keeps it awake.
    pub fn is_in_use(&self, id: G::Id) -> bool {
        self.slots.get(&id).is_some_and(|slot| slot.used_until > self.now)
    }

    /// If it is awake without a request: the milliseconds since its last cause to be awake.
    pub(crate) fn idle_ms(&self, id: G::Id) -> Option<u64> {
        let slot = self.slots.get(&id)?;
        (slot.resting_since.is_none() && slot.used_until <= self.now)
            .then(|| self.now.since(slot.stirred_at))
    }

    /// Stops a replica's clock. It still writes and applies.
    pub fn rest(&mut self, id: G::Id) {
        let slot = self.slots.get_mut(&id).expect("the replica runs");
        self.resting_count += usize::from(slot.resting_since.is_none());
        slot.resting_since.get_or_insert(self.now);
        if let Some(due) = slot.timer.take() {
            self.timers.remove(&(due, id));
        }
    }

    /// Prepares a replica for an input that needs its timers.
    pub fn wake(&mut self, id: G::Id) -> Option<&mut G> {
        self.wake_for(id, 0)
    }

    /// Further requests will probably follow.
    pub fn wake_for_request(&mut self, id: G::Id) -> Option<&mut G> {
        self.wake_for(id, self.rest_after_ms)
    }

    /// A leader does not rest for this long.
    pub fn wake_for(&mut self, id: G::Id, ms: u64) -> Option<&mut G> {
        self.start_clock(id, ms)?;
        self.touch(id)
    }

    fn start_clock(&mut self, id: G::Id, ms: u64) -> Option<&mut Slot<G>> {
        let slot = self.slots.get_mut(&id)?;
        slot.stirred_at = self.now;
        slot.used_until = slot.used_until.max(self.now.after(ms));
        if let Some(since) = slot.resting_since.take() {
            let rested_ms = self.now.since(since);
            slot.rested_ms += rested_ms;
            let node = slot.group.node();
            if node.applied_index() < node.commit_index() {
                slot.group.event(Event::Rested(rested_ms));
            }
            self.resting_count -= 1;
        }
        Some(slot)
    }

    /// Prepares a replica for an input, without waking it. This batch takes its actions.
    pub fn touch(&mut self, id: G::Id) -> Option<&mut G> {
        let slot = self.slots.get_mut(&id)?;
        if !mem::replace(&mut slot.is_touched, true) {
            self.touched.push_back(id);
        }
        let clock = slot.clock(self.now);
        slot.group.begin(clock, self.is_behind);
        Some(&mut slot.group)
    }

    /// Prepares a replica for a lazy proposal.
    pub fn touch_soon(&mut self, id: G::Id) -> Option<&mut G> {
        self.waiting.insert(id);
        self.waiting_until.get_or_insert(self.now.after(LAZY_MS));
        let Self { now, is_behind, .. } = *self;
        let slot = self.start_clock(id, self.rest_after_ms)?;
        slot.group.begin(slot.clock(now), is_behind);
        Some(&mut slot.group)
    }

    /// Lets the lazy proposals join this batch.
    pub fn touch_waiting(&mut self) {
        self.waiting_until = None;
        for id in mem::take(&mut self.waiting) {
            self.touch(id);
        }
    }

    /// Passes an event to a replica, without waking it.
    pub fn event(&mut self, id: G::Id, event: Event) {
        if let Some(group) = self.touch(id) {
            group.event(event);
        }
    }

    /// Wakes the replicas whose turn has come, and passes a tick to those whose timers are due.
    pub fn run_timers(&mut self) {
        while let Some(id) = self.turns.admit_next(self.now) {
            self.wake(id);
        }
        while let Some(&(due, id)) = self.timers.first()
            && due <= self.now
        {
            self.timers.pop_first();
            let timer = self.slots.get_mut(&id).expect("a timer has a replica").timer.take();
            assert_eq!(timer, Some(due), "group {id} has a second timer");
            self.event(id, Event::Tick);
        }
        if self.waiting_until.is_some_and(|until| until <= self.now) {
            self.touch_waiting();
        }
    }

    /// The next replica that this batch must step.
    pub fn next_touched(&mut self) -> Option<&mut G> {
        let slot = self.slots.get_mut(&self.touched.pop_front()?)?;
        debug_assert!(slot.is_touched, "a replica is listed twice");
        slot.is_touched = false;
        Some(&mut slot.group)
    }

    /// Call it after the replica's actions were taken.
    pub fn set_timer(&mut self, id: G::Id) {
        let slot = self.slots.get_mut(&id).expect("the replica runs");
        let due = slot.group.next_deadline().filter(|_| slot.resting_since.is_none());
        // Raft's deadline is on the replica's clock, which is behind by all its rests.
        let Some(due) = due.map(|due| due.after(slot.rested_ms)) else { return };
        let mut due = due.max(self.now.after(1));
        if self.now.after(G::EXACT_TIMER_MS) < due {
            due = Millis(due.0.next_multiple_of(TIMER_STEP_MS));
        }
        // An early timer stays. It costs one needless step, and moving it would cost time for each input.
        if slot.timer.is_none_or(|timer| due < timer) {
            if let Some(later) = slot.timer.replace(due) {
                self.timers.remove(&(later, id));
            }
            self.timers.insert((due, id));
        }
    }

    /// Visits every replica.
    pub fn check_invariants(&self) {
        let mut timers = 0;
        let mut touched = 0;
        for (&id, slot) in &self.slots {
            touched += usize::from(slot.is_touched);
            if let Some(due) = slot.timer {
                assert!(slot.resting_since.is_none(), "group {id} rests with a timer");
                assert!(self.timers.contains(&(due, id)), "the timer of group {id} is lost");
                timers += 1;
            }
        }
        assert_eq!(self.timers.len(), timers, "a timer has no replica");
        assert_eq!(self.touched.len(), touched, "the list of touched replicas is wrong");
        assert_eq!(self.resting().count(), self.resting_count, "resting replicas are miscounted");
    }

    /// When the next batch must begin, even without an input.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.timers.first().map(|&(due, _)| due).into_iter().chain(self.waiting_until).min()
    }
}
