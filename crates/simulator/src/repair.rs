//! Repairs a damaged disk from the state of a peer, as the server does before a start. The member
//! keeps its vote, so the checkers forget none of its promises. The repair is one step, without a
//! crash inside.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_raft::{HardState, LogIndex, Persist, Recovered, SnapshotMeta, Term, WriteId};
use quorate_replica::StateMachine;
use quorate_wal::{Promises, WalError};

use crate::counters::Counter;
use crate::member::LogWork;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::storage::{LOG_DIRECTORY, broken};
use crate::violation::Violation;
use crate::workload::Workload;

/// A whole snapshot.
#[derive(PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) meta: SnapshotMeta,
    pub(crate) chunks: Vec<Vec<u8>>,
}

/// The durable state of a running member, and its term.
pub(crate) struct Offer {
    pub(crate) state: State,
    pub(crate) term: Term,
}

impl<W: Workload> Simulation<W> {
    pub(crate) fn offer_of(&self, peer: Place) -> Option<Offer> {
        let life = self.members[peer].life.as_ref()?;
        let state = state_of(life.machine.machine()).ok()??;
        Some(Offer { state, term: life.replica().status().role.term })
    }

    /// The disk after the repair; `None` if the offer is too old, or if the promises are unknown,
    /// which the server treats as a lost disk.
    pub(crate) fn repaired(
        &mut self,
        place: Place,
        damaged: &MemoryDisk,
        Offer { state, term }: &Offer,
    ) -> Result<Option<MemoryDisk>, Violation> {
        let log = Path::new(LOG_DIRECTORY);
        let promises = match Promises::read(damaged, log) {
            Ok(promises) if promises.are_kept_by(state.meta.last) => promises,
            Ok(_) | Err(WalError::EndUnknown { .. }) => return Ok(None),
            Err(error) => return Err(broken(place, "read its promises", &error)),
        };
        let (id, last) = (self.id_of(place), state.meta.last);
        self.note(format_args!("{id} repairs its disk with the state of {last}"));
        self.counters.count(Counter::DisksRepaired);
        let disk = MemoryDisk::new(self.fault_rng.number());
        let machine = self.open_machine(place, &disk, &Recovered::default())?.machine;
        copy(state, machine).map_err(|error| broken(place, "copy a state", &error))?;
        promises
            .create_log(Arc::new(disk.clone()), log, (&state.meta, *term), self.options.wal)
            .map_err(|error| broken(place, "replace its log", &error))?;
        disk.crash();
        Ok(Some(disk))
    }

    /// The next start must find what a snapshot from a leader of the offer's term would have left.
    pub(crate) fn continue_repaired(&mut self, place: Place, disk: MemoryDisk, offer: Offer) {
        self.members[place].disk = disk;
        let is_later = offer.term > self.checkers.recovery.images[place].hard_state.term;
        let hard_state = is_later.then_some(HardState { term: offer.term, vote: None });
        let snapshot = Some(offer.state.meta);
        let write = Persist { write: WriteId(0), hard_state, snapshot, entries: Vec::new() };
        self.checkers.durable(place, &[LogWork::Write(write, LogIndex(0))]);
    }
}

/// `None` if the state machine has no snapshots.
pub(crate) fn state_of<M: StateMachine>(machine: &M) -> Result<Option<State>, M::Error> {
    let Some(source) = machine.snapshot_source() else { return Ok(None) };
    let mut reader = source.open()?;
    let chunks =
        (0..).map_while(|number| reader.chunk(number).transpose()).collect::<Result<_, _>>()?;
    Ok(Some(State { meta: reader.meta().clone(), chunks }))
}

fn copy<M: StateMachine>(state: &State, mut machine: M) -> Result<(), M::Error> {
    let source = machine.snapshot_source().expect("the peer has the same kind of state machine");
    let mut sink = source.receive(&state.meta)?;
    (0..).zip(&state.chunks).try_for_each(|(number, chunk)| sink.write(number, chunk))?;
    machine.install(sink.finish()?)
}
