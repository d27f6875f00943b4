//! Finds the replicas that have something to do, so that a batch costs nothing for the others.
//!
//! An input *touches* its replica, which puts it on the list that the batch steps. The earliest timer of
//! each replica is in one ordered set. A [resting](super::rest) replica has no timer, and its clock stands
//! still. For example, if it rests from second 10 to second 70, Raft sees second 10 again when it wakes. So
//! no timeout has expired meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use quorate_raft::Millis;
use quorate_range_placement::RangeId;
use quorate_replica::Event;

use super::group::Group;

/// Timers run at multiples of these milliseconds, so that the heartbeats of many ranges share a
/// frame.
const TIMER_STEP_MS: u64 = 10;
/// Milliseconds that a lazy proposal waits for another write.
const LAZY_MS: u64 = 10;

struct Slot {
    group: Group,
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

impl Slot {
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
pub(super) struct Groups {
    /// The time of this batch.
    pub(super) now: Millis,
    /// Whether this batch refuses new entries.
    pub(super) is_behind: bool,
    pub(super) resting_count: usize,
    rest_after_ms: u64,
    slots: BTreeMap<RangeId, Box<Slot>>,
    /// Replicas that had an input, and whose actions were not taken yet.
    touched: VecDeque<RangeId>,
    /// Replicas with lazy proposals, and when the first is due.
    waiting: BTreeSet<RangeId>,
    waiting_until: Option<Millis>,
    timers: BTreeSet<(Millis, RangeId)>,
}

impl Groups {
    pub(super) fn new(now: Millis, rest_after_ms: u64) -> Self {
        Self {
            now,
            is_behind: false,
            resting_count: 0,
            rest_after_ms,
            slots: BTreeMap::new(),
            touched: VecDeque::new(),
            waiting: BTreeSet::new(),
            waiting_until: None,
            timers: BTreeSet::new(),
        }
    }

    pub(super) fn insert(&mut self, group: Group) -> &mut Group {
        let range = group.descriptor.id;
        let slot = Slot {
            group,
            is_touched: false,
            timer: None,
            resting_since: None,
            rested_ms: 0,
            used_until: self.now,
            stirred_at: self.now,
        };
        let earlier = self.slots.insert(range, Box::new(slot));
        assert!(earlier.is_none(), "a node has one replica of range {range}");
        self.wake(range).expect("just inserted")
    }

    pub(super) fn remove(&mut self, range: RangeId) -> Option<Group> {
        let slot = self.slots.remove(&range)?;
        self.resting_count -= usize::from(slot.resting_since.is_some());
        self.touched.retain(|touched| *touched != range);
        if let Some(due) = slot.timer {
            self.timers.remove(&(due, range));
        }
        Some(slot.group)
    }

    pub(super) fn get(&self, range: RangeId) -> Option<&Group> {
        self.slots.get(&range).map(|slot| &slot.group)
    }

    /// For a change that causes no action.
    pub(super) fn running(&mut self, range: RangeId) -> &mut Group {
        &mut self.slots.get_mut(&range).expect("the replica runs").group
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Group> {
        self.slots.values().map(|slot| &slot.group)
    }

    pub(super) fn ids(&self) -> Vec<RangeId> {
        self.slots.keys().copied().collect()
    }

    /// The resting replicas, each with the start of its rest.
    pub(super) fn resting(&self) -> impl Iterator<Item = (&Group, Millis)> {
        self.slots.values().filter_map(|slot| Some((&slot.group, slot.resting_since?)))
    }

    pub(super) fn is_resting(&self, range: RangeId) -> bool {
        self.slots.get(&range).is_some_and(|slot| slot.resting_since.is_some())
    }

    /// If it is awake without a request: the milliseconds since its last cause to be awake.
    pub(super) fn idle_ms(&self, range: RangeId) -> Option<u64> {
        let slot = self.slots.get(&range)?;
        (slot.resting_since.is_none() && slot.used_until <= self.now)
            .then(|| self.now.since(slot.stirred_at))
    }

    /// Stops a replica's clock. It still writes and applies.
    pub(super) fn rest(&mut self, range: RangeId) {
        let slot = self.slots.get_mut(&range).expect("the replica runs");
        self.resting_count += usize::from(slot.resting_since.is_none());
        slot.resting_since.get_or_insert(self.now);
        if let Some(due) = slot.timer.take() {
            self.timers.remove(&(due, range));
        }
    }

    /// Prepares a replica for an input that needs its timers.
    pub(super) fn wake(&mut self, range: RangeId) -> Option<&mut Group> {
        self.wake_for(range, 0)
    }

    /// Further requests will probably follow.
    pub(super) fn wake_for_request(&mut self, range: RangeId) -> Option<&mut Group> {
        self.wake_for(range, self.rest_after_ms)
    }

    pub(super) fn wake_for(&mut self, range: RangeId, ms: u64) -> Option<&mut Group> {
        self.start_clock(range, ms)?;
        self.touch(range)
    }

    fn start_clock(&mut self, range: RangeId, ms: u64) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(&range)?;
        slot.stirred_at = self.now;
        slot.used_until = slot.used_until.max(self.now.after(ms));
        if let Some(since) = slot.resting_since.take() {
            let rested_ms = self.now.since(since);
            slot.rested_ms += rested_ms;
            let node = slot.group.node();
            if node.applied_index() < node.commit_index() {
                slot.group.raft.event(Event::Rested(rested_ms));
            }
            self.resting_count -= 1;
        }
        Some(slot)
    }

    /// Prepares a replica for an input, without waking it. This batch takes its actions.
    pub(super) fn touch(&mut self, range: RangeId) -> Option<&mut Group> {
        let slot = self.slots.get_mut(&range)?;
        if !mem::replace(&mut slot.is_touched, true) {
            self.touched.push_back(range);
        }
        // Work that drains the backlog needs timestamps, and the system range writes little.
        let clock = slot.clock(self.now);
        slot.group.raft.begin(clock, self.is_behind && range != RangeId::SYSTEM);
        Some(&mut slot.group)
    }

    /// Prepares a replica for a lazy proposal.
    pub(super) fn touch_soon(&mut self, range: RangeId) -> Option<&mut Group> {
        self.waiting.insert(range);
        self.waiting_until.get_or_insert(self.now.after(LAZY_MS));
        let Self { now, is_behind, .. } = *self;
        let slot = self.start_clock(range, self.rest_after_ms)?;
        slot.group.raft.begin(slot.clock(now), is_behind);
        Some(&mut slot.group)
    }

    /// Lets the lazy proposals join this batch.
    pub(super) fn touch_waiting(&mut self) {
        self.waiting_until = None;
        for range in mem::take(&mut self.waiting) {
            self.touch(range);
        }
    }

    pub(super) fn event(&mut self, range: RangeId, event: Event) {
        if let Some(group) = self.touch(range) {
            group.raft.event(event);
        }
    }

    pub(super) fn run_timers(&mut self) {
        while let Some(&(due, range)) = self.timers.first()
            && due <= self.now
        {
            self.timers.pop_first();
            let timer = self.slots.get_mut(&range).expect("a timer has a replica").timer.take();
            assert_eq!(timer, Some(due), "range {range} has a second timer");
            self.event(range, Event::Tick);
        }
        if self.waiting_until.is_some_and(|until| until <= self.now) {
            self.touch_waiting();
        }
    }

    pub(super) fn next_touched(&mut self) -> Option<&mut Group> {
        let slot = self.slots.get_mut(&self.touched.pop_front()?)?;
        debug_assert!(slot.is_touched, "a replica is listed twice");
        slot.is_touched = false;
        Some(&mut slot.group)
    }

    /// Call it after the replica's actions were taken.
    pub(super) fn set_timer(&mut self, range: RangeId) {
        let slot = self.slots.get_mut(&range).expect("the replica runs");
        let due = slot.group.raft.next_deadline().filter(|_| slot.resting_since.is_none());
        // Raft's deadline is on the replica's clock, which is behind by all its rests.
        let Some(due) = due.map(|due| due.after(slot.rested_ms)) else { return };
        let due = Millis(due.max(self.now.after(1)).0.next_multiple_of(TIMER_STEP_MS));
        // An early timer stays. It costs one needless step, and moving it would cost time for each input.
        if slot.timer.is_none_or(|timer| due < timer) {
            if let Some(later) = slot.timer.replace(due) {
                self.timers.remove(&(later, range));
            }
            self.timers.insert((due, range));
        }
    }

    /// Visits every replica.
    pub(super) fn check_invariants(&self) {
        let mut timers = 0;
        let mut touched = 0;
        for (&range, slot) in &self.slots {
            touched += usize::from(slot.is_touched);
            if let Some(due) = slot.timer {
                assert!(slot.resting_since.is_none(), "range {range} rests with a timer");
                assert!(self.timers.contains(&(due, range)), "the timer of range {range} is lost");
                timers += 1;
            }
        }
        assert_eq!(self.timers.len(), timers, "a timer has no replica");
        assert_eq!(self.touched.len(), touched, "the list of touched replicas is wrong");
        assert_eq!(self.resting().count(), self.resting_count, "resting replicas are miscounted");
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.timers.first().map(|&(due, _)| due).into_iter().chain(self.waiting_until).min()
    }
}
