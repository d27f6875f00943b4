//! Runs the decisions of `quorate-raft-founding` with real replicas. Members start in any order, come
//! late, crash, lose their disks and move, while their cluster is founded and grows.
//!
//! `start` drives the shipped sequence of a member's start, and `calls` mirrors its handshakes. A write
//! to a disk is instant, and so is a handshake, because other simulations cover their faults.

mod calls;
mod faults;
mod machine;
mod oracle;
mod start;

use std::collections::BTreeSet;

use quorate_raft::NodeId;
use quorate_raft_founding::first_start::Founders;
use quorate_raft_founding::life::Joins;

use crate::options::Length;
use crate::scenario::{PilotReport, Run, catch_panic};
use crate::trace::TraceMode;
use crate::violation::Violation;
use calls::Parcel;
use faults::Faults;
use machine::Machine;
use oracle::Oracle;

const STEP_MS: u64 = 20;
/// Milliseconds from the last fault to the verdict.
const HEALING_MS: u64 = 15_000;

/// Runs one seed of a founding. Only the duration of `length` applies.
pub fn run_founding_seed(seed: u64, length: Length, trace: TraceMode) -> PilotReport {
    let mut world = World::draw(seed, trace);
    let verdict = catch_panic(|| world.simulate(length.duration_ms_min));
    world.run.into_report(verdict)
}

struct World {
    run: Run,
    /// The founders come first. A leader adds the others later.
    machines: Vec<Machine>,
    founders: usize,
    needed: Founders,
    /// As in the store, or as in the library.
    joins: Joins,
    /// Whether a certificate proves only a caller that the receiver lists.
    verifies_peers: bool,
    /// The pairs of machines that cannot reach each other, the lower first.
    cuts: BTreeSet<[usize; 2]>,
    under_way: Vec<Parcel>,
    oracle: Oracle,
}

fn id_of(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

fn place_of(id: NodeId) -> usize {
    id.0 as usize - 1
}

impl World {
    fn draw(seed: u64, trace: TraceMode) -> Self {
        let mut run = Run::new(seed, trace);
        let rng = &mut run.rng;
        let [founders, count] = rng.pick(&[[1, 3], [1, 5], [3, 3], [3, 3], [3, 7], [5, 5]]);
        let needed = rng.pick(&[Founders::Majority, Founders::Majority, Founders::All]);
        let machines = Vec::from_iter((0..count).map(|place| {
            let latest_ms = rng.pick(&[100, 100, 3000, 30_000]);
            Machine::new(place, rng.below(latest_ms))
        }));
        run.trace.line(format_args!(
            "{founders} of {count} machines are founders, and need: {needed:?}"
        ));
        Self {
            run,
            machines,
            founders,
            needed,
            joins: if seed % 4 < 2 { Joins::Own } else { Joins::Any },
            verifies_peers: seed % 2 == 1,
            cuts: BTreeSet::new(),
            under_way: Vec::new(),
            oracle: Oracle::default(),
        }
    }

    fn simulate(&mut self, faults_ms: u64) -> Result<(), Violation> {
        let mut faults = Faults::draw(self);
        while self.run.now_ms < faults_ms {
            faults.inject(self);
            self.step()?;
        }
        faults::end(self);
        while self.run.now_ms < faults_ms + HEALING_MS {
            self.step()?;
        }
        oracle::conclude(self)
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.run.advance(STEP_MS);
        for place in 0..self.machines.len() {
            start::advance(self, place);
            if let Some(member) = self.machines[place].member_mut() {
                member.tick(self.run.now_ms);
            }
        }
        calls::deliver(self)?;
        for place in 0..self.machines.len() {
            calls::reconnect(self, place);
            self.use_leader(place);
            let Some(member) = self.machines[place].member_mut() else { continue };
            for envelope in member.act(self.run.now_ms, &mut self.oracle)? {
                calls::send(self, envelope);
            }
        }
        Ok(())
    }

    /// Clients and operators cannot tell two clusters apart, so they use any leader.
    fn use_leader(&mut self, place: usize) {
        let newcomer = (self.founders..self.machines.len())
            .find(|&place| !self.oracle.added.contains(&id_of(place)));
        let Some(leader) = self.machines[place].member_mut().filter(|member| member.leads()) else {
            return;
        };
        if self.run.rng.chance(5) {
            leader.write();
        }
        if let Some(newcomer) = newcomer.filter(|_| self.run.rng.chance(30)).map(id_of)
            && leader.add(newcomer)
        {
            self.oracle.added.insert(newcomer);
        }
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        from != to && !self.cuts.contains(&[from.min(to), from.max(to)])
    }
}
