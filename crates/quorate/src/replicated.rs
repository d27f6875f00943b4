//! A program's state machine as the runtime needs it: with entries in bytes, tickets and snapshots.

use std::sync::Arc;

use quorate_raft::{Configuration, EntryId, LogIndex, NodeId, RequestId, SnapshotMeta, Term};
use quorate_replica::repair::Mender;
use quorate_replica::{
    Background, BoxedJob, Job, SessionCommand, SessionError, SessionId, SessionLimits, Sessions,
    SnapshotSource,
};
use tokio::sync::watch;

use crate::encoding;
use crate::entry::{Command, Entry, Items};
use crate::level::Level;
use crate::machine::StateMachine;
use crate::snapshots::{Header, MachineError, Snapshots, Staged};
use crate::ticket::Ticket;

/// Part of the format: members with other limits would apply other commands.
pub(crate) const SERIES_LIMITS: SessionLimits =
    SessionLimits { sessions_max: 16_384, answers_max: 1, answer_bytes_max: 4096 };
/// About what an entry takes in the log besides its command.
const ENTRY_BYTES: u64 = 64;

/// Everything that is replicated.
pub(crate) struct State<M> {
    pub(crate) machine: M,
    pub(crate) series: Sessions,
    /// The number of commands that `machine` has applied.
    pub(crate) commands: u64,
    pub(crate) level: Level,
}

/// The result of an entry.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Applied<R> {
    Response(R),
    /// The encoded response of an earlier entry with the same ticket.
    Repeated(Arc<[u8]>),
    Refused(SessionError),
    /// A series of tickets has begun at this entry.
    Begun(LogIndex),
    /// The entry has changed nothing. This many commands are applied.
    Unchanged(u64),
    /// The results of a batch, in the order of its commands.
    Batch(Vec<Self>),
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
}

pub(crate) struct Replicated<M> {
    pub(crate) state: State<M>,
    pub(crate) snapshots: Snapshots<M>,
    pub(crate) signals: Signals,
    snapshot_after_bytes: u64,
    /// Bytes of log since the last snapshot began.
    unsaved_bytes: u64,
    /// Whether a snapshot was asked for or is being written.
    is_saving: bool,
    /// Frees the state that a snapshot has replaced, which may take long.
    clean_up: Option<BoxedJob<MachineError>>,
}

impl<M: StateMachine> Replicated<M> {
    pub(crate) fn new(state: State<M>, snapshots: Snapshots<M>, snapshot_after_bytes: u64) -> Self {
        Self {
            signals: Signals { level: watch::Sender::new(state.level), ..Signals::default() },
            state,
            snapshots,
            snapshot_after_bytes,
            unsaved_bytes: 0,
            is_saving: false,
            clean_up: None,
        }
    }
}

impl<M: StateMachine> State<M> {
    pub(crate) fn initial(machine: M) -> Self {
        Self { machine, series: Sessions::new(SERIES_LIMITS), commands: 0, level: Level::FIRST }
    }

    fn apply_command(
        &mut self,
        index: LogIndex,
        Command { ticket, bytes }: Command<'_>,
    ) -> Result<Applied<M::Response>, MachineError> {
        // A member that skipped what it cannot decode would differ from members that decode it.
        let command = encoding::decode(bytes).map_err(MachineError::Command)?;
        if let Some(ticket) = ticket {
            return Ok(self.apply_once(index, ticket, command));
        }
        self.commands += 1;
        Ok(Applied::Response(self.machine.apply(command)))
    }

    fn apply_batch(
        &mut self,
        index: LogIndex,
        mut items: Items<'_>,
        snapshots: &Snapshots<M>,
    ) -> Result<Applied<M::Response>, MachineError> {
        let mut results = Vec::new();
        while let Some(command) = items.take() {
            // Nothing reads or saves the state after this error, so half a batch does no harm.
            if snapshots.is_abandoned() {
                return Err(MachineError::Abandoned);
            }
            let command = command.map_err(|_| MachineError::UnknownEntry)?;
            results.push(self.apply_command(index, command)?);
        }
        Ok(Applied::Batch(results))
    }

    fn begin_series(&mut self, index: LogIndex, first: Option<u64>) -> Applied<M::Response> {
        match self.series.open(index) {
            Ok(opened) => {
                self.series.count_from(opened.session, first.unwrap_or(0));
                Applied::Begun(opened.session.0)
            }
            Err(refused) => Applied::Refused(refused),
        }
    }

    fn apply_once(
        &mut self,
        index: LogIndex,
        ticket: Ticket,
        command: M::Command,
    ) -> Applied<M::Response> {
        let Ticket { series, sequence } = ticket;
        let session = SessionId(LogIndex(series));
        // A stranger's ticket would outdate those of the series' owner.
        if self.level >= Level::BATCHES
            && self.series.answered_below(session).is_some_and(|latest| ticket.is_far_from(latest))
        {
            return Applied::Refused(SessionError::Expired);
        }
        let numbered = SessionCommand { session, sequence, answered_below: sequence };
        let mut fresh = None;
        let Ok(kept) = self.series.apply(index, numbered, || {
            self.commands += 1;
            let response = fresh.insert(self.machine.apply(command));
            // If it cannot be encoded, a repeated call cannot decode it, and reports it as lost.
            Ok::<_, !>(Arc::from(&*encoding::encode(response).unwrap_or_default()))
        });
        match (fresh, kept) {
            (Some(response), _) => Applied::Response(response),
            (None, Ok(kept)) => Applied::Repeated(kept),
            (None, Err(refused)) => Applied::Refused(refused),
        }
    }
}

impl<M: StateMachine> quorate_replica::StateMachine for Replicated<M> {
    type Response = Applied<M::Response>;
    type Error = MachineError;
    type Staged = Staged<M>;

    fn apply(
        &mut self,
        id: EntryId,
        _: RequestId,
        bytes: &[u8],
    ) -> Result<Self::Response, MachineError> {
        self.unsaved_bytes += bytes.len() as u64 + ENTRY_BYTES;
        let state = &mut self.state;
        Ok(match Entry::decode(bytes).ok_or(MachineError::UnknownEntry)? {
            Entry::Command(command) => state.apply_command(id.index, command)?,
            Entry::Batch(items) => state.apply_batch(id.index, items, &self.snapshots)?,
            Entry::BeginSeries { first } => state.begin_series(id.index, first),
            Entry::Level(level) => {
                state.level = state.level.max(level);
                self.signals.level.send_replace(state.level);
                Applied::Unchanged(state.commands)
            }
            Entry::Transfer(to) => {
                self.signals.transfer.send_replace(Some(Transfer { term: id.term, to }));
                Applied::Unchanged(state.commands)
            }
        })
    }

    fn configured(&mut self, configuration: &Configuration) {
        self.signals.configuration.send_replace(configuration.clone());
    }

    fn digest(&self) -> u64 {
        self.state.commands
    }

    fn take_flush(&mut self, at: &SnapshotMeta) -> Option<BoxedJob<MachineError>> {
        (self.unsaved_bytes, self.is_saving) = (0, true);
        let State { machine, series, commands, level } = &self.state;
        let header = Header {
            level: *level,
            cluster: self.snapshots.cluster(),
            meta: at.clone(),
            commands: *commands,
            series: series.rows().collect(),
        };
        let (snapshots, snapshot) = (self.snapshots.clone(), machine.snapshot());
        Some(job(move || snapshots.save(&header, snapshot)))
    }

    fn flushed(&mut self) {
        self.is_saving = false;
    }

    fn background(&mut self) -> Result<Background<MachineError>, MachineError> {
        if let Some(clean_up) = self.clean_up.take() {
            return Ok(Background::Job(clean_up));
        }
        // A snapshot writes the whole state. With this rule, it writes no more than the log did.
        let due_bytes = self.snapshot_after_bytes.max(self.snapshots.latest_bytes());
        if self.is_saving || !(self.snapshots.take_wanted() || self.unsaved_bytes >= due_bytes) {
            return Ok(Background::Idle);
        }
        self.is_saving = true;
        Ok(Background::Flush)
    }

    fn mender(&self) -> Option<Arc<dyn Mender<Self>>> {
        Some(Arc::new(self.snapshots.clone()))
    }

    fn snapshot_source(&self) -> Option<Arc<dyn SnapshotSource<Self>>> {
        Some(Arc::new(self.snapshots.clone()))
    }

    fn install(&mut self, Staged { state, meta, file }: Staged<M>) -> Result<(), MachineError> {
        self.configured(&meta.configuration);
        self.signals.level.send_replace(state.level);
        let old_state = std::mem::replace(&mut self.state, state);
        let old_file = self.snapshots.keep(file, meta);
        (self.unsaved_bytes, self.is_saving) = (0, false);
        self.clean_up = Some(job(move || {
            drop((old_state, old_file));
            Ok(())
        }));
        Ok(())
    }
}

fn job(work: impl FnOnce() -> Result<(), MachineError> + Send + 'static) -> BoxedJob<MachineError> {
    struct Work<F>(F);

    impl<F: FnOnce() -> Result<(), MachineError> + Send> Job for Work<F> {
        type Error = MachineError;

        fn run(self: Box<Self>) -> Result<(), MachineError> {
            self.0()
        }
    }

    Box::new(Work(work))
}
