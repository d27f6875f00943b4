//! Takes over the history of another store, with its revisions, versions and leases.
//!
//! Commands cannot do that: they number the revisions themselves, and the other store may have
//! compacted the changes that led to its records. Such gaps must lie at or before the compact
//! revision, so a copy raises that as it goes.

use std::sync::Arc;

use crate::config::LEASE_TTL_SECONDS_MAX;
use crate::error::KvError;
use crate::kv::Kv;
use crate::response::KvEvent;
use crate::revision::{LeaseId, RecordId, Revision};

/// Later writes must not run out of revisions.
const REVISION_MAX: Revision = Revision(i64::MAX / 2);
/// The duration of a lease that a record names before the lease itself is copied.
const UNKNOWN_TTL_SECONDS: i64 = 60;

/// A piece of another store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Copied {
    /// The next records.
    Records {
        /// Whole revisions, in order.
        events: Vec<KvEvent>,
        /// The revision that they lead to.
        revision: Revision,
        /// Up to this revision, records may be missing.
        compacted: Revision,
    },
    /// Changes of leases.
    Leases {
        /// Leases to add, or whose duration to correct, with their seconds.
        existing: Vec<(LeaseId, i64)>,
        /// Leases to remove. A lease that still has keys stays, because only records delete keys.
        ended: Vec<LeaseId>,
    },
}

impl Kv {
    /// Adds a piece of another store, from the log entry with this index.
    ///
    /// # Errors
    /// `InvalidCopy` if the piece does not continue this store. Nothing has changed then.
    pub fn apply_copy(&mut self, index: u64, copied: Copied) -> Result<(), KvError> {
        match copied {
            Copied::Records { events, revision, compacted } => {
                if !self.is_continued_by(&events, revision, compacted) {
                    return Err(KvError::InvalidCopy);
                }
                let count = events.len();
                self.add_records(index, events);
                self.revision = revision;
                if compacted > self.compact_revision().max(Revision(0)) {
                    self.apply_compaction(compacted).expect("it is between the two revisions");
                }
                self.tidy_after(count);
            }
            Copied::Leases { existing, ended } => {
                let seconds = 1..=LEASE_TTL_SECONDS_MAX;
                if existing.iter().any(|(lease, ttl)| lease.0 == 0 || !seconds.contains(ttl)) {
                    return Err(KvError::InvalidCopy);
                }
                existing.into_iter().for_each(|(lease, ttl)| self.set_lease(index, lease, ttl));
                for lease in ended {
                    if self.lease_keys(lease).next().is_none() {
                        self.end_lease(lease);
                    }
                }
            }
        }
        Ok(())
    }

    fn is_continued_by(&self, events: &[KvEvent], revision: Revision, compacted: Revision) -> bool {
        if !(self.revision..=REVISION_MAX).contains(&revision) || compacted > revision {
            return false;
        }
        let mut last = self.revision;
        for changes in events.chunk_by(|a, b| a.mod_revision() == b.mod_revision()) {
            let main = changes[0].mod_revision();
            let allowed = last.next()..=last.max(compacted).next().min(revision);
            if !allowed.contains(&main) || !changes.iter().all(is_record) {
                return false;
            }
            last = main;
        }
        revision == last.max(compacted)
    }

    fn add_records(&mut self, index: u64, events: Vec<KvEvent>) {
        let mut id = RecordId::default();
        for event in events {
            let main = event.mod_revision();
            id = if id.main == main { id.next() } else { RecordId::first_of(main) };
            let record = match &event {
                KvEvent::Put(record) => Some(Arc::clone(record)),
                KvEvent::Delete { .. } => None,
            };
            let lease = record.as_ref().map_or(LeaseId(0), |record| record.lease);
            if lease != LeaseId(0) && self.lease_ttl_seconds(lease).is_none() {
                self.set_lease(index, lease, UNKNOWN_TTL_SECONDS);
            }
            let mut lease_before = LeaseId(0);
            self.index.add(id, event.key(), usize::MAX, |live| {
                lease_before = live.map_or(LeaseId(0), |live| live.lease);
                record
            });
            self.leases.move_key(event.key(), lease_before, lease);
            self.digest.record(&event);
            self.ring.push(id, event);
        }
    }
}

fn is_record(event: &KvEvent) -> bool {
    let has_valid_numbers = match event {
        KvEvent::Put(record) => {
            (1..=REVISION_MAX.0).contains(&record.version)
                && (Revision(1)..=record.mod_revision).contains(&record.create_revision)
        }
        KvEvent::Delete { .. } => true,
    };
    has_valid_numbers && !event.key().is_empty()
}
