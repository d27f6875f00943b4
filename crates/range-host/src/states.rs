//! The applied state of all replicas, for readers on any thread.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};

use quorate_engine::{Reader, View, Writer};
use quorate_raft::EntryId;
use quorate_range_mvcc::RangeState;
use quorate_range_placement::{Descriptor, RangeId};

use crate::record::Record;

/// A replica at one moment of the apply order.
#[derive(Clone, Debug)]
pub struct Applied {
    /// Its range.
    pub descriptor: Arc<Descriptor>,
    /// Its size and horizons.
    pub state: RangeState,
    /// The last entry that it has applied.
    pub last: EntryId,
}

/// Gives readers the rows of a replica together with its descriptor. A replica is missing here
/// while a snapshot replaces it.
#[derive(Clone)]
pub struct States {
    reader: Reader,
    /// The engine publishes only under this lock, so its views match the entries.
    replicas: Arc<RwLock<BTreeMap<RangeId, Applied>>>,
}

impl States {
    pub(crate) fn new(reader: Reader) -> Self {
        Self { reader, replicas: Arc::default() }
    }

    /// A replica and the engine's rows, at the same moment.
    pub fn view(&self, range: RangeId) -> Option<(Applied, View)> {
        let replicas = self.replicas.read().expect("no holder panics");
        Some((replicas.get(&range)?.clone(), self.reader.view()))
    }

    /// All replicas at one moment, ordered by ID.
    pub fn all(&self) -> Vec<Applied> {
        self.replicas.read().expect("no holder panics").values().cloned().collect()
    }

    /// The size of the engine's files.
    pub fn disk_bytes(&self) -> u64 {
        self.reader.disk_bytes()
    }

    /// Shows readers all writes so far, and the records that those have changed.
    pub(crate) fn publish<'a>(
        &self,
        writer: &mut Writer,
        changed: impl Iterator<Item = &'a Record>,
    ) {
        let mut replicas = self.replicas.write().expect("no holder panics");
        writer.publish();
        for record in changed {
            if record.replacing.is_some() {
                replicas.remove(&record.id());
                continue;
            }
            let (descriptor, state) = (Arc::clone(&record.descriptor), record.state.clone());
            replicas.insert(record.id(), Applied { descriptor, state, last: record.applied.last });
        }
    }
}
