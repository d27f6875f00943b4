//! What a member keeps for its repair.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_raft::{EntryId, LogIndex, NodeId, SnapshotMeta, Term};
use quorate_replica::repair::{Mender, RepairAction};
use quorate_replica::{SnapshotSink, StateMachine};

use crate::member::StagedOf;
use crate::workload::{MachineError, Workload};

/// The work of a repair in one life of a member.
pub(crate) struct Repairing<W: Workload> {
    pub(crate) mender: Option<Arc<dyn Mender<W::Machine>>>,
    /// Set by whatever finds damage in the state.
    pub(super) alarm: Arc<AtomicBool>,
    /// Actions on the log, which keep their order.
    pub(super) log_actions: VecDeque<RepairAction>,
    /// The call of the mender that is under way.
    pub(super) call: Option<MenderCall>,
    pub(super) calls: CallsInSecond,
    pub(crate) fetching: Option<Fetching<W>>,
    /// The states that it has offered to the host, and not installed. Two may end at the same entry.
    pub(crate) adopted: Vec<EntryId>,
    /// What the member owed at its start, unless that was forgiven.
    pub(super) owed: Option<EntryId>,
}

pub(super) struct MenderCall {
    pub(super) loan: Option<Arc<[u8]>>,
}

impl<W: Workload> Repairing<W> {
    pub(crate) fn new(machine: &W::Machine, owed: Option<EntryId>) -> Self {
        let (mender, alarm) = (machine.mender(), Arc::new(AtomicBool::new(false)));
        if let Some(mender) = &mender {
            let alarm = Arc::clone(&alarm);
            // There is only one thread, so a read cannot wait for its copy.
            mender.watch(Box::new(move |_| alarm.store(true, Ordering::Relaxed)));
        }
        Self {
            mender,
            alarm,
            log_actions: VecDeque::new(),
            call: None,
            calls: CallsInSecond::default(),
            fetching: None,
            adopted: Vec::new(),
            owed,
        }
    }

    /// Whether the state machine is an empty stand-in.
    pub(crate) fn lacks_state(&self) -> bool {
        self.mender.as_ref().is_some_and(|mender| mender.lacks_state())
    }
}

/// How often a mender was called in the latest simulated second.
#[derive(Default)]
pub(super) struct CallsInSecond {
    pub(super) second: u64,
    pub(super) count: u32,
}

/// A state that a member fetches.
pub(crate) struct Fetching<W: Workload> {
    pub(super) peer: NodeId,
    pub(super) at_least: LogIndex,
    /// `None` until the peer has fixed its state.
    pub(super) arriving: Option<Arriving<W>>,
}

pub(super) struct Arriving<W: Workload> {
    /// The peer's term, once its state was fixed.
    pub(super) term: Term,
    pub(super) meta: SnapshotMeta,
    /// With their numbers.
    pub(super) chunks: VecDeque<(u64, Vec<u8>)>,
    pub(super) step_chunks: usize,
    pub(super) sink: Option<Box<dyn SnapshotSink<W::Machine>>>,
    pub(super) staged: Option<StagedOf<W>>,
}

impl<W: Workload> Arriving<W> {
    /// Writes the next chunks, or stages the state after the last one.
    pub(super) fn write(&mut self) -> Result<(), MachineError<W>> {
        if let Some(sink) = self.sink.take_if(|_| self.chunks.is_empty()) {
            self.staged = Some(sink.finish()?);
        } else if let Some(sink) = &mut self.sink {
            let mut chunks = self.chunks.drain(..self.step_chunks.min(self.chunks.len()));
            chunks.try_for_each(|(number, bytes)| sink.write(number, &bytes))?;
        }
        Ok(())
    }
}

impl<W: Workload> Fetching<W> {
    /// Whether it uses the file for incoming states.
    pub(crate) fn is_writing(&self) -> bool {
        self.arriving.is_some()
    }

    /// Does the step that a crash is about to interrupt.
    pub(super) fn write_interrupted(&mut self) {
        self.arriving.iter_mut().for_each(|arriving| drop(arriving.write()));
    }
}
