//! Carries out the work of a member's repair (`quorate_replica::repair`). What waits for the disk runs
//! on the repair thread, and what waits for a peer is a task beside the connections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_net::mark::OwnMark;
use quorate_net::transport::{CopiesRequest, Transport};
use quorate_raft::{Entry, LogIndex, NodeId, Term};
use quorate_replica::repair::{
    Answer, Mender, Mending, Question, RepairAction, RepairEvent, RepairStatus, Report, Round,
};
use quorate_wal::Inspection;

use super::config::HostedMachine;
use super::copies;
use super::error::StopReason;
use super::handle::Handle;
use super::input::{ApplyItem, Input, StagedState};
use super::log::LogError;
use super::repairer::{RepairJob, Repairer, Repairs};
use super::shared::Shared;

/// How long a read that meets damage waits for a peer's copy. It may be a command's, and then delays
/// all later ones.
const COPY_WAIT_MAX: Duration = Duration::from_secs(3);
/// How often it looks for that copy.
const COPY_POLL: Duration = Duration::from_millis(1);

impl<M: HostedMachine> Shared<M> {
    pub(super) fn mark(&self) -> Option<&Arc<OwnMark>> {
        self.repairer.as_ref()?.parts.mark.as_ref()
    }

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

    /// Starts an action. Runs within a step of consensus, and fails if the member must stop.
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
                let member = Arc::clone(self);
                tokio::spawn(async move {
                    let ask = || member.transport.get()?.upgrade()?.ask_state(peer);
                    if !copies::fetch_state(&member, peer, ask, at_least).await {
                        member.tell_repair(RepairEvent::FetchFailed);
                    }
                });
            }
            RepairAction::Restart(entry) => {
                return Err(LogError::Missing { index: entry.index }.into());
            }
            RepairAction::Report(report) => {
                if let (Report::Trusted, Some(own)) = (&report, &parts.mark) {
                    own.end_doubt();
                }
                parts.reporter.report(&report);
            }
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
    pub fn mark(&self) -> Option<Arc<OwnMark>> {
        self.shared.mark().cloned()
    }

    /// The damage that this member knows of.
    pub fn repair_status(&self) -> RepairStatus {
        self.shared.repairer.as_ref().map(Repairer::shown_status).unwrap_or_default()
    }

    /// Notes the peers that run at new addresses. A doubtful member calls them only once it has found
    /// all, so until then its messages name only the others.
    pub fn note_running_peers(&self, peers: impl IntoIterator<Item = NodeId>) {
        if let Some(repairer) = &self.shared.repairer {
            repairer.running_peers.send_replace(peers.into_iter().collect());
        }
    }

    /// Repairs what an inspection of the log has found.
    pub fn repair_log(&self, found: &Inspection) {
        let member = &self.shared;
        for &entry in &found.damaged {
            member.tell_repair(RepairEvent::EntryDamaged { entry, load: None });
        }
        if let Some(through) = found.unusable_through {
            member.tell_repair(RepairEvent::EntriesUnusable { through });
        }
    }

    /// As [`LogReader::read`](crate::LogReader::read), on the calling thread. A damaged entry fails the
    /// call, and starts its repair.
    ///
    /// # Errors
    /// As there. A member without [`Repairs`](crate::Repairs) lends no entries.
    pub fn read_log(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let repairer = self.shared.repairer.as_ref().ok_or(LogError::Missing { index: from })?;
        let read = repairer.parts.log.read_intact(from, to, bytes_max);
        Ok(read.inspect_err(|error| _ = self.shared.mends_entry(error, None))?)
    }
}

pub(super) fn run<M: HostedMachine>(shared: &Shared<M>) -> Result<(), StopReason> {
    let Some(Repairer { parts, jobs, .. }) = &shared.repairer else { return Ok(()) };
    jobs.handle_all(worker(shared, parts))
}

pub(super) fn worker<M: HostedMachine>(
    shared: &Shared<M>,
    parts: &Repairs,
) -> impl FnMut(RepairJob) -> Result<(), StopReason> {
    let mut is_damage_told = false;
    move |job| {
        match job {
            RepairJob::MendEntry(entry) => shared.tell_repair(match parts.log.mend(&entry) {
                Ok(true) => RepairEvent::EntryMended(entry.id),
                Ok(false) => RepairEvent::EntriesUnusable { through: entry.id.index },
                // The state of the segment is unknown.
                Err(error) => return Err(LogError::Wal(error).into()),
            }),
            RepairJob::KeepRemains { kept, owed } => {
                let remains = parts.log.keep_remains(owed).map_err(LogError::Wal)?;
                tracing::warn!(
                    after = %kept,
                    through = %owed,
                    remains = %remains.display(),
                    "dropped entries of which no member has an intact copy. No quorum had written them \
                     completely, so they were never acknowledged, unless a disk has lost whole sectors"
                );
            }
            RepairJob::RemoveRemains => parts.log.remove_remains().map_err(LogError::Wal)?,
            RepairJob::MendState(loan) => {
                let Some(mender) = shared.mender() else { return Ok(()) };
                if let Some(damage) = mender.damage().filter(|_| !is_damage_told) {
                    parts.reporter.found(&damage);
                }
                let mending = mend_state(shared, &*mender, loan.as_deref())?;
                is_damage_told = mending != Mending::Done;
                shared.tell_repair(RepairEvent::StateWorked(mending));
            }
        }
        Ok(())
    }
}

fn mend_state<M: HostedMachine>(
    shared: &Shared<M>,
    mender: &dyn Mender<M>,
    loan: Option<&[u8]>,
) -> Result<Mending, StopReason> {
    let mending = mender.work(loan).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot rebuild the store; it needs room for a second copy");
        Mending::Failed
    });
    // A delayed flush or a compaction may be able to continue.
    shared.applies.push(ApplyItem::Serve(Vec::new()));
    if let Some((meta, state)) =
        mender.take_state().map_err(|error| shared.machine_failed(error))?
    {
        shared.inputs.push(Input::Adopt { term: Term(0), meta, staged: StagedState::new(state) });
    }
    Ok(mending)
}
