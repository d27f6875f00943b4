//! Upgrades a cluster node by node. Some nodes hold the level, or go back.

use crate::Rng;
use crate::world::{MS, Micros, Program, World};

/// The time for one restart of each node, at most.
const PASS_MAX: Micros = 3000 * MS;
const DOWN_MAX: Micros = 200 * MS;
/// The time between two looks at a cluster whose nodes are all upgraded, at most.
const WATCH_MAX: Micros = 400 * MS;

/// Takes one step. Returns the time until the next.
pub(crate) fn advance_upgrade(world: &mut World, rng: &mut Rng) -> Micros {
    let (pending, gap_max) = (world.nodes_to_upgrade(), PASS_MAX / world.nodes().len() as u64);
    let (node, program) = match rng.below(8) {
        0 => (world.any_node(), Program::Old),
        _ if pending.is_empty() => return rng.below(WATCH_MAX),
        1 => (rng.pick(&pending), Program::Holding),
        _ => (rng.pick(&pending), Program::New),
    };
    world.replace_program(node, program, rng.below(DOWN_MAX));
    rng.below(gap_max)
}
