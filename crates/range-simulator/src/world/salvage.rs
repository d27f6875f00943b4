//! Lets a node drop damaged blocks after it has stopped, as `range-node` does.

use quorate_range_host::{HostError, SalvageError};
use quorate_range_placement::NodeNumber;

use super::World;
use crate::checks::{Checked, Checker};

impl World {
    /// Leaves the node known as damaged, unless the salvage succeeds.
    pub(super) fn salvage(&mut self, node: NodeNumber, damage: &HostError) -> Checked {
        match quorate_range_host::salvage(&self.setup(node), damage) {
            Ok(ranges) => {
                self.journal.note(format_args!("n{node} salvages, and loses rows of {ranges:?}"));
                self.journal.count("salvages: done", 1);
                self.journal.count("salvages: replicas with lost rows", ranges.len() as u64);
                self.storage(node).is_known_damaged = false;
            }
            Err(SalvageError::Failed(error)) => {
                let event = format!("n{node} fails in a salvage: {error}");
                self.journal.note(format_args!("{event}"));
                let excuse = self.storage(node).excuse(&error);
                let excuse = excuse.ok_or(Checker::Stop.violation(event))?;
                self.journal.count(format_args!("stops: {excuse}"), 1);
            }
            Err(obstacle) => {
                self.journal.note(format_args!("n{node} cannot salvage: {obstacle}"));
                self.journal.count("salvages: refused", 1);
            }
        }
        Ok(())
    }

    /// Acts as if a node that is down had stopped for the damage in its engine, if there is any.
    pub(crate) fn salvage_rotten_block(&mut self, node: NodeNumber) -> Checked {
        let damage = self.storage(node).engine_damage();
        damage.map_or(Ok(()), |damage| self.salvage(node, &damage.into()))
    }
}
