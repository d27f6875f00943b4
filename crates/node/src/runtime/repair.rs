//! Carries out the work of a member's repair (`quorate_replica::repair`). What waits for the disk runs
//! on the repair thread, and what waits for a peer is a task beside the connections.

use std::error::Error;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_raft::repair::Remains;
use quorate_raft::{Entry, EntryId, Load, NodeId, Term};
use quorate_replica::StateMachine;
use quorate_replica::repair::{
    Answer, Mender, Mending, Question, RepairAction, RepairEvent, RepairStatus, Report, Round,
};
use quorate_wal::{Inspection, WalError, WalReader};
use tokio::sync::watch;

use super::handle::{Handle, Shared};
use super::input::{ApplyItem, Input, StagedState};
use super::mailbox::Mailbox;
use super::running::StopReason;
use super::{HostedMachine, LogError, MachineError, copies};
use crate::transport::{CopiesRequest, Transport};

/// How long a read that meets damage waits for a peer's copy. It may be a command's, and then delays
/// all later ones.
const COPY_WAIT_MAX: Duration = Duration::from_secs(3);
/// How often it looks for that copy.
const COPY_POLL: Duration = Duration::from_millis(1);

/// What a member needs to repair itself. Its state is mended if the state machine has a
/// [mender](StateMachine::mender).
#[non_exhaustive]
pub struct Repairs {
    /// The member's log.
    pub log: WalReader,
    /// What the log has lost (`quorate_wal::StartedLog::remains`).
    pub remains: Option<Remains>,
    /// Whether a damaged entry is mended. Otherwise it stops the member.
    pub mends_entries: bool,
    /// Tells the operator. It is called on the member's threads, and must not wait.
    pub tell: Box<dyn Fn(RepairNews<'_>) + Send + Sync>,
}

/// What a repair has found or done.
#[derive(Debug)]
#[non_exhaustive]
pub enum RepairNews<'a> {
    /// Log or store are damaged.
    Found(&'a (dyn Error + 'static)),
    /// No member has the entries after `kept` up to `owed`.
    #[expect(missing_docs, reason = "the variant describes its fields")]
    Dropped { kept: EntryId, owed: EntryId, remains: &'a Path },
    /// Progress, or the lack of it.
    Report(&'a Report),
}

impl Repairs {
    /// For an intact log. It mends entries, and reports nothing.
    pub fn new(log: WalReader) -> Self {
        Self { log, remains: None, mends_entries: true, tell: Box::new(|_| {}) }
    }
}

/// The part of a member's shared state that belongs to its repair.
pub(super) struct Repairer<M: StateMachine> {
    pub(super) parts: Repairs,
    pub(super) jobs: Mailbox<RepairJob>,
    /// Taken when the member has stopped, because it keeps the store open.
    pub(super) mender: Mutex<Option<Arc<dyn Mender<M>>>>,
    pub(super) status: watch::Sender<RepairStatus>,
}

/// Work for the repair thread.
pub(super) enum RepairJob {
    MendEntry(Entry),
    KeepRemains { kept: EntryId, owed: EntryId },
    RemoveRemains,
    MendState(Option<Arc<[u8]>>),
}

impl<M: StateMachine> Repairer<M> {
    pub(super) fn new(parts: Repairs, mender: Option<Arc<dyn Mender<M>>>) -> Self {
        let status = watch::Sender::default();
        Self { parts, jobs: Mailbox::new(), mender: Mutex::new(mender), status }
    }
}

impl<M: StateMachine> Shared<M> {
    pub(super) fn mender(&self) -> Option<Arc<dyn Mender<M>>> {
        self.repairer.as_ref()?.mender.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn tell_repair(&self, event: RepairEvent) {
        self.inputs.push(Input::Repair(event));
    }

    /// Leaves an error of the log to the repair, if it is a damaged entry. Returns whether it did.
    pub(super) fn mends_entry(&self, error: &WalError, load: Option<Load>) -> bool {
        let repairer = self.repairer.as_ref().filter(|repairer| repairer.parts.mends_entries);
        let Some((repairer, entry)) = repairer.zip(error.damaged_entry()) else { return false };
        if !repairer.status.borrow().damaged_entries.contains(&entry) {
            (repairer.parts.tell)(RepairNews::Found(error));
        }
        self.tell_repair(RepairEvent::EntryDamaged { entry, load });
        true
    }
}

impl<M: HostedMachine> Shared<M> {
    /// Connects the mender with the repair.
    pub(super) fn watch_mender(self: &Arc<Self>) {
        let Some(mender) = self.mender() else { return };
        let member = Arc::downgrade(self);
        mender.watch(Box::new(move |is_over| {
            let Some(member) = member.upgrade() else { return };
            member.tell_repair(RepairEvent::StateDamaged);
            let deadline = Instant::now() + COPY_WAIT_MAX;
            while !is_over() && Instant::now() < deadline && member.stopped.borrow().is_none() {
                std::thread::sleep(COPY_POLL);
            }
        }));
        if mender.damage().is_some() {
            self.tell_repair(RepairEvent::StateDamaged);
        }
    }

    /// Starts an action. Runs on the consensus thread, and fails if the member must stop.
    pub(super) fn carry_out(
        self: &Arc<Self>,
        transport: &dyn Transport,
        action: RepairAction,
    ) -> Result<(), StopReason> {
        let Some(Repairer { parts, jobs, .. }) = &self.repairer else { return Ok(()) };
        match action {
            RepairAction::Ask { peer, round, question } => {
                self.ask(transport, peer, round, question);
            }
            RepairAction::MendEntry(entry) => jobs.push(RepairJob::MendEntry(entry)),
            RepairAction::Load(load) => self.loads.push(load),
            RepairAction::KeepRemains { kept, owed } => {
                jobs.push(RepairJob::KeepRemains { kept, owed });
            }
            RepairAction::RemoveRemains => jobs.push(RepairJob::RemoveRemains),
            RepairAction::MendState { loan } => jobs.push(RepairJob::MendState(loan)),
            RepairAction::FetchState { peer, at_least } => {
                let asked = transport.ask_state(peer);
                tokio::spawn(copies::fetch_state(Arc::clone(self), peer, asked, at_least));
            }
            RepairAction::Restart(entry) => {
                return Err(LogError::Missing { index: entry.index }.into());
            }
            RepairAction::Report(report) => (parts.tell)(RepairNews::Report(&report)),
            other => unreachable!("this host knows every action of its replica: {other:?}"),
        }
        Ok(())
    }

    fn ask(
        self: &Arc<Self>,
        transport: &dyn Transport,
        peer: NodeId,
        round: Round,
        question: Question,
    ) {
        let ((request, answer), member) = (CopiesRequest::new(question), Arc::clone(self));
        transport.ask_copies(peer, request);
        tokio::spawn(async move {
            let answer = answer.await.unwrap_or(Answer::None);
            member.tell_repair(RepairEvent::Answered { peer, round, answer });
        });
    }
}

impl<M: HostedMachine> Handle<M> {
    /// The damage that this member knows of.
    pub fn repair_status(&self) -> RepairStatus {
        let repairer = self.latest().repairer.as_ref();
        repairer.map(|repairer| repairer.status.borrow().clone()).unwrap_or_default()
    }

    /// Repairs what an inspection of the log has found.
    pub fn repair_log(&self, found: &Inspection) {
        let member = self.latest();
        for &entry in &found.damaged {
            member.tell_repair(RepairEvent::EntryDamaged { entry, load: None });
        }
        if let Some(through) = found.unusable_through {
            member.tell_repair(RepairEvent::EntriesUnusable { through });
        }
    }
}

/// The repair thread.
pub(super) fn run<M: HostedMachine>(shared: &Shared<M>) -> Result<(), StopReason> {
    let Some(Repairer { parts, jobs, .. }) = &shared.repairer else { return Ok(()) };
    let mut is_damage_told = false;
    jobs.handle_all(|job| {
        match job {
            RepairJob::MendEntry(entry) => shared.tell_repair(match parts.log.mend(&entry) {
                Ok(true) => RepairEvent::EntryMended(entry.id),
                Ok(false) => RepairEvent::EntriesUnusable { through: entry.id.index },
                // The state of the segment is unknown.
                Err(error) => return Err(LogError::Wal(error).into()),
            }),
            RepairJob::KeepRemains { kept, owed } => {
                let remains = &parts.log.keep_remains(owed).map_err(LogError::Wal)?;
                (parts.tell)(RepairNews::Dropped { kept, owed, remains });
            }
            RepairJob::RemoveRemains => parts.log.remove_remains().map_err(LogError::Wal)?,
            RepairJob::MendState(loan) => {
                let Some(mender) = shared.mender() else { return Ok(()) };
                if let Some(damage) = mender.damage().filter(|_| !is_damage_told) {
                    (parts.tell)(RepairNews::Found(&damage));
                }
                let mending = mend_state(shared, &*mender, loan.as_deref())?;
                is_damage_told = mending != Mending::Done;
                shared.tell_repair(RepairEvent::StateWorked(mending));
            }
        }
        Ok(())
    })
}

fn mend_state<M: HostedMachine>(
    shared: &Shared<M>,
    mender: &dyn Mender<M>,
    loan: Option<&[u8]>,
) -> Result<Mending, StopReason> {
    let mending = mender.work(loan).unwrap_or_else(|error| {
        let error: MachineError = error.into();
        tracing::error!(%error, "cannot rebuild the store; it needs room for a second copy");
        Mending::Failed
    });
    // A delayed flush or a compaction may be able to continue.
    shared.applies.push(ApplyItem::Serve(Vec::new()));
    if let Some((meta, state)) = mender.take_state().map_err(StopReason::machine)? {
        shared.inputs.push(Input::Adopt { term: Term(0), meta, staged: StagedState::new(state) });
    }
    Ok(mending)
}
