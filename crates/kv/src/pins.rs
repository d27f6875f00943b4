//! Pins revisions that are being read, so that compaction does not remove their records. A read can
//! end in many places, so a pin ends when it is dropped.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::revision::Revision;

/// Dropped pins are removed from the list when it has this length, and then each time that it has
/// doubled.
const TIDY_AT_MIN: usize = 64;

/// Prevents compaction from removing records of a revision as long as it lives.
#[derive(Clone, Debug)]
pub(crate) struct Pin {
    _alive: Arc<()>,
}

/// The pins of a store. Readers on several threads add to them.
#[derive(Debug, Default)]
pub(crate) struct Pins(Mutex<List>);

impl Pins {
    pub(crate) fn pin(&self, revision: Revision) -> Pin {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pin(revision)
    }

    /// The oldest pinned revision.
    pub(crate) fn lowest(&mut self) -> Option<Revision> {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner).lowest()
    }
}

/// The pinned revisions, and some whose pins were dropped.
#[derive(Debug, Default)]
struct List {
    pins: BTreeMap<Revision, Weak<()>>,
    tidy_at: usize,
}

impl List {
    fn pin(&mut self, revision: Revision) -> Pin {
        if self.pins.len() >= self.tidy_at.max(TIDY_AT_MIN) {
            self.pins.retain(|_, pin| pin.strong_count() > 0);
            self.tidy_at = self.pins.len() * 2;
        }
        let pin = self.pins.entry(revision).or_default();
        let alive = pin.upgrade().unwrap_or_default();
        *pin = Arc::downgrade(&alive);
        Pin { _alive: alive }
    }

    fn lowest(&mut self) -> Option<Revision> {
        loop {
            let oldest = self.pins.first_entry()?;
            if oldest.get().strong_count() > 0 {
                return Some(*oldest.key());
            }
            oldest.remove();
        }
    }
}
