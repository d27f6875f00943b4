//! A program's state machine as the runtime needs it: with entries in bytes, tickets and snapshots.

use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use quorate_raft::{Configuration, EntryId, LogIndex, NodeId, RequestId, SnapshotMeta, Term};
use quorate_replica::repair::Mender;
use quorate_replica::{Background, BoxedJob, Job, SnapshotSource};
use tokio::sync::watch;

use crate::entry::Entry;
use crate::ledger::{Applied, Ledger, Work};
use crate::level::Level;
use crate::machine::Machine;
use crate::skips::Skips;
use crate::snapshots::{MachineError, Purpose, Snapshots, Staged};

/// About what an entry takes in the log besides its command.
const ENTRY_BYTES: u64 = 64;

/// Everything that is replicated.
pub(crate) struct State<M> {
    pub(crate) machine: M,
    pub(crate) ledger: Ledger,
}

/// A request to the leader of `term`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) term: Term,
    pub(crate) to: NodeId,
}

/// What the applied entries tell the member around the state machine.
#[derive(Clone, Default)]
pub(crate) struct Signals {
    pub(crate) configuration: watch::Sender<Configuration>,
    pub(crate) transfer: watch::Sender<Option<Transfer>>,
    pub(crate) level: watch::Sender<Level>,
    /// It has the commands of an entry before the member reports that entry as applied.
    pub(crate) skips: watch::Sender<Skips>,
    /// The last entry of the durable state.
    pub(crate) saved: watch::Sender<LogIndex>,
}

impl Signals {
    /// Shows a state that has come from the disk.
    fn show(&self, ledger: &Ledger) {
        self.configuration.send_replace(ledger.configuration.clone());
        self.level.send_replace(ledger.level);
        self.skips.send_replace(ledger.skips.clone());
        self.saved.send_replace(ledger.last.index);
    }
}

pub(crate) struct Replicated<M: Machine> {
    pub(crate) state: State<M>,
    pub(crate) snapshots: Snapshots<M>,
    pub(crate) signals: Signals,
    snapshot_after_bytes: u64,
    /// Bytes of log since the last snapshot began.
    unsaved_bytes: u64,
    /// Whether the program has asked for a snapshot.
    is_requested: AtomicBool,
    /// What the next snapshot is for.
    purpose: Purpose,
    saving: Saving,
    /// Frees the state that a snapshot has replaced, which may take long. The mutex makes it `Sync`.
    clean_up: Mutex<Option<BoxedJob<MachineError>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Saving {
    Idle,
    Asked,
    Through(LogIndex),
}

impl<M: Machine> Replicated<M> {
    pub(crate) fn new(state: State<M>, snapshots: Snapshots<M>, snapshot_after_bytes: u64) -> Self {
        let signals = Signals::default();
        signals.show(&state.ledger);
        // A state on disk can be far beyond its last flush, so its first entry makes the next one due.
        let is_ahead = snapshots.kind().is_on_disk() && state.ledger.last.index > LogIndex(0);
        Self {
            signals,
            state,
            snapshots,
            snapshot_after_bytes,
            unsaved_bytes: if is_ahead { snapshot_after_bytes - 1 } else { 0 },
            is_requested: false.into(),
            purpose: Purpose::Restart,
            saving: Saving::Idle,
            clean_up: Mutex::default(),
        }
    }

    /// Returns the entry that [`Signals::saved`] will reach. Call it within a read on the apply thread,
    /// which then looks for background work.
    pub(crate) fn request_snapshot(&self) -> LogIndex {
        let last = self.state.ledger.last.index;
        self.is_requested.fetch_or(*self.signals.saved.borrow() < last, Ordering::Relaxed);
        last
    }
}

impl<M: Machine> quorate_replica::StateMachine for Replicated<M> {
    type Response = Applied<M::Response>;
    type Error = MachineError;
    type Staged = Staged<M>;

    fn apply(
        &mut self,
        id: EntryId,
        _: RequestId,
        bytes: &[u8],
    ) -> Result<Self::Response, MachineError> {
        self.unsaved_bytes = self.unsaved_bytes.saturating_add(bytes.len() as u64 + ENTRY_BYTES);
        let Self { state, snapshots, signals, .. } = self;
        let entry = Entry::decode(bytes).ok_or(MachineError::UnknownEntry)?;
        state.ledger.last = id;
        if let Some(commands) = entry.commands(id) {
            let work = Work { commands, is_abandoned: &|| snapshots.is_abandoned() };
            let applied = snapshots.kind().apply(state, work)?;
            if state.ledger.skips.ends_in(id.index) {
                signals.skips.send_modify(|shown| shown.clone_from(&state.ledger.skips));
            }
            return Ok(applied);
        }
        let ledger = &mut state.ledger;
        match entry {
            Entry::BeginSeries { first } => return Ok(ledger.begin_series(id.index, first)),
            Entry::Level(level) => {
                ledger.level = ledger.level.max(level);
                signals.level.send_replace(ledger.level);
            }
            Entry::Transfer(to) => {
                signals.transfer.send_replace(Some(Transfer { term: id.term, to }));
            }
            Entry::Command(_) | Entry::Batch(_) => unreachable!("these have commands"),
        }
        Ok(Applied::Unchanged(ledger.commands))
    }

    fn configured(&mut self, configuration: &Configuration) {
        self.state.ledger.configure(configuration);
        self.signals.configuration.send_replace(configuration.clone());
    }

    fn digest(&self) -> u64 {
        self.state.ledger.commands
    }

    fn writes_as_it_applies(&self) -> bool {
        self.snapshots.kind().is_on_disk()
    }

    fn take_flush(&mut self, at: &SnapshotMeta) -> Option<BoxedJob<MachineError>> {
        (self.unsaved_bytes, self.saving) = (0, Saving::Through(at.last.index));
        *self.is_requested.get_mut() = false;
        self.state.ledger.last = at.last;
        self.state.ledger.configure(&at.configuration);
        let purpose = mem::replace(&mut self.purpose, Purpose::Restart);
        let saved = self.snapshots.kind().save(&mut self.state, &self.snapshots, purpose);
        Some(saved.unwrap_or_else(|error| job(|| Err(error))))
    }

    fn flushed(&mut self) {
        if let Saving::Through(index) = mem::replace(&mut self.saving, Saving::Idle) {
            self.signals.saved.send_replace(index);
        }
    }

    fn background(&mut self) -> Result<Background<MachineError>, MachineError> {
        let clean_up = self.clean_up.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some(clean_up) = clean_up.take() {
            return Ok(Background::Job(clean_up));
        }
        if self.saving != Saving::Idle {
            return Ok(Background::Idle);
        }
        if self.snapshots.take_wanted() {
            self.purpose = Purpose::Peer;
        }
        // A snapshot writes the whole state. With this rule, it writes no more than the log did. And an
        // export keeps the log that its receivers need next.
        let due_bytes = self.snapshot_after_bytes.max(self.snapshots.latest_bytes());
        let is_due = self.unsaved_bytes >= due_bytes || *self.is_requested.get_mut();
        if !(is_due && !self.snapshots.export_awaits_reader() || self.purpose == Purpose::Peer) {
            return Ok(Background::Idle);
        }
        self.saving = Saving::Asked;
        Ok(Background::Flush)
    }

    fn mender(&self) -> Option<Arc<dyn Mender<Self>>> {
        Some(Arc::new(self.snapshots.clone()))
    }

    fn snapshot_source(&self) -> Option<Arc<dyn SnapshotSource<Self>>> {
        Some(Arc::new(self.snapshots.clone()))
    }

    fn install(&mut self, Staged { open, meta, file }: Staged<M>) -> Result<(), MachineError> {
        // First, because the log refers to it, also if it does not open.
        let old_files = self.snapshots.keep_installed(file, meta);
        let old_state = mem::replace(&mut self.state, open()?);
        self.signals.show(&self.state.ledger);
        (self.unsaved_bytes, self.saving) = (0, Saving::Idle);
        let snapshots = self.snapshots.clone();
        self.clean_up = Mutex::new(Some(job(move || {
            drop((old_state, old_files));
            snapshots.remove_export();
            Ok(())
        })));
        Ok(())
    }
}

pub(crate) fn job(
    work: impl FnOnce() -> Result<(), MachineError> + Send + 'static,
) -> BoxedJob<MachineError> {
    struct Closure<F>(F);

    impl<F: FnOnce() -> Result<(), MachineError> + Send> Job for Closure<F> {
        type Error = MachineError;

        fn run(self: Box<Self>) -> Result<(), MachineError> {
            self.0()
        }
    }

    Box::new(Closure(work))
}
