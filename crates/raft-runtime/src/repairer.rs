//! What a member keeps for its repair, and what it tells its host about it.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::sync::{Arc, Mutex};

use quorate_net::mark::OwnMark;
use quorate_raft::repair::Remains;
use quorate_raft::{Entry, EntryId, NodeId};
use quorate_replica::StateMachine;
use quorate_replica::repair::{Mender, RepairStatus, Report};
use quorate_wal::WalReader;
use tokio::sync::watch;

use super::mailbox::Mailbox;

/// What a member needs to repair itself. Its state is mended if the state machine has a
/// [mender](StateMachine::mender).
pub struct Repairs {
    /// The member's log.
    pub log: WalReader,
    /// What the log has lost (`quorate_wal::StartedLog::remains`).
    pub remains: Option<Remains>,
    /// Tells whether the directory may be a copy.
    pub mark: Option<Arc<OwnMark>>,
    /// Whether a damaged entry is mended. Otherwise it stops the member.
    pub mends_entries: bool,
    /// Tells the operator. It is called on the member's threads, and must not wait.
    pub tell: Box<dyn Fn(RepairNews<'_>) + Send + Sync>,
}

/// What a repair has found or done.
#[derive(Debug)]
pub enum RepairNews<'a> {
    /// Log or store are damaged.
    Found(&'a (dyn Error + 'static)),
    /// No member has the entries after `kept` up to `owed`.
    Dropped { kept: EntryId, owed: EntryId, remains: &'a Path },
    /// The directory may be a copy, and these members have not answered for a while.
    Doubtful { unheard: &'a BTreeSet<NodeId>, directory: &'a Path },
    /// Progress, or the lack of it.
    Report(&'a Report),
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
