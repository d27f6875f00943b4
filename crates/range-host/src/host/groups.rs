//! Finds the replicas that have something to do, so that a batch costs nothing for the others.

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
}

pub(super) struct Groups {
    /// The time of this batch.
    pub(super) now: Millis,
    /// Whether this batch refuses new entries.
    pub(super) is_behind: bool,
    slots: BTreeMap<RangeId, Box<Slot>>,
    /// Replicas that had an input, and whose actions were not taken yet.
    touched: VecDeque<RangeId>,
    /// Replicas with lazy proposals, and when the first is due.
    waiting: BTreeSet<RangeId>,
    waiting_until: Option<Millis>,
    timers: BTreeSet<(Millis, RangeId)>,
}

impl Groups {
    pub(super) fn new(now: Millis) -> Self {
        Self {
            now,
            is_behind: false,
            slots: BTreeMap::new(),
            touched: VecDeque::new(),
            waiting: BTreeSet::new(),
            waiting_until: None,
            timers: BTreeSet::new(),
        }
    }

    pub(super) fn insert(&mut self, group: Group) -> &mut Group {
        let range = group.descriptor.id;
        let earlier =
            self.slots.insert(range, Box::new(Slot { group, is_touched: false, timer: None }));
        assert!(earlier.is_none(), "a node has one replica of range {range}");
        self.touch(range).expect("just inserted")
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

    /// Prepares a replica for an input. This batch takes its actions.
    pub(super) fn touch(&mut self, range: RangeId) -> Option<&mut Group> {
        let slot = self.slots.get_mut(&range)?;
        if !mem::replace(&mut slot.is_touched, true) {
            self.touched.push_back(range);
        }
        let is_behind = self.is_behind || slot.group.applies_too_slowly(self.now);
        // Work that drains the backlog needs timestamps, and the system range writes little.
        slot.group.raft.begin(self.now, is_behind && range != RangeId::SYSTEM);
        Some(&mut slot.group)
    }

    /// Prepares a replica for a lazy proposal.
    pub(super) fn touch_soon(&mut self, range: RangeId) -> Option<&mut Group> {
        let group = &mut self.slots.get_mut(&range)?.group;
        self.waiting.insert(range);
        self.waiting_until.get_or_insert(self.now.after(LAZY_MS));
        group.raft.begin(self.now, self.is_behind);
        Some(group)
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
            self.slots.get_mut(&range).expect("a timer has a replica").timer = None;
            self.event(range, Event::Tick);
        }
        if self.waiting_until.is_some_and(|until| until <= self.now) {
            self.touch_waiting();
        }
    }

    pub(super) fn next_touched(&mut self) -> Option<&mut Group> {
        let slot = self.slots.get_mut(&self.touched.pop_front()?)?;
        slot.is_touched = false;
        Some(&mut slot.group)
    }

    /// Call it after the replica's actions were taken.
    pub(super) fn set_timer(&mut self, range: RangeId) {
        let slot = self.slots.get_mut(&range).expect("the replica runs");
        let Some(due) = slot.group.raft.next_deadline() else { return };
        let due = Millis(due.max(self.now.after(1)).0.next_multiple_of(TIMER_STEP_MS));
        if slot.timer.is_none_or(|timer| due < timer) {
            if let Some(later) = slot.timer.replace(due) {
                self.timers.remove(&(later, range));
            }
            self.timers.insert((due, range));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.timers.first().map(|&(due, _)| due).into_iter().chain(self.waiting_until).min()
    }
}
