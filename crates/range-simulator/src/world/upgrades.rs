//! Replaces the programs of nodes, and does for each node what its driver does about format levels.
//!
//! The old program is this code with level 1 as its limit. The checks show that it never meets a
//! later format. The tests of real nodes run the released program itself.

use quorate_range_cluster::Node;
use quorate_range_placement::{FormatLevel, NodeNumber, Release};

use super::membership::admits;
use super::{Crash, Micros, World, open_engine, position};
use crate::checks::{Checked, ensure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    Old,
    /// The new one, with the flag that holds the old level.
    Holding,
    New,
}

impl Program {
    pub(crate) fn release(self) -> Release {
        match self {
            Self::Old => Release::default(),
            Self::Holding => Release { offered: FormatLevel::ONE, ..Release::current() },
            Self::New => Release::current(),
        }
    }
}

impl World {
    fn release(&self, node: NodeNumber) -> &Release {
        &self.machines[position(node)].release
    }

    /// The nodes that run the old program, or hold the level.
    pub(crate) fn nodes_to_upgrade(&self) -> Vec<NodeNumber> {
        let mut nodes = self.nodes();
        nodes.retain(|&node| self.release(node).offered < FormatLevel::LATEST);
        nodes
    }

    /// Restarts a node with this program. Returns false if the program refuses the node's data.
    pub(crate) fn replace_program(
        &mut self,
        node: NodeNumber,
        program: Program,
        down: Micros,
    ) -> bool {
        let release = Release { required: self.release(node).required, ..program.release() };
        if release.known < release.required {
            return false;
        }
        self.journal.note(format_args!("n{node} gets the program {program:?}"));
        self.journal.count(format_args!("levels: restarts as {program:?}"), 1);
        self.crash(node, Crash::Kill, down);
        self.machines[position(node)].release = release;
        true
    }

    /// Whether some node has given up going back, and some replica has not switched yet.
    pub(crate) fn is_rising(&self) -> bool {
        self.running().any(|node| !node.states().below(node.required_level()).is_empty())
    }

    /// Stores a level in one round and reports it in the next, so that a crash can come between.
    pub(super) fn store_level(&mut self, node: NodeNumber) {
        let (now, machine) = (self.now(), &mut self.machines[position(node)]);
        let Some(process) = machine.process.as_ref().filter(|process| process.paused_until <= now)
        else {
            return;
        };
        process.node.level_stored(machine.release.required);
        if let Some(level) = process.node.level_to_store() {
            self.journal.note(format_args!("n{node} requires level {level}"));
            machine.release.required = level;
        }
    }

    /// No member can go back below a level that this node uses.
    pub(super) fn check_levels(&self, number: NodeNumber) -> Checked {
        let Some(node) = self.node(number) else { return Ok(()) };
        let (roster, own) = (node.roster(), &self.machines[position(number)]);
        ensure!(roster.level >= own.roster.level, Levels, "the level of n{number} has fallen");
        let remaining = self.machines.iter().filter(|machine| !machine.is_gone);
        for other in remaining.filter(|machine| machine.release.required < roster.level) {
            let is_member = admits(&roster, &other.roster, other.number);
            ensure!(!is_member, Levels, "n{number} has risen, but n{} can go back", other.number);
        }
        if own.release.required < FormatLevel::LATEST && admits(&self.roster(), &own.roster, number)
        {
            for replica in node.states().all() {
                let is_readable = replica.state.level() <= own.release.required;
                ensure!(is_readable, Levels, "n{number} can go back, but has {replica:?}");
            }
        }
        Ok(())
    }

    /// A member that can go back has only files that the old program reads. The node must be down.
    pub(super) fn check_way_back(&mut self, node: NodeNumber) -> Checked {
        let own = &self.machines[position(node)];
        if own.release.required == FormatLevel::ONE
            && admits(&self.roster(), &own.roster, node)
            && let Ok(engine) = open_engine(self.storage(node).disk.fork())
        {
            let is_readable = !engine.writer.is_upgraded();
            ensure!(is_readable, Levels, "n{node} can go back, but its engine has format 2");
        }
        Ok(())
    }

    /// The node and its replicas have reached the level that all members offer.
    pub(super) fn check_has_risen(&self, node: &Node) -> Checked {
        let (roster, nodes) = (node.roster(), self.nodes());
        let offers = roster.members().map(|member| match nodes.contains(&member.number) {
            true => self.release(member.number).offered,
            false => FormatLevel::ONE,
        });
        ensure!(
            offers.min() <= Some(roster.level),
            Liveness,
            "the level stays at {}",
            roster.level
        );
        let lagging = node.states().below(roster.level);
        ensure!(
            lagging.is_empty(),
            Liveness,
            "the ranges {lagging:?} stay below the cluster's level"
        );
        Ok(())
    }
}
