//! Runs a program's state machine in the simulator, with the entries and snapshots of a real member.

use std::fmt::Debug;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_raft::LogIndex;
use quorate_simulator::{
    Checker, Counter, Focus, Home, Length, Opened, Options, Request, Rng, TraceMode, Workload,
    run_seed_of,
};
use thiserror::Error;

use crate::entry::{Command, Entry};
use crate::ledger::Applied;
use crate::machine::StateMachine;
use crate::replicated::{Replicated, State};
use crate::snapshots::{MachineError, Place, in_memory};

const LENGTH: Length = Length { duration_ms_min: 20_000, operations_min: 200 };
/// Commands for each seed that are applied without a cluster first.
const REHEARSED_COMMANDS: usize = 200;
const COMMANDS_PERMILLE: u64 = 800;
const COMMAND_BYTES_MAX: usize = 1024;

pub(super) type Draw<C> = Box<dyn Fn(&mut Rng) -> C>;
type Invariant<M> = Box<dyn Fn(&M) -> bool>;

/// Runs a state machine in simulated groups with crashes, partitions, full and failing disks,
/// damaged logs and snapshots, and changes of members. Equal seeds give equal runs. Members
/// begin with the default state.
///
/// Every response and the final state of every member must equal those of one instance that runs
/// alone. To find a mistake that all instances share, add an [invariant](Self::invariant).
pub struct Simulation<M: StateMachine> {
    draw: Draw<M::Command>,
    invariant: Invariant<M>,
}

/// What a [`Simulation`] or [`Crashes`](super::Crashes) has found. `Debug` prints the same text as `Display`, for `unwrap`.
#[derive(Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the texts describe the fields")]
pub enum SimulationError {
    /// Two instances applied the same commands, and differ.
    #[error(
        "seed {seed}: the state machine is not deterministic: {evidence}. Look for clocks, random \
         numbers, globals and the order of a HashMap"
    )]
    #[non_exhaustive]
    NotDeterministic { seed: u64, evidence: String },
    /// A restored snapshot differs from its state, or cannot be written or read.
    #[error("seed {seed}: a snapshot does not restore the state: {evidence}")]
    #[non_exhaustive]
    Snapshot { seed: u64, evidence: String },
    /// After a crash, a state on disk has a part of a batch, or lacks a flushed one, or does not open.
    #[error("seed {seed}: the state does not survive a crash: {evidence}")]
    #[non_exhaustive]
    Crash { seed: u64, evidence: String },
    /// A command cannot be encoded and decoded, or has more than 1 KiB.
    #[error("seed {seed}: a command cannot be simulated: {evidence}")]
    #[non_exhaustive]
    Command { seed: u64, evidence: String },
    /// The invariant does not hold.
    #[error("seed {seed}: the invariant does not hold {evidence}")]
    #[non_exhaustive]
    Invariant { seed: u64, evidence: String },
    /// Another check of the simulator failed, or the state machine panicked.
    #[error("seed {seed}: {evidence}")]
    #[non_exhaustive]
    Other { seed: u64, evidence: String },
}

impl Debug for SimulationError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, formatter)
    }
}

impl<M> Simulation<M>
where
    M: StateMachine<Command: Debug, Response: Clone + Debug + PartialEq> + Default + PartialEq,
{
    /// `draw` makes a command from the generator, which must be its only source of chance.
    pub fn new(draw: impl Fn(&mut Rng) -> M::Command + 'static) -> Self {
        Self { draw: Box::new(draw), invariant: Box::new(|_| true) }
    }

    /// Sets what must hold after every command and every restore.
    #[must_use]
    pub fn invariant(self, holds: impl Fn(&M) -> bool + 'static) -> Self {
        Self { invariant: Box::new(holds), ..self }
    }

    /// Runs each of these seeds twice: with changes of members, and with damaged disks. A run has
    /// 20 simulated seconds and at least 200 operations.
    ///
    /// # Errors
    /// The first finding. Run its seed alone to repeat it.
    ///
    /// # Panics
    /// If the state machine does, before the faults begin.
    pub fn run(&self, seeds: RangeInclusive<u64>) -> Result<(), SimulationError> {
        for seed in seeds {
            self.rehearse(seed)?;
            self.simulate(seed, None)?;
            // The simulator damages disks only while the members stay the same.
            self.simulate(seed, Some(Focus::Repairs))?;
        }
        Ok(())
    }

    fn simulate(&self, seed: u64, focus: Option<Focus>) -> Result<(), SimulationError> {
        let workload = Simulated { simulation: self, focus };
        let Some(violation) = run_seed_of(seed, LENGTH, TraceMode::Off, workload).violation else {
            return Ok(());
        };
        let evidence = violation.evidence;
        Err(match violation.checker {
            Checker::Invariant => {
                SimulationError::Invariant { seed, evidence: format!("on {evidence}") }
            }
            Checker::Linearizability | Checker::StoreContents => {
                SimulationError::NotDeterministic { seed, evidence }
            }
            other => SimulationError::Other { seed, evidence: format!("{other}: {evidence}") },
        })
    }

    /// Applies commands to two instances side by side. Most mistakes show here, where the command
    /// and the kind of mistake can be named.
    fn rehearse(&self, seed: u64) -> Result<(), SimulationError> {
        let (mut rng, mut first, mut second) = (Rng::new(seed), M::default(), M::default());
        for number in 1..=REHEARSED_COMMANDS {
            let command = (self.draw)(&mut rng);
            let after = format!("after command {number}, {command:?}");
            let copy = || {
                let failed = |error| SimulationError::Command {
                    seed,
                    evidence: format!("{command:?}: {error}"),
                };
                encode(&command).and_then(|bytes| decode(&bytes)).map_err(failed)
            };
            let responses = [first.apply(copy()?), second.apply(copy()?)];
            if responses[0] != responses[1] {
                let evidence = format!("{after}, two instances respond {responses:?}");
                return Err(SimulationError::NotDeterministic { seed, evidence });
            }
            if first != second {
                let evidence = format!("{after}, the states of two instances differ");
                return Err(SimulationError::NotDeterministic { seed, evidence });
            }
            if !(self.invariant)(&first) {
                return Err(SimulationError::Invariant { seed, evidence: after });
            }
            let evidence = match restored(&first) {
                Ok(restored) if restored == first => continue,
                Ok(_) => format!("{after}, the restored state differs"),
                Err(error) => format!("{after}: {error}"),
            };
            return Err(SimulationError::Snapshot { seed, evidence });
        }
        Ok(())
    }
}

fn encode<C: serde::Serialize + serde::de::DeserializeOwned>(command: &C) -> io::Result<Vec<u8>> {
    let bytes = crate::encoding::encode(command).map_err(io::Error::other)?;
    if bytes.len() > COMMAND_BYTES_MAX {
        return Err(io::Error::other("it has more than 1 KiB"));
    }
    Ok(bytes.to_vec())
}

fn decode<C: serde::de::DeserializeOwned>(bytes: &[u8]) -> io::Result<C> {
    crate::encoding::decode(bytes).map_err(io::Error::other)
}

fn restored<M: StateMachine + Default>(machine: &M) -> io::Result<M> {
    let (mut bytes, mut restored) = (Vec::new(), M::default());
    machine.snapshot().0(&mut bytes)?;
    restored.restore(&mut bytes.as_slice())?;
    Ok(restored)
}

/// An encoded command, or `None` for a read of the number of applied commands.
type Operation = Option<Arc<[u8]>>;

/// The instance that runs alone.
#[derive(Default)]
pub(crate) struct Alone<M> {
    machine: M,
    commands: u64,
}

struct Simulated<'a, M: StateMachine> {
    simulation: &'a Simulation<M>,
    focus: Option<Focus>,
}

impl<M> Workload for Simulated<'_, M>
where
    M: StateMachine<Command: Debug, Response: Clone + Debug + PartialEq> + Default + PartialEq,
{
    type Machine = Replicated<M>;
    type Operation = Operation;
    type Response = Applied<M::Response>;
    type Model = Alone<M>;

    fn focus(&self) -> Option<Focus> {
        self.focus
    }

    fn adjust(&self, options: &mut Options) {
        if let Some(focus) = self.focus {
            focus.apply(options);
        }
    }

    fn keeps_state(&self) -> bool {
        true
    }

    fn keeps_attributes(&self) -> bool {
        true
    }

    fn open(&self, home: &Home<'_>) -> Result<Opened<Replicated<M>>, MachineError> {
        open(home)
    }

    fn scrub(&self, machine: &Replicated<M>) -> Result<(), MachineError> {
        machine
            .snapshots
            .verify_blocks()?
            .into_iter()
            .flatten()
            .try_for_each(|block| block.map(drop))
    }

    fn draw(&mut self, rng: &mut Rng) -> Operation {
        rng.chance(COMMANDS_PERMILLE).then(|| self.command(rng))
    }

    fn probe_write(&mut self) -> Operation {
        Some(self.command(&mut Rng::new(1)))
    }

    fn probe_read(&mut self) -> Operation {
        None
    }

    fn request(&self, operation: &Operation) -> Request {
        let propose =
            |command| Request::Command(Entry::Command(Command::plain(command)).encode().into());
        operation.as_deref().map_or(Request::Read, propose)
    }

    fn read(&self, machine: &Replicated<M>, _: &Operation) -> Self::Response {
        Applied::Unchanged(machine.state.ledger.commands)
    }

    fn model_write(state: &mut Alone<M>, operation: &Operation) -> Self::Response {
        let command = operation.as_deref().expect("a write has a command");
        state.commands += 1;
        Applied::Response(state.machine.apply(decode(command).expect("members have decoded it")))
    }

    fn model_read(state: &Alone<M>, _: &Operation) -> Self::Response {
        Applied::Unchanged(state.commands)
    }

    fn check(&self, machine: &Replicated<M>) -> Result<(), String> {
        let State { machine, ledger } = &machine.state;
        if (self.simulation.invariant)(machine) {
            Ok(())
        } else {
            Err(format!("{} commands are applied", ledger.commands))
        }
    }

    fn audit(&self, machine: &Replicated<M>, alone: &Alone<M>) -> Result<(), String> {
        let is_equal = machine.state.machine == alone.machine;
        if is_equal {
            Ok(())
        } else {
            Err("its final state differs from that of an instance that ran alone".to_owned())
        }
    }
}

fn open<M: StateMachine + Default>(home: &Home<'_>) -> Result<Opened<Replicated<M>>, MachineError> {
    let (disk, directory) = (Arc::clone(&home.disk), home.directory.to_owned());
    let place = Place { disk, directory, cluster: home.cluster };
    let loaded = place.load(in_memory(M::default), home.recovered, home.losses.lost_through)?;
    let replays = loaded.damage.is_some() && !loaded.snapshots.is_lost();
    let reached = Vec::from_iter(replays.then_some(Counter::DisksRepaired));
    // The seed decides when to take snapshots.
    let machine = Replicated::new(loaded.state, loaded.snapshots, u64::MAX);
    let position = loaded.meta.filter(|meta| meta.last.index > LogIndex(0));
    Ok(Opened { machine, position, reached })
}

impl<M: StateMachine<Command: Debug>> Simulated<'_, M> {
    fn command(&self, rng: &mut Rng) -> Arc<[u8]> {
        let command = (self.simulation.draw)(rng);
        encode(&command)
            .unwrap_or_else(|error| panic!("cannot simulate {command:?}: {error}"))
            .into()
    }
}

#[cfg(test)]
mod fences;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Snapshot;

    #[derive(Default, PartialEq)]
    pub(super) struct Latest(pub(super) u64);

    impl StateMachine for Latest {
        type Command = u64;
        type Response = u64;

        fn apply(&mut self, value: u64) -> u64 {
            std::mem::replace(&mut self.0, value)
        }

        fn snapshot(&self) -> Snapshot {
            Snapshot::of(self.0)
        }

        fn restore(&mut self, input: &mut dyn io::Read) -> io::Result<()> {
            Snapshot::read(input).map(|value| self.0 = value)
        }
    }

    #[test]
    #[ignore = "slow"]
    fn logs_and_snapshots_are_damaged_and_repaired() {
        let simulation = &Simulation::<Latest>::new(Rng::number);
        let mut missing = vec![Counter::LogsDamaged, Counter::StoresDamaged];
        for seed in 1..=4 {
            let workload = Simulated { simulation, focus: Some(Focus::Repairs) };
            let report = run_seed_of(seed, LENGTH, TraceMode::Off, workload);
            assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
            missing.retain(|&counter| report.counters.value(counter) == 0);
        }
        assert_eq!(missing, []);
    }
}
