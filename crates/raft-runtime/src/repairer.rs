//! What a member keeps for its repair.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use quorate_net::mark::OwnMark;
use quorate_raft::repair::Remains;
use quorate_raft::{Entry, EntryId, LogIndex, NodeId};
use quorate_replica::StateMachine;
use quorate_replica::repair::{Mender, RepairStatus};
use quorate_wal::{WalError, WalReader};
use tokio::sync::watch;

use super::hosted::ReplicaLog;
use super::mailbox::Mailbox;
use super::upkeep::Reporter;

/// What a member needs to repair itself. Its state is mended if the state machine has a
/// [mender](StateMachine::mender).
pub struct Repairs {
    /// The member's log.
    pub(crate) log: LogFiles,
    /// What the log has lost (`quorate_wal::StartedLog::remains`).
    pub(crate) remains: Option<Remains>,
    /// Tells whether the directory may be a copy.
    pub(crate) mark: Option<Arc<OwnMark>>,
    /// Whether a damaged entry is mended. Otherwise it stops the member.
    pub(crate) mends_entries: bool,
    pub(crate) reporter: Reporter,
}

/// A log, as its repair uses it. The methods are those of [`WalReader`].
pub(crate) enum LogFiles {
    Own(WalReader),
    Hosted(ReplicaLog),
}

impl LogFiles {
    pub(super) fn own(&self) -> Option<&WalReader> {
        if let Self::Own(log) = self { Some(log) } else { None }
    }

    pub(super) fn read_intact(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        match self {
            Self::Own(log) => log.read_intact(from, to, bytes_max),
            Self::Hosted(log) => log.reader.read_intact(log.id, from, to, bytes_max),
        }
    }

    pub(super) fn mend(&self, entry: &Entry) -> Result<bool, WalError> {
        match self {
            Self::Own(log) => log.mend(entry),
            Self::Hosted(log) => log.reader.mend(log.id, entry),
        }
    }

    pub(super) fn keep_remains(&self, last: EntryId) -> Result<PathBuf, WalError> {
        match self {
            Self::Own(log) => log.keep_remains(last),
            Self::Hosted(log) => log.reader.keep_remains(log.id, last),
        }
    }

    pub(super) fn remove_remains(&self) -> Result<(), WalError> {
        match self {
            Self::Own(log) => return log.remove_remains(),
            Self::Hosted(log) => log.settle(),
        }
        Ok(())
    }
}

/// The part of a member's shared state that belongs to its repair.
pub(super) struct Repairer<M: StateMachine> {
    pub(super) parts: Repairs,
    pub(super) jobs: Mailbox<RepairJob>,
    /// Taken when the member has stopped, because it keeps the store open.
    pub(super) mender: Mutex<Option<Arc<dyn Mender<M>>>>,
    pub(super) status: watch::Sender<RepairStatus>,
    /// See `Handle::note_running_peers`.
    pub(super) running_peers: watch::Sender<BTreeSet<NodeId>>,
}

pub(super) enum RepairJob {
    MendEntry(Entry),
    KeepRemains { kept: EntryId, owed: EntryId },
    RemoveRemains,
    MendState(Option<Arc<[u8]>>),
}

impl<M: StateMachine> Repairer<M> {
    pub(super) fn new(parts: Repairs, mender: Option<Arc<dyn Mender<M>>>) -> Self {
        let (status, running_peers) = Default::default();
        Self { parts, jobs: Mailbox::new(), mender: Mutex::new(mender), status, running_peers }
    }

    /// The status for an operator, who need not start an unheard peer that runs.
    pub(super) fn shown_status(&self) -> RepairStatus {
        let mut status = self.status.borrow().clone();
        let absent = &status.unheard - &*self.running_peers.borrow();
        if !absent.is_empty() {
            status.unheard = absent;
        }
        status
    }
}
