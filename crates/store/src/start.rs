//! Chooses the state that a start uses. After a crash there may be two: the old state and a
//! received snapshot that was to replace it. The log decides, because a single record of the log is
//! the commit point of an install.
//!
//! A restore can also bring a state that is ahead of its log. Suppose that a backup copies the log at
//! entry 40, and some seconds later the state at entry 90. A state holds only committed entries, so it
//! is as good as a leader's snapshot, and a [mending start](crate::StoredKv::open_mending) uses it.

use std::sync::Arc;

use quorate_disk::OpenOptions;

use crate::directory::{Directory, StateName};
use crate::engine::Engine;
use crate::error::StoreError;
use crate::position::{Identity, Position};
use crate::store::Store;
use crate::stored_kv::Home;

/// The entries that are durable in the log.
pub struct LogExtent<'a> {
    /// The log begins after this entry, the last one of its snapshot; 0 without a snapshot.
    pub first: u64,
    /// The last entry; `first` if the log is empty.
    pub last: u64,
    /// Returns the term of an entry from `first` to `last`, both included.
    pub term_of: &'a dyn Fn(u64) -> Option<u64>,
}

/// The last entry that the log had before damage took its end; zeros if it has lost nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostEnd {
    /// No lost entry had a later term.
    pub term: u64,
    /// No lost entry had a greater index.
    pub index: u64,
}

/// Which states a start accepts.
#[derive(Clone, Copy)]
pub(crate) enum Accept {
    /// Only a state whose last entry is in the log.
    InLog,
    /// Also a state among the entries that the log has lost, and a state that is ahead of the log.
    Mending { lost_through: LostEnd },
}

/// A state that could be used.
struct Candidate {
    name: StateName,
    store: Arc<Store>,
    position: Position,
}

/// Returns the latest acceptable state, or `None` if there is no state and the log has all entries.
pub(crate) fn choose(
    Home { directory, identity, config, .. }: &Home,
    names: &[StateName],
    log: &LogExtent<'_>,
    accept: Accept,
) -> Result<Option<(StateName, Arc<Store>)>, StoreError> {
    if names.is_empty() {
        if log.first == 0 {
            return Ok(None);
        }
        let file = directory.root.clone();
        return Err(StoreError::BehindLog { file, index: 0, first: log.first });
    }
    let (mut candidates, mut damaged) = (Vec::new(), None);
    for name in names {
        match open(directory, *name, *identity, config.cache_bytes) {
            Ok(candidate) => candidates.push(candidate),
            // Matters only if no other state can be used.
            Err(error @ StoreError::Corrupt { .. }) => damaged = Some(error),
            Err(error) => return Err(error),
        }
    }
    candidates.sort_by_key(|candidate| candidate.position.index);
    let is_valid = |Candidate { name, position, .. }: &Candidate| match accept {
        Accept::InLog => log.holds(position),
        // A state that is still at the entry of its name may be an install that a crash interrupted.
        Accept::Mending { lost_through } => {
            log.has_held(position, lost_through) || position.index > name.index.max(log.first)
        }
    };
    if let Some(valid) = candidates.iter().rposition(is_valid) {
        let chosen = candidates.swap_remove(valid);
        return Ok(Some((chosen.name, chosen.store)));
    }
    let nearest = candidates.pop();
    Err(damaged
        .or_else(|| nearest.map(|nearest| log.refuse(&nearest.store)))
        .expect("a state that cannot be used is damaged or does not fit the log"))
}

fn open(
    directory: &Arc<Directory>,
    name: StateName,
    identity: Identity,
    cache_bytes: usize,
) -> Result<Candidate, StoreError> {
    let path = directory.records(name);
    let file = directory.disk.open(&path, OpenOptions::ReadWrite)?;
    // After a failed write of an earlier process, the data may be in the cache alone.
    file.drop_cache()?;
    let store = Store::open(directory, Engine::open(file, &path, cache_bytes)?, identity)?;
    let position = store.position();
    Ok(Candidate { name, store, position })
}

impl LogExtent<'_> {
    fn holds(&self, position: &Position) -> bool {
        let within = self.first <= position.index && position.index <= self.last;
        within && (self.term_of)(position.index) == Some(position.term)
    }

    /// Whether the state's last entry is in the log, or can be among its lost entries.
    pub(crate) fn has_held(&self, position: &Position, lost_through: LostEnd) -> bool {
        let has_lost_index = (self.first + 1..=lost_through.index).contains(&position.index);
        self.holds(position) || (has_lost_index && position.term <= lost_through.term)
    }

    /// The error for a state that does not fit.
    pub(crate) fn refuse(&self, store: &Store) -> StoreError {
        let (file, Position { index, term, .. }) = (store.file().into(), store.position());
        if index < self.first {
            return StoreError::BehindLog { file, index, first: self.first };
        }
        StoreError::BeyondLog { file, index, term, first: self.first, last: self.last }
    }
}

impl std::fmt::Debug for LogExtent<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogExtent")
            .field("first", &self.first)
            .field("last", &self.last)
            .finish_non_exhaustive()
    }
}
