//! Damages the log of a member that is down, and repairs it from the state of a peer, as the server
//! does before a start. The member keeps its vote, so the checkers forget none of its promises. The
//! repair is one step, without a crash inside.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_raft::{HardState, LogIndex, Persist, Recovered, WriteId};
use quorate_replica::{SnapshotReader, StateMachine};
use quorate_wal::{Promises, WalError};

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::LogWork;
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::storage::{LOG_DIRECTORY, broken};
use crate::workload::{MachineError, Workload};

const WELL: &str = "simulated disks allow every read";

impl<W: Workload> Simulation<W> {
    /// Leaves the disk as it is if the repair would have to wait.
    pub(crate) fn damage_and_repair(&mut self, place: Place) -> Verdict {
        let peer = self.fault_rng.below(self.members.len() as u64) as Place;
        // After a forced recovery, members of different groups refuse each other.
        let Some(life) = self.members[peer].life.as_ref().filter(|_| self.recoveries == 0) else {
            return Ok(());
        };
        let Some(Ok(mut state)) = life.machine.machine().snapshot_source().map(|it| it.open())
        else {
            return Ok(());
        };
        let (meta, term) = (state.meta().clone(), life.replica().status().role.term);
        // The checkers learn which interrupted writes have survived.
        let disk = Arc::new(self.members[place].disk.clone());
        let (wal, recovered) = self.open_log(place, disk, "open its log")?;
        self.check_recovery(place, &wal, &recovered)?;
        drop(wal);
        let promises = match Promises::read(&self.damaged_copy(place), Path::new(LOG_DIRECTORY)) {
            Ok(promises) if promises.are_kept_by(meta.last) => promises,
            Ok(_) | Err(WalError::EndUnknown { .. }) => return Ok(()),
            Err(error) => return Err(broken(place, "read its promises", &error)),
        };
        self.note(format_args!(
            "{} repairs its disk with the state of {}",
            self.id_of(place),
            meta.last
        ));
        self.counters.count(Counter::DisksRepaired);
        let disk = MemoryDisk::new(self.fault_rng.number());
        self.members[place].disk = disk.clone();
        let machine = self.open_machine(place, &Recovered::default())?.machine;
        copy::<W>(&mut *state, machine).map_err(|error| broken(place, "copy a state", &error))?;
        promises
            .create_log(
                Arc::new(disk.clone()),
                Path::new(LOG_DIRECTORY),
                (&meta, term),
                self.options.wal,
            )
            .map_err(|error| broken(place, "replace its log", &error))?;
        disk.crash();
        // The start must find what a snapshot from a leader of that term would have left.
        let hard_state =
            (term > recovered.hard_state.term).then_some(HardState { term, vote: None });
        let write =
            Persist { write: WriteId(0), hard_state, snapshot: Some(meta), entries: Vec::new() };
        self.checkers.durable(place, &[LogWork::Write(write, LogIndex(0))]);
        Ok(())
    }

    /// A copy of the disk with a flipped bit in a used byte of the log.
    fn damaged_copy(&mut self, place: Place) -> MemoryDisk {
        let disk = self.members[place].disk.fork();
        let mut names = disk.list(Path::new(LOG_DIRECTORY)).expect(WELL);
        names.retain(|name| name.ends_with(".segment"));
        let name = &names[self.fault_rng.below(names.len() as u64) as usize];
        let path = Path::new(LOG_DIRECTORY).join(name);
        let file = disk.open(&path, OpenOptions::ReadOnly).expect(WELL);
        let mut bytes = vec![0; file.length().expect(WELL) as usize];
        file.read_at(0, &mut bytes).expect(WELL);
        let used: Vec<u64> =
            (0..).zip(bytes).filter(|(_, byte)| *byte != 0).map(|(at, _)| at).collect();
        disk.flip_bit(&path, self.fault_rng.pick(&used), self.fault_rng.below(8) as u8)
            .expect(WELL);
        disk
    }
}

fn copy<W: Workload>(
    state: &mut dyn SnapshotReader<W::Machine>,
    mut machine: W::Machine,
) -> Result<(), MachineError<W>> {
    let source = machine.snapshot_source().expect("the peer has the same kind of state machine");
    let mut sink = source.receive(state.meta())?;
    for number in 0.. {
        let Some(chunk) = state.chunk(number)? else { break };
        sink.write(number, &chunk)?;
    }
    machine.install(sink.finish()?)
}
