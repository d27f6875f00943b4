//! The thread that writes the log of all hosted replicas. Everything that waits becomes one append.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use quorate_net::mark::OwnMark;
use quorate_raft::{Entry, GroupId, LogIndex, NodeId, WriteId};
use quorate_raft_groups::Pin;
use quorate_wal::WalError;
use quorate_wal::shared::{GroupLog, GroupWrite, SharedReader, SharedWal};
use tokio::sync::oneshot;

use super::Common;
use super::core::{Core, Input};
use crate::config::HostedMachine;
use crate::error::StopReason;
use crate::log::{LogError, LogReader};
use crate::log_threads::after_preparing;
use crate::mailbox::{Mailbox, Taken};
use crate::stepper::Stepper;

pub(super) enum LogJob {
    Write(GroupWrite),
    /// Returns the log of a replica that does not run.
    Describe {
        id: GroupId,
        write: Option<GroupWrite>,
        respond: oneshot::Sender<Option<GroupLog>>,
    },
    /// Finds the entries in the oldest segment.
    FindPins,
    /// Frees this segment, if it is still the oldest.
    Free(u32),
}

/// The results of a batch of jobs. All its writes are durable.
#[derive(Default)]
pub(super) struct Logged {
    pub(super) persisted: Vec<(NodeId, WriteId)>,
    pub(super) entry_bytes: usize,
    /// The oldest segment, and what it has.
    pub(super) pins: Option<(u32, Vec<Pin<NodeId>>)>,
    pub(super) has_freed: bool,
}

/// The part of the log that belongs to one replica. The log names it by the replica's ID, so that a later
/// replica of the same group cannot inherit it.
#[derive(Clone)]
pub(crate) struct ReplicaLog {
    pub(crate) id: GroupId,
    pub(crate) reader: SharedReader,
    pub(super) jobs: Arc<Mailbox<LogJob>>,
}

impl ReplicaLog {
    /// The replica owes nothing any more.
    pub(crate) fn settle(&self) {
        self.jobs.push(LogJob::Write(GroupWrite::Settle { group: self.id }));
    }
}

impl LogReader for ReplicaLog {
    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        Ok(self.reader.read_intact(self.id, from, to, bytes_max)?)
    }
}

pub(super) struct Writer<M: HostedMachine> {
    pub(super) log: SharedWal,
    pub(super) mark: Arc<OwnMark>,
    pub(super) common: Arc<Common<M>>,
    pub(super) stepper: Arc<Stepper<Core<M>>>,
}

impl<M: HostedMachine> Writer<M> {
    pub(super) fn run(mut self) {
        if let Err(error) = self.write_all() {
            self.common.stop(LogError::Wal(error).into());
        }
    }

    fn write_all(&mut self) -> Result<(), WalError> {
        let (mut jobs, mut writes) = (Vec::new(), Vec::new());
        let (mut prepare_at, mut warned, mut last_segment) = (Some(Instant::now()), false, 0);
        loop {
            let taken = self.common.log_jobs.take(&mut jobs, prepare_at);
            if !jobs.is_empty() {
                self.work(&mut jobs, &mut writes)?;
                prepare_at = prepare_at.or_else(|| Some(Instant::now()));
            } else if prepare_at.is_some_and(|at| at <= Instant::now()) {
                prepare_at = after_preparing(self.log.prepare(), &mut warned);
            }
            if taken == Taken::Closed {
                return Ok(());
            }
            let segment = *self.common.log.segments().end();
            if std::mem::replace(&mut last_segment, segment) != segment {
                self.mark.note_new_segment();
            }
        }
    }

    fn work(
        &mut self,
        jobs: &mut Vec<LogJob>,
        writes: &mut Vec<GroupWrite>,
    ) -> Result<(), WalError> {
        let (mut logged, mut described) = (Logged::default(), Vec::new());
        let oldest = *self.common.log.segments().start();
        for job in jobs.drain(..) {
            match job {
                LogJob::Write(write) => {
                    if let GroupWrite::Persist { group, persist } = &write {
                        logged.entry_bytes +=
                            persist.entries.iter().map(Entry::size_bytes).sum::<usize>();
                        logged.persisted.push((NodeId(group.0), persist.write));
                    }
                    writes.push(write);
                }
                LogJob::Describe { id, write, respond } => {
                    writes.extend(write);
                    described.push((id, respond));
                }
                LogJob::FindPins => {
                    let pin = |(GroupId(id), last)| Pin { id: NodeId(id), last };
                    logged.pins = Some((oldest, self.log.pinning().into_iter().map(pin).collect()));
                }
                LogJob::Free(segment) => {
                    self.append(writes)?;
                    if *self.common.log.segments().start() == segment {
                        self.log.free_oldest()?;
                    }
                    logged.has_freed = true;
                }
            }
        }
        self.append(writes)?;
        self.common.log_bytes.store(self.log.bytes(), Ordering::Relaxed);
        if let Some(input) = self.stepper.try_step(Input::Logged(logged)) {
            self.common.inputs.push(input);
        }
        // Last, so that a replica that starts again gets no result of its earlier run.
        for (id, respond) in described {
            let _ = respond.send(self.log.group(id));
        }
        Ok(())
    }

    fn append(&mut self, writes: &mut Vec<GroupWrite>) -> Result<(), WalError> {
        if !writes.is_empty() {
            let began = Instant::now();
            self.log.append(writes)?;
            self.common.news.metrics.log_appends.observe(began.elapsed().as_secs_f64());
            writes.clear();
        }
        Ok(())
    }
}

/// Also after a panic.
impl<M: HostedMachine> Drop for Writer<M> {
    fn drop(&mut self) {
        self.common.stop(StopReason::Panicked { thread: "groups-log" });
        self.common.log_jobs.close();
        self.common.log_jobs.clear();
    }
}
