//! Copies disks at any moment, and starts the copies in place of their originals or beside them.
//! `crates/raft-founding/design/copies.md` has the rules.
//!
//! Hosts, repairs, marks and admissions run as shipped. `process` connects them as the runtime does.
//! `calls` is the caller's side of the network, and `handshakes` the receiver's. Each step of a
//! handshake takes time, so faults fall between the steps. A write to a log is instant.

mod calls;
mod directory;
mod faults;
mod handshakes;
mod oracle;
mod parcels;
mod process;
mod recovery;
mod stories;

use std::collections::BTreeSet;
use std::fmt::{self, Display};

use quorate_raft::{Configuration, NodeId};
use quorate_raft_founding::mark::Doubting;

use crate::checkers::Verdict;
use crate::options::Length;
use crate::scenario::{PilotReport, Run, catch_panic};
use crate::trace::TraceMode;
use directory::{Address, Directory};
use oracle::Oracle;
use parcels::Parcel;
use process::Process;

const STEP_MS: u64 = 25;

/// Runs one seed with copied disks. Only the duration of `length` applies.
pub fn run_copies_seed(seed: u64, length: Length, trace: TraceMode) -> PilotReport {
    let mut world = World::draw(seed, trace);
    let verdict = catch_panic(|| stories::run(&mut world, seed, length.duration_ms_min));
    world.run.into_report(verdict)
}

struct World {
    run: Run,
    doubting: Doubting,
    /// Each copy gets a new machine. The last one with an address receives its calls.
    machines: Vec<Machine>,
    /// The pairs of machines that cannot reach each other, the lower first.
    cuts: BTreeSet<[usize; 2]>,
    /// The machines that cannot open connections. Their open ones still work.
    muted: BTreeSet<usize>,
    /// Until then, probes can time out, and a process can crash after any step of a handshake.
    handshakes_fail_until_ms: u64,
    under_way: Vec<Parcel>,
    oracle: Oracle,
}

struct Machine {
    address: Address,
    directory: Directory,
    power: Power,
    purpose: Purpose,
}

enum Power {
    On(Box<Process>),
    OffUntil(u64),
    Retired,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Production,
    /// Its writes are no part of the cluster's history.
    Staging,
}

impl Machine {
    fn process(&self) -> Option<&Process> {
        if let Power::On(process) = &self.power { Some(process) } else { None }
    }

    fn running(&mut self) -> Option<(&mut Process, &mut Directory)> {
        let Power::On(process) = &mut self.power else { return None };
        Some((process, &mut self.directory))
    }

    fn is_retired(&self) -> bool {
        matches!(self.power, Power::Retired)
    }
}

impl Display for Machine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Directory { id, log, commit, mark, .. } = &self.directory;
        let (term, last) = (log.hard_state.term, log.entries.last().map(|entry| entry.id));
        let (address, epoch, last) = (self.address, mark.epoch.0, last.unwrap_or_default());
        write!(formatter, "{id} at {address}, epoch {epoch:x}, T{term} ..{last} commit {commit}")
    }
}

impl World {
    fn draw(seed: u64, trace: TraceMode) -> Self {
        let mut world = Self {
            run: Run::new(seed, trace),
            doubting: Doubting::OnEvidence,
            machines: Vec::new(),
            cuts: BTreeSet::new(),
            muted: BTreeSet::new(),
            handshakes_fail_until_ms: 0,
            under_way: Vec::new(),
            oracle: Oracle::default(),
        };
        let voters = world.run.rng.pick(&[3, 3, 5]);
        let mut first = Configuration::of_voters((0..voters).map(|_| NodeId(world.run.serial())));
        first.members.iter_mut().for_each(|(id, member)| *member = directory::record(id.0));
        for &id in &first.voters {
            world.add(Directory::new(id, first.clone()), id.0, Purpose::Production);
        }
        world.oracle.members = first;
        world
    }

    /// Adds a machine, which starts in the next step. Returns its place.
    fn add(&mut self, directory: Directory, address: Address, purpose: Purpose) -> usize {
        self.machines.push(Machine { address, directory, power: Power::OffUntil(0), purpose });
        self.machines.len() - 1
    }

    fn wait(&mut self, duration_ms: u64) -> Verdict {
        (0..=duration_ms / STEP_MS).try_for_each(|_| self.step())
    }

    fn wait_up_to(&mut self, duration_ms_max: u64) -> Verdict {
        let duration_ms = self.run.rng.below(duration_ms_max);
        self.wait(duration_ms)
    }

    fn step(&mut self) -> Verdict {
        self.run.advance(STEP_MS);
        for place in 0..self.machines.len() {
            match self.machines[place].power {
                Power::OffUntil(at_ms) if at_ms <= self.run.now_ms => process::start(self, place),
                Power::On(_) => process::tick(self, place),
                _ => {}
            }
        }
        parcels::deliver(self)?;
        for place in 0..self.machines.len() {
            calls::reconnect(self, place);
            process::act(self, place)?;
        }
        Ok(())
    }

    /// The machines of the cluster that run, or will run again.
    fn production(&self) -> impl Iterator<Item = (usize, &Machine)> {
        let all = self.machines.iter().enumerate();
        all.filter(|(_, machine)| machine.purpose == Purpose::Production && !machine.is_retired())
    }

    fn places(&self) -> Vec<usize> {
        self.production().map(|(place, _)| place).collect()
    }

    /// Whether its member has another machine.
    fn has_twin(&self, place: usize) -> bool {
        let id = self.machines[place].directory.id;
        self.production().any(|(other, machine)| other != place && machine.directory.id == id)
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        from != to && !self.cuts.contains(&[from.min(to), from.max(to)])
    }

    fn note_at(&mut self, event: &'static str, place: usize) {
        self.run.note(event, format!("machine {place}, {}", self.machines[place]));
    }
}
